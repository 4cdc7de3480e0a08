// Runs the commands with which docs/webhooks/listeners.md copies a SQLite file that is in use. Each machine is a
// directory, whose database belongs to another user, as under DynamicUser.

import assert from 'node:assert/strict'
import { execFile, execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { printedBlocks } from '../../../../tools/apps/recipes/recipe-cluster.ts'

const skip = (process.getuid?.() !== 0 || spawnSync('sqlite3', ['--version']).status !== 0) && 'Needs root and sqlite3'
const serviceUser = 61234
const standIns = `
sudo() { "$@"; }
ssh() { (cd "$2" && eval "\${3//\\/var\\/lib/$PWD}"); }
scp() { cp "\${2/://}" "\${3/://}"; }
`

function machines(t: TestContext) {
  const cwd = mkdtempSync(join(tmpdir(), 'raft-sqlite-copy-'))
  t.after(() => rmSync(cwd, { recursive: true }))
  const [source, target] = ['10.0.0.1', '10.0.0.4'].map((host) => join(cwd, `admin@${host}/orders`)) as [string, string]
  for (const directory of [source, target]) mkdirSync(directory, { recursive: true, mode: 0o700 })
  const [commands] = printedBlocks('docs/webhooks/listeners.md', 'sh')
  return { source, target, copy: () => promisify(execFile)('bash', ['-c', standIns + commands], { cwd }) }
}

function openIn(directory: string): DatabaseSync {
  const db = new DatabaseSync(join(directory, 'orders.db'))
  db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;
    CREATE TABLE orders (text); CREATE TABLE raft (position); INSERT INTO raft VALUES (0)`)
  execFileSync('chown', ['-R', String(serviceUser), directory])
  return db
}

const add = 'BEGIN; INSERT INTO orders VALUES (randomblob(2000)); UPDATE raft SET position = position + 1; COMMIT'

test('the commands copy a database that is being written, and the target keeps its owner', { skip }, async (t) => {
  const { source, target, copy } = machines(t)
  using from = openIn(source)
  using to = openIn(target)
  for (let count = 0; count < 2000; count++) from.exec(add)
  let isOver = false
  const copied = copy().finally(() => {
    isOver = true
  })
  while (!isOver) await setImmediate(from.exec(add))
  await copied
  const { position, rows } = to.prepare('SELECT position, (SELECT count(*) FROM orders) AS rows FROM raft').get() ?? {}
  assert.ok(position === rows && Number(rows) >= 2000, `${position}, ${rows}`)
  to.exec(add)
  for (const directory of [source, target])
    for (const name of readdirSync(directory)) assert.equal(statSync(join(directory, name)).uid, serviceUser, name)
})

test('the commands change nothing if the source or the target has no database', { skip }, async (t) => {
  const [one, other] = [machines(t), machines(t)]
  using to = openIn(one.target)
  to.exec(add)
  await assert.rejects(one.copy(), /unable to open/)
  assert.equal(to.prepare('SELECT position FROM raft').get()?.position, 1)
  openIn(other.source).close()
  await assert.rejects(other.copy(), /unable to open/)
  assert.ok(!existsSync(join(other.target, 'orders.db')))
})

// Runs the example for SQLite of docs/webhooks/databases.md beside real sidecars,
// and repairs it as docs/machines/differences.md says.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { DatabaseSync } from 'node:sqlite'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { printedBlocks, RecipeCluster, secret } from '../../../../tools/apps/recipes/recipe-cluster.ts'
import { fileOf, installStock, stockCommand } from '../../../../tools/apps/recipes/stock.ts'
import { soakTest } from '../../../../tools/variants.ts'

async function start(t: TestContext, size: number): Promise<RecipeCluster> {
  const cluster = await RecipeCluster.start(t, size, stockCommand)
  await installStock(cluster)
  for (const id of cluster.ids) cluster.startApplication(id)
  return cluster
}

function edit(cluster: RecipeCluster, id: string, sql: string): void {
  using db = new DatabaseSync(fileOf(cluster, id), { timeout: 60_000 })
  db.exec(sql)
}

async function wipe(cluster: RecipeCluster, id: string): Promise<void> {
  await cluster.killApplication(id)
  for (const suffix of ['', '-wal', '-shm']) await rm(fileOf(cluster, id) + suffix, { force: true })
  cluster.startApplication(id)
}

async function makeDiffer(cluster: RecipeCluster, id: string): Promise<void> {
  edit(cluster, id, "INSERT INTO stock (article, count) VALUES ('stray', 1)")
  await until('a difference', async () => (await cluster.raft.compareInstances()).outcome === 'different')
  await until(`${id} to be set aside`, async () =>
    (await cluster.processes.status(id))?.problems.some(({ name }) => name === 'instance-set-aside'),
  )
}

async function untilNoFinding(cluster: RecipeCluster): Promise<void> {
  await until('the end of the finding', async () => {
    const statuses = await Promise.all(cluster.ids.map((id) => cluster.processes.status(id)))
    return statuses.every((status) => status?.machine?.findings.length === 0)
  })
}

test('the recipe for SQLite answers invalid commands, and undoes a batch whose position it cannot save', async (t) => {
  const cluster = await start(t, 1)
  assert.equal(await cluster.resultOf({ article: 'bolt', by: 7 }), 7)
  for (const command of [null, 'bolt', Buffer.from('bolt'), { article: 'a\0b', by: 1 }, { article: 'bolt', by: 0.5 }])
    assert.equal(await cluster.resultOf(command), 'invalid')
  assert.equal(await cluster.resultOf({ article: 'bolt', by: 1, user: true }), 'invalid')
  for (const by of [-8, Number.MAX_SAFE_INTEGER])
    assert.equal(await cluster.resultOf({ article: 'bolt', by }), 'out of range')

  edit(cluster, 'n1', "CREATE TRIGGER fail BEFORE UPDATE ON raft BEGIN SELECT RAISE(ABORT, 'no position'); END")
  await cluster.raft.propose({ article: 'bolt', by: 1 }, { wait: 'committed' })
  await until('the failure of the batch', () => cluster.errors.includes('no position'))
  await cluster.killApplication('n1')
  cluster.errors = ''
  edit(cluster, 'n1', 'DROP TRIGGER fail')
  cluster.startApplication('n1')
  assert.equal(await cluster.resultOf({ article: 'bolt', by: 0 }), 8)
})

test('the recipe for SQLite passes check-hooks', async (t) => {
  // The applications run without their nodes, because the check sends commands of its own.
  const cluster = await RecipeCluster.start(t, 2, stockCommand)
  await installStock(cluster)
  for (const id of cluster.ids) await cluster.processes.kill(id)
  const [one, other] = cluster.ids.map((id) => `http://127.0.0.1:${cluster.get(id).port}/raft`)
  for (const id of cluster.ids) cluster.startApplication(id)
  for (const url of [one, other]) await until('the hooks', () => fetch(`${url}/position`).catch(() => null))
  // A read works before the first command.
  edit(cluster, 'n1', 'SELECT count FROM stock')
  const options = ['--secret', secret, '--command', '{"article":"bolt","by":1}', '--timeout-ms', '60000']
  const { stdout } = await promisify(execFile)(process.execPath, [
    sidecarProgram,
    'check-hooks',
    one,
    '--peer',
    other,
    ...options,
  ]).catch((error) => assert.fail(error.stdout + error.stderr))
  const lines = stdout.trim().split('\n').slice(1, -1)
  assert.match(lines.filter((line) => !line.startsWith('ok ')).join('\n'), /^skipped +leadership: .*$/)
})

test('the recipe for SQLite continues after another program has held the write lock', async (t) => {
  const cluster = await start(t, 1)
  assert.equal(await cluster.resultOf({ article: 'bolt', by: 7 }), 7)
  const other = new DatabaseSync(fileOf(cluster, 'n1'))
  other.exec("BEGIN IMMEDIATE; INSERT INTO stock (article, count) VALUES ('nut', 1)")
  const result = cluster.resultOf({ article: 'bolt', by: 1 })
  await until('the failure of the batch', () => cluster.errors.includes('database is locked'))
  other.exec('COMMIT')
  other.close()
  assert.equal(await result, 8)
  cluster.errors = ''
})

test('three instances of the recipe for SQLite stay equal through a kill, a wipe, a restore and a repair', async (t) => {
  const cluster = await start(t, 3)
  const moves = Array.from({ length: 100 }, (_, at) => ({ article: `article-${(at * 7) % 20}`, by: 1 }))
  const move = () => cluster.raft.proposeBatch(moves, { wait: 'committed' })
  await cluster.resultOf({ article: 'bolt', by: 7 })
  const { index } = await cluster.raft.propose({ article: 'bolt', by: -2 })
  await cluster.processes.caughtUp('n2')
  await cluster.assertReplays('n2', index)
  await wipe(cluster, 'n2')
  await cluster.assertEqualInstances()

  await move()
  await Promise.all([move(), cluster.killApplication('n3')])
  await move()
  cluster.startApplication('n3')
  await cluster.assertEqualInstances()

  await cluster.compact()
  await wipe(cluster, 'n2')
  await cluster.assertEqualInstances()
  assert.equal(await cluster.resultOf({ article: 'article-7', by: 0 }), 15)

  // The digest must see this row, and the restore must remove it.
  await cluster.processes.caughtUp('n3')
  await makeDiffer(cluster, 'n3')
  await cluster.raft.repair('n3')
  await untilNoFinding(cluster)
  await cluster.assertEqualInstances()
})

soakTest('the commands of the manual fill three instances, and repair the one that differs', async (t) => {
  const cluster = await start(t, 3)
  await cluster.resultOf({ article: 'nut', by: 1 })
  await cluster.assertEqualInstances()
  await cluster.runShell(printedBlocks('docs/webhooks/databases.md', 'sh')[0])
  assert.equal(await cluster.resultOf({ article: 'bolt', by: 0 }), 7)

  await cluster.processes.caughtUp('n3')
  await makeDiffer(cluster, 'n3')
  for (const commands of printedBlocks('docs/machines/differences.md', 'sh')) await cluster.runShell(commands)
  await untilNoFinding(cluster)
  await cluster.assertEqualInstances()
})

// The stock of articles, with a SQLite database on each machine. docs/webhooks/databases.md explains this program.
// Change only `migrations` and `apply`. The hooks work for any tables, and never hold the database in memory.

import { createHash } from 'node:crypto'
import { open, rm, writeFile } from 'node:fs/promises'
import { backup, DatabaseSync } from 'node:sqlite'
import { createHooks } from 'raft-sidecar/hooks'

// Each version of the application has one migration, which may be empty. Never change one that you have deployed.
const migrations = [
  'CREATE TABLE stock (article TEXT PRIMARY KEY, count INTEGER NOT NULL) STRICT',
  'ALTER TABLE stock ADD COLUMN changed_by TEXT',
]

// The proposer gets what this function returns.
function apply({ command, version }) {
  const { article, by, user = '' } = Object(command)
  if (typeof article !== 'string' || !/^[\w-]+$/.test(article) || !Number.isSafeInteger(by)) return 'invalid'
  if (version >= 2 && typeof user !== 'string') return 'invalid'
  const count = (sql.get`SELECT count FROM stock WHERE article = ${article}`?.count ?? 0) + by
  if (count < 0 || count > 1e9) return 'out of range'
  sql.run`INSERT INTO stock (article, count) VALUES (${article}, ${count}) ON CONFLICT DO UPDATE SET count = ${count}`
  if (version >= 2) sql.run`UPDATE stock SET changed_by = ${user} WHERE article = ${article}`
  return count
}

// systemd sets STATE_DIRECTORY, and `raft-sidecar dev` sets RAFT_NODE.
const file = `${process.env.STATE_DIRECTORY ?? '.'}/stock-${process.env.RAFT_NODE ?? 'local'}.db`
const db = new DatabaseSync(file)
const sql = db.createTagStore()
// With `synchronous = NORMAL`, a power failure may undo the last transactions. It undoes their position too, so the
// node delivers those commands again.
db.exec(`
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  CREATE TABLE IF NOT EXISTS raft (position INTEGER NOT NULL, version INTEGER NOT NULL) STRICT;
  INSERT INTO raft SELECT 0, 0 WHERE NOT EXISTS (SELECT * FROM raft);
`)
transaction(() => migrateTo(1))

function transaction(work) {
  db.exec('BEGIN IMMEDIATE')
  try {
    const result = work()
    db.exec('COMMIT')
    return result
  } finally {
    if (db.isTransaction) db.exec('ROLLBACK')
  }
}

function migrateTo(wanted) {
  const { version } = sql.get`SELECT version FROM raft`
  if (version >= wanted) return
  for (const migration of migrations.slice(version, wanted)) db.exec(migration)
  sql.run`UPDATE raft SET version = ${wanted}`
}

// A later migration runs just before the first command of its version, and not at the start of the program. So every
// instance migrates at the same command, also in a replay.
function applyBatch(commands) {
  return transaction(() => {
    sql.run`UPDATE raft SET position = ${commands.at(-1).index}`
    return commands.map((entry) => {
      migrateTo(entry.version)
      return apply(entry)
    })
  })
}

// Gives `use` the path for a temporary copy of the database. A crash may have left an earlier copy there.
async function withCopy(use) {
  const path = `${file}.copy`
  const remove = () => Promise.all(['', '-journal', '-wal', '-shm'].map((end) => rm(path + end, { force: true })))
  await remove()
  return await use(path).finally(remove)
}

// Commands wait for the copy, but not while it is sent. An open file stays readable after its removal.
function snapshot() {
  return withCopy(async (path) => {
    await backup(db, path)
    return (await open(path)).createReadStream()
  })
}

// The database changes in one transaction, and only after the whole snapshot has arrived.
function restore(state, position) {
  return withCopy(async (path) => {
    await writeFile(path, state)
    using copy = new DatabaseSync(path)
    // This throws if the file is not such a database.
    copy.prepare('UPDATE raft SET position = ?').run(position)
    await backup(copy, file)
    db.exec('PRAGMA wal_checkpoint(TRUNCATE)')
  })
}

// Two files with equal rows can differ in their bytes, so this hashes the rows. `NOT INDEXED` reads them in the order
// in which the table stores them.
function digest() {
  const hash = createHash('sha256')
  for (const table of sql.all`SELECT name, sql FROM sqlite_schema WHERE type = 'table' ORDER BY name`) {
    hash.update(table.sql)
    const rows = db.prepare(`SELECT * FROM "${table.name}" NOT INDEXED`, { readBigInts: true, returnArrays: true })
    for (const row of rows.iterate())
      for (const value of row)
        hash.update(`${typeof value} ${value?.length}:`).update(value instanceof Uint8Array ? value : String(value))
  }
  return hash.digest('hex')
}

const position = () => sql.get`SELECT position FROM raft`.position
const hooks = createHooks({ version: migrations.length, position, applyBatch, snapshot, restore, digest })
await hooks.listen(Number(process.env.PORT ?? 8080))

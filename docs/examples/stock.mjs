// The stock of articles, with a SQLite database on each machine. docs/webhooks/databases.md explains this program.
// `libsql` is a fork of SQLite that installs without a compiler.
//
// `snapshot`, `restore` and `digest` hold all rows in memory, and block the process while they run. Rows travel as
// JSON, so blobs and integers beyond 2^53 need an encoding. For timers and an outbox as in seats.py, add tables.

import { createHash } from 'node:crypto'
import Database from 'libsql'
import { createHooks } from 'raft-sidecar/hooks'

// Under systemd, put this file into STATE_DIRECTORY.
const db = new Database(`stock-${process.env.RAFT_NODE ?? 'local'}.db`)
// With `synchronous = NORMAL`, a power failure may undo the last transactions. It undoes their position too, so the
// node delivers those commands again.
db.exec(`
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  CREATE TABLE IF NOT EXISTS stock (article TEXT PRIMARY KEY, count INTEGER NOT NULL) STRICT;
  CREATE TABLE IF NOT EXISTS raft (id INTEGER PRIMARY KEY, position INTEGER NOT NULL) STRICT;
`)

// Returns a function that runs the statement, and returns its rows as plain objects.
// Use it for every query. In libsql, `get()` adds a measured duration to its row as `_metadata`, so that row would
// differ between instances. Binding a boolean aborts the process, so this function binds 1 or 0.
function prepare(sql) {
  const statement = db.prepare(sql)
  return (...values) => statement.all(values.map((value) => (typeof value === 'boolean' ? BigInt(value) : value)))
}
const getCount = prepare('SELECT count FROM stock WHERE article = ?')
const setCount = prepare('REPLACE INTO stock VALUES (?, ?)')
const allRows = prepare('SELECT article, count FROM stock ORDER BY article')
const getPosition = prepare('SELECT position FROM raft')
const setPosition = prepare('REPLACE INTO raft VALUES (1, ?)')

function apply(command) {
  const { article, by } = Object(command)
  if (typeof article !== 'string' || !/^[\w-]+$/.test(article) || !Number.isSafeInteger(by)) return 'invalid'
  const count = (getCount(article)[0]?.count ?? 0) + by
  if (count < 0 || count > 1e9) return 'out of range'
  setCount(article, count)
  return count
}

// `.immediate` takes the write lock first. If another program holds the lock, the request fails and is retried.
// Without `.immediate`, libsql would keep failing until a restart.
const replaceAll = db.transaction((rows, position) => {
  db.exec('DELETE FROM stock')
  for (const { article, count } of rows) setCount(article, count)
  setPosition(position)
}).immediate

const hooks = createHooks({
  position: () => getPosition()[0]?.position ?? 0,
  applyBatch: db.transaction((commands) => {
    const results = commands.map(({ command }) => apply(command))
    setPosition(commands.at(-1).index)
    return results
  }).immediate,
  snapshot: () => allRows(),
  restore: async (state, position) => replaceAll(await state.json(), position),
  // The digest hashes the sorted rows, because two files with equal rows can differ in their bytes.
  digest: () => createHash('sha256').update(JSON.stringify(allRows())).digest('hex'),
})
await hooks.listen(Number(process.env.PORT ?? 8080))

// Comments on pages, with a PostgreSQL database on each machine. docs/webhooks/databases.md explains this program.
// Only the listener changes the database, so all databases get the same changes in the same order.

import { existsSync, readFileSync } from 'node:fs'
import express from 'express'
import pg from 'pg'
import { Webhook } from 'standardwebhooks'

const { RAFT_SIDECAR_URL = 'http://127.0.0.1:4001', HOST = '127.0.0.1', PORT = 8080 } = process.env
const token = credential('API_TOKEN')
const secret = credential('APP_SECRET')
if (!secret?.startsWith('whsec_')) throw new Error('Set APP_SECRET to that of the node. It begins with whsec_')

// PGHOST, PGUSER, PGPASSWORD and PGDATABASE name the database.
const pool = new pg.Pool({ max: 10, connectionTimeoutMillis: 10_000, query_timeout: 20_000 })
// Without these handlers, a database that stops would end this process. The second is for connections in use.
pool.on('error', () => {})
pool.on('connect', (db) => db.on('error', (error) => console.error(error.message)))

await pool.query(`
  CREATE TABLE IF NOT EXISTS comments (page text, id bigint, text text NOT NULL, PRIMARY KEY (page, id));
  CREATE TABLE IF NOT EXISTS raft (id int PRIMARY KEY, position bigint NOT NULL, timestamp timestamptz);
  INSERT INTO raft VALUES (1, 0, NULL) ON CONFLICT DO NOTHING;
`)

const app = express()

app.post('/raft/commands', express.raw({ type: () => true, limit: '2mb' }), async (request, response) => {
  const { after, commands } = verifiedBatch(request)
  response.set('raft-probe', 'true') // The node then also asks for the position while no command comes.
  const conflict = await transaction('BEGIN', async (db) => {
    const [saved] = (await db.query('SELECT position, timestamp FROM raft FOR UPDATE')).rows
    const position = Number(saved.position) // pg returns a bigint as a string.
    // A probe has no commands, and only asks for the position.
    if (position !== after || commands.length === 0) return { position, positionTimestamp: saved.timestamp }
    for (const entry of commands) await apply(db, entry)
    const last = commands.at(-1)
    await db.query('UPDATE raft SET position = $1, timestamp = $2', [last.index, last.timestamp])
  })
  if (conflict) response.status(409).json(conflict)
  else response.status(204).end()
})

async function apply(db, { index, command }) {
  if (!isComment(command)) return
  // PostgreSQL cannot store \u0000 or half an emoji, in `text` or in `jsonb`.
  const text = command.text.toWellFormed().replaceAll('\0', '\ufffd')
  await db.query('INSERT INTO comments VALUES ($1, $2, $3)', [command.page, index, text])
}

// After any 5xx, the user retries with the same key, at any machine.
app.post('/comments/:page', express.json(), async (request, response) => {
  const command = { page: request.params.page, text: request.body?.text }
  const key = request.get('idempotency-key')
  if (!isComment(command) || !key) throw httpError(400, 'Send a page, a text and an idempotency-key.')
  const { index } = await callNode('/v1/commands?wait=delivered', {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'idempotency-key': key },
    body: JSON.stringify(command),
  })
  response.status(201).json({ id: index })
})

app.get('/comments/:page', async (request, response) => {
  const { page } = request.params
  if (!isPage(page)) throw httpError(404, 'There is no such page.')
  const { rows } = await read((db) => db.query('SELECT id, text FROM comments WHERE page = $1 ORDER BY id', [page]))
  response.json(rows.map(({ id, text }) => ({ id: Number(id), text })))
})

/** The comparison catches a database that has lost commands, as after its restore, until the node has refilled it. */
async function read(query) {
  const { position } = await callNode('/v1/barrier')
  if (position === undefined) throw httpError(503, 'The node has not waited for the listener.')
  return await transaction('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY', async (db) => {
    const [saved] = (await db.query('SELECT position FROM raft')).rows
    if (Number(saved.position) < position) throw httpError(503, 'The database is behind. Try again.')
    return await query(db)
  })
}

app.get('/healthz', async (_request, response) => {
  await pool.query('SELECT position FROM raft')
  response.status(204).end()
})

// The node quotes this text in `raft-sidecar status` and `raft-sidecar deliveries`.
app.use((error, _request, response, _next) => {
  response.status(error.status ?? 500).type('text')
  response.send(error.message || error.code)
})

app.listen(Number(PORT), HOST)

/** The length is limited because PostgreSQL refuses long values in a primary key. */
function isPage(page) {
  return typeof page === 'string' && /^[\w-]{1,100}$/.test(page)
}

function isComment(command) {
  return isPage(command?.page) && typeof command.text === 'string'
}

function verifiedBatch({ body = '', headers }) {
  let batch
  try {
    batch = verify(secret, body, headers)
  } catch (error) {
    throw httpError(error instanceof SyntaxError ? 400 : 401, error.message)
  }
  const indexes = Array.isArray(batch?.commands) ? batch.commands.map((entry) => entry?.index) : []
  if ((indexes.length > 0 || batch?.probe) && [batch.after, ...indexes].every(Number.isSafeInteger)) return batch
  throw httpError(400, 'The body is not a batch of commands.')
}

/** Returns the parsed body, or throws. APP_SECRET holds two secrets during a rotation. */
function verify(appSecret, rawBody, headers) {
  const plainHeaders = Object.fromEntries(new Headers(headers))
  let refusal
  for (const each of appSecret.trim().split(/[\s,]+/)) {
    try {
      return new Webhook(each).verify(rawBody, plainHeaders)
    } catch (error) {
      refusal = error
    }
  }
  throw refusal
}

async function transaction(begin, work) {
  const db = await pool.connect()
  try {
    await db.query(begin)
    const result = await work(db)
    await db.query('COMMIT')
    db.release()
    return result
  } catch (error) {
    // Given an error, `release` closes the connection, which also rolls the transaction back.
    await db.query('ROLLBACK').then(() => db.release(), db.release)
    throw error
  }
}

/** Never call this inside a transaction: the node waits for the listener, which needs a connection too. */
async function callNode(path, options = {}) {
  const headers = { ...options.headers, ...(token && { authorization: `Bearer ${token}` }) }
  const response = await fetch(RAFT_SIDECAR_URL + path, { ...options, headers, signal: AbortSignal.timeout(10_000) })
  const body = await response.json()
  if (!response.ok) throw httpError(response.status, body.detail)
  return body
}

function httpError(status, message) {
  return Object.assign(new Error(message), { status })
}

/** Reads a variable, or else the credential that systemd passes. */
function credential(name) {
  const { [name]: value, CREDENTIALS_DIRECTORY: directory } = process.env
  const file = `${directory}/${name}`
  return value ?? (directory && existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined)
}

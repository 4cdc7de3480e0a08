// A Cloudflare Worker that numbers orders in D1. docs/webhooks/serverless.md explains this program.
// It needs the flag nodejs_compat, and a compatibility date of 2026-03-17 or later.
// It uses the database DB, and the variables RAFT_SIDECAR_URL, API_TOKEN and APP_SECRET.

import { createClient, SidecarError } from 'raft-sidecar/client'
import { createListener } from 'raft-sidecar/listener'

const schema = `
  CREATE TABLE IF NOT EXISTS orders (number INTEGER PRIMARY KEY, item TEXT NOT NULL);
  CREATE TABLE IF NOT EXISTS raft (id INTEGER PRIMARY KEY, position INTEGER NOT NULL, timestamp TEXT);
  INSERT OR IGNORE INTO raft VALUES (1, 0, NULL);`
let hasSchema = false

// biome-ignore lint/style/noDefaultExport: Cloudflare calls the default export.
export default {
  async fetch(request, env) {
    if (!hasSchema) await env.DB.exec(schema.trim())
    hasSchema = true
    const route = `${request.method} ${new URL(request.url).pathname}`
    if (route === 'POST /raft/commands') return await receive(request, env)
    // Anyone can call these routes, so check your user's login here.
    if (route === 'POST /orders') return await withClient(env, (raft) => order(raft, request))
    if (route === 'GET /orders') return await withClient(env, (raft) => list(raft, env.DB))
    return new Response('There is no such route.', { status: 404 })
  },
}

function receive(request, { DB, APP_SECRET }) {
  return createListener({
    secret: APP_SECRET,
    async commit(take) {
      const { after, commands, position, timestamp } = take(await DB.prepare('SELECT * FROM raft').first())
      const items = JSON.stringify(commands.map(({ command }) => command?.item).filter(isItem))
      const unmoved = '(SELECT position FROM raft) = ?'
      const [, moved] = await DB.batch([
        DB.prepare(`INSERT INTO orders (item) SELECT value FROM json_each(?) WHERE ${unmoved}`).bind(items, after),
        DB.prepare(`UPDATE raft SET position = ?, timestamp = ? WHERE ${unmoved}`).bind(position, timestamp, after),
      ])
      if (moved.meta.changes === 0) throw new Error('Another request was first')
    },
  })(request)
}

/** After any 5xx, the user retries with the same key. */
async function order(raft, request) {
  const item = (await request.json().catch(() => null))?.item
  const key = request.headers.get('idempotency-key') ?? ''
  if (!isItem(item) || !/^[\w-]{1,100}$/.test(key))
    return new Response('Send an item and an idempotency-key.', { status: 400 })
  await raft.propose({ item }, { key, wait: 'delivered' })
  return new Response(null, { status: 201 })
}

/** The comparison catches a database that has lost commands, as after its restore. */
async function list(raft, DB) {
  const { position } = await raft.barrier()
  if (position === undefined) return new Response('The node has not waited for the listener.', { status: 503 })
  const [saved, orders] = await DB.batch([
    DB.prepare('SELECT position FROM raft'),
    DB.prepare('SELECT number, item FROM orders ORDER BY number'),
  ])
  if (saved.results[0].position < position) return new Response('The database is behind. Try again.', { status: 503 })
  return Response.json(orders.results)
}

/** A Worker cannot share connections between requests, so each request has its own client. */
async function withClient(env, use) {
  // With a fixed order, a frozen first node would delay every request.
  const url = env.RAFT_SIDECAR_URL.split(',').sort(() => Math.random() - 0.5)
  const raft = createClient({ url, token: env.API_TOKEN, sharedListener: true })
  try {
    return await use(raft)
  } catch (error) {
    if (!(error instanceof SidecarError)) throw error
    console.error(error.message)
    return new Response(error.code, { status: error.code === 'idempotency-key-reused' ? 422 : 503 })
  } finally {
    await raft.close()
  }
}

function isItem(item) {
  return typeof item === 'string' && /^[\w -]{1,100}$/.test(item)
}

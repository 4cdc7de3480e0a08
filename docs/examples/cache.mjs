// A service that proposes commands, receives them as a listener, and finds the leader, with plain HTTP.
// See docs/webhooks/commands.md and docs/webhooks/leadership.md.
//
//   GET /pages/home      returns a page from this instance's cache
//   DELETE /pages/home   drops that page from the cache of every instance
//   POST /visits         counts a visit on the leader's instance

import { createHmac, randomUUID, timingSafeEqual } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

// fetch cannot use a Unix socket, so the node's API_LISTEN must be host:port.
const { PORT = 3000, RAFT_SIDECAR_URL = 'http://127.0.0.1:4001' } = process.env
const token = credential('API_TOKEN')
// A node has two secrets during a rotation.
const secrets = credential('APP_SECRET').match(/(?<=whsec_)[^\s,]+/g) ?? []
if (secrets.length === 0) throw new Error('Set APP_SECRET to that of the node. It begins with whsec_')
const maxBatchBytes = 2 * 1024 * 1024

const cache = new Map()
let visits = 0

/** Returns the status, the text and the headers of the answer. */
async function answer(request) {
  const url = new URL(`http://localhost${request.url}`)
  const route = `${request.method} ${url.pathname}`
  if (route === 'GET /healthz') return [200, 'OK']
  if (route === 'POST /raft/commands') return await receive(request)
  if (route === 'GET /pages/home') {
    if (!cache.has('home')) cache.set('home', `Rendered at ${new Date().toISOString()}`)
    return [200, cache.get('home')]
  }
  if (route === 'DELETE /pages/home') {
    const { status, body } = await propose({ drop: 'home' }, request.headers['idempotency-key'] || randomUUID())
    return [status, body.detail ?? `Committed at index ${body.index}`]
  }
  if (route === 'POST /visits') return (await redirectToLeader(url)) ?? [200, `Visit ${++visits}`]
  return [404, 'There is no such route']
}

/** The listener. A command may arrive twice, which is harmless for a cache. A probe has no commands. */
async function receive(request) {
  if (!(Number(request.headers['content-length']) <= maxBatchBytes)) return [413, 'Send a length of at most 2 MiB']
  const body = await buffer(request)
  if (!isSigned(request.headers, body)) return [401, 'The signature is wrong']
  const { commands, missed } = JSON.parse(body)
  if (missed) cache.clear()
  for (const { index, command } of commands) {
    if (typeof command?.drop !== 'string') continue // a command can be any JSON
    cache.delete(command.drop)
    console.log(`Dropped ${command.drop} at index ${index}`)
  }
  return [200, 'OK', { 'raft-probe': 'true' }] // asks the node for probes
}

/** Every attempt has the same key, so the command takes effect once. */
async function propose(command, key) {
  // Without a content-type, fetch sends text/plain, which the node refuses.
  const headers = { 'content-type': 'application/json', 'idempotency-key': key }
  const request = { method: 'POST', headers, body: JSON.stringify(command) }
  for (let attempt = 1; ; attempt++) {
    const { status, body } = await callNode('/v1/commands', request, 10_000)
    const mayRetry = [503, 504].includes(status) && body.code !== 'result-unknown'
    if (!mayRetry || attempt === 5) return { status, body }
    await sleep(attempt * 500)
  }
}

/** Returns null when this instance should serve the request. */
async function redirectToLeader(url) {
  // Two nodes may briefly name each other, and must not send the user in a circle.
  if (url.searchParams.has('redirected')) return null
  const { status, body: leader } = await callNode('/v1/leader', {}, 1000)
  if (status !== 200 || leader.self || !leader.appUrl) return null
  url.searchParams.set('redirected', '1')
  return [307, 'Ask the leader', { location: leader.appUrl + url.pathname + url.search }]
}

/** A broken connection or a timeout counts as a 503. */
async function callNode(path, request, timeoutMs) {
  const headers = { ...request.headers, ...(token && { authorization: `Bearer ${token}` }) }
  const signal = AbortSignal.timeout(timeoutMs)
  try {
    const response = await fetch(RAFT_SIDECAR_URL + path, { ...request, headers, signal })
    return { status: response.status, body: await response.json() }
  } catch (error) {
    return { status: 503, body: { detail: `Cannot reach the node: ${error.message}` } }
  }
}

/** Users can reach this port too, so only the signature shows that a request comes from the node. */
function isSigned(headers, body) {
  const { 'webhook-id': id, 'webhook-timestamp': seconds, 'webhook-signature': signatures = '' } = headers
  if (!(Math.abs(Date.now() / 1000 - Number(seconds)) <= 300)) return false
  const given = signatures.split(' ').map((signature) => Buffer.from(signature))
  return secrets.some((secret) => {
    const hmac = createHmac('sha256', Buffer.from(secret, 'base64')).update(`${id}.${seconds}.`).update(body)
    const expected = Buffer.from(`v1,${hmac.digest('base64')}`)
    return given.some((signature) => signature.length === expected.length && timingSafeEqual(signature, expected))
  })
}

/** `raft-sidecar dev` passes a variable, and application@.service passes a file. */
function credential(name) {
  const { [name]: value = '', CREDENTIALS_DIRECTORY: directory } = process.env
  const file = `${directory}/${name}`
  return directory && existsSync(file) ? readFileSync(file, 'utf8').trim() : value
}

const server = createServer(async (request, response) => {
  const [status, text, headers] = await answer(request).catch((error) => [500, error.message])
  // During a shutdown, a connection that stays busy would keep the server open.
  if (!server.listening) response.setHeader('connection', 'close')
  response.writeHead(status, { 'content-type': 'text/plain', ...headers }).end(`${text}\n`)
}).listen(PORT)

// The process ends when it has answered the requests in progress.
process.once('SIGTERM', () => server.close())

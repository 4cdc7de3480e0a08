// A service that keeps orders in memory on every machine. See docs/operate/tutorial.md.
//
//   PUT /orders/ID   places the order with the text in the body. A repeat is harmless, so callers can retry anywhere
//   GET /orders/ID   returns that text
//
// Under application@.service, the client finds its token, and the hooks find the secret for their signatures.

import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { createClient } from 'raft-sidecar/client'
import { createHooks } from 'raft-sidecar/hooks'

const maxOrderBytes = 1000
const raft = createClient()

let orders = new Map()
const hooks = createHooks({
  apply(command) {
    const { id, item } = Object(command)
    if (typeof id !== 'string' || typeof item !== 'string') return 'invalid'
    if (!orders.has(id)) orders.set(id, item)
    return orders.get(id) === item ? 'placed' : 'taken'
  },
  snapshot: () => [...orders],
  async restore(state) {
    orders = new Map(await state.json())
  },
  digest() {
    const json = JSON.stringify([...orders])
    return createHash('sha256').update(json).digest('hex')
  },
})

/** Returns the status and the text of the answer. */
async function answer(request) {
  const id = /^\/orders\/([\w-]{1,100})$/.exec(request.url)?.[1]
  if (id === undefined) return [404, 'Use /orders/ID, with letters, digits and dashes']
  if (request.method === 'GET') {
    await raft.barrier() // afterwards, this instance has every order that any machine has confirmed
    return orders.has(id) ? [200, orders.get(id)] : [404, 'There is no such order']
  }
  if (request.method !== 'PUT') return [405, 'Use GET or PUT']
  const sizeBytes = Number(request.headers['content-length'])
  if (!(sizeBytes <= maxOrderBytes)) return [400, `Send a Content-Length of at most ${maxOrderBytes}`]
  const { result } = await raft.propose({ id, item: await text(request) })
  return [result === 'placed' ? 200 : 409, result]
}

const forUsers = createServer(async (request, response) => {
  const [status, body] = await answer(request).catch((error) => {
    console.error(error)
    return [503, 'Try again']
  })
  // During a shutdown, a connection that stays busy would keep the server open.
  if (!forUsers.listening) response.setHeader('connection', 'close')
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(`${body}\n`)
}).listen(3000)
await once(forUsers, 'listening')

// The hooks can replace the whole state, so only this machine may reach them.
createServer((request, response) => {
  if (request.url === '/healthz') response.end()
  else void hooks(request, response)
}).listen(8080, '127.0.0.1')

// The requests in progress still need the hooks, so the process ends after them.
process.once('SIGTERM', () => forUsers.close(() => process.exit()))

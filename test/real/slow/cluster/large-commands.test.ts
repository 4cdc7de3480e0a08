// A node frees the buffers of large commands early. Still, every application gets every byte.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Place, startCluster } from '../../../../scripts/harness/application-cluster.ts'
import { patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'

/** The largest one is more than the buffers of a connection hold. */
const sizes = [12_000_000, 100, 9000, 16_384, 70_000, 524_288, 524_288]

/**
 * The application of n1 answers before it has read a request, and reads on when `hold` resolves. That of n2 reads
 * slowly. That of n3 fails once at each of its first two batches.
 */
function application({ id, port }: Place) {
  const state = { commands: new Map<number, unknown>(), hold: Promise.resolve() }
  const failed = new Set<unknown>()
  async function handle(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    if (request.method === 'GET') return response.end(`{"position":${Math.max(0, ...state.commands.keys())}}`)
    if (request.url !== '/raft' && request.url !== '/raft/apply') return response.writeHead(404).end()
    const parts: Buffer[] = []
    try {
      for await (const part of request) {
        const isFirst = parts.push(part) === 1
        if (id === 'n1' && isFirst && !part.includes('"probe":true')) {
          response.writeHead(204).end()
          await state.hold
        }
        if (id === 'n2') await nextTurn()
      }
    } catch {
      return
    }
    const { commands } = JSON.parse(Buffer.concat(parts).toString())
    const first = commands[0]?.index
    if (id === 'n3' && failed.size < 2 && first !== undefined && !failed.has(first)) {
      failed.add(first)
      return response.writeHead(503).end()
    }
    for (const { index, command } of commands) state.commands.set(index, command)
    if (!response.headersSent) response.writeHead(204).end()
  }
  // Requests take turns, so that the position includes a batch that was answered early.
  let last: Promise<unknown> = Promise.resolve()
  const server = createServer((request, response) => {
    last = last.then(() => handle(request, response))
  })
  const start = () => server.listening || once(server.listen(port, '127.0.0.1'), 'listening')
  return { state, start, stop: () => server.close().closeAllConnections() }
}

for (const kind of ['listeners', 'hooks']) {
  test(`${kind} that answer early, read slowly or fail get every byte of large commands`, async (t) => {
    const cluster = await startCluster({
      application,
      env: (_id, { port }) => ({
        ...patientElections,
        MAX_COMMAND_BYTES: '16MiB',
        SEGMENT_BYTES: '32MiB',
        ...(kind === 'listeners' && { APP_URL: '', APP_WEBHOOK_URL: `http://127.0.0.1:${port}/raft` }),
      }),
    })
    t.after(() => cluster.close())
    const early = cluster.get('n1')
    const proposed = new Map<number, string>()
    for (const size of sizes) {
      const { promise, resolve } = Promise.withResolvers<void>()
      early.application.state.hold = promise
      const command = randomBytes(size / 2).toString('hex')
      // The node answers when it has handled the early answer of its application.
      const wait = kind === 'listeners' ? 'delivered' : 'applied'
      const answer = await fetch(`${early.sidecar.apiUrl}/v1/commands?wait=${wait}&timeout=50s`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'idempotency-key': `k${proposed.size}` },
        body: JSON.stringify(command),
      })
      const text = await answer.text()
      assert.equal(answer.status, 200, text)
      proposed.set(JSON.parse(text).index, command)
      resolve()
    }
    // The client sends these over its channel.
    for (const size of [200_000, 600_000]) {
      const command = randomBytes(size / 2).toString('hex')
      proposed.set((await cluster.client('n2').propose(command, { timeoutMs: 50_000 })).index, command)
    }
    for (const { id, application } of cluster.nodes) {
      const { commands } = application.state
      await until(`the application of ${id} to have every command`, () => commands.size === proposed.size)
      for (const [index, command] of proposed) assert.ok(commands.get(index) === command, `${id} has another ${index}`)
    }
  })
}

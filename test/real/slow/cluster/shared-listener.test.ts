// All nodes deliver to one serverless function, which saves one position, as docs/webhooks/serverless.md says.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { Random } from '../../../tools/random.ts'

interface Batch {
  readonly node: string
  readonly after: number
  readonly commands: readonly { readonly index: number; readonly timestamp: string; readonly command: number }[]
}

/** Its platform throttles it, starts it slowly, and loses some answers after the work is done. */
function sharedFunction() {
  const random = new Random(testSeed)
  const saved = { position: 0, positionTimestamp: null as string | null }
  const effects: number[] = []
  const seen = { throttled: 0, conflicts: 0, badGateways: 0, brokenConnections: 0 }
  const callers = new Set<string>()
  let applied = 0
  const server = createServer(async (request, response) => {
    const batch = (await json(request).catch(() => null)) as Batch | null
    if (batch === null) return
    if (request.headers.authorization !== 'Bearer function-token') return response.writeHead(401).end()
    callers.add(batch.node)
    if (random.next() < 0.2) {
      seen.throttled++
      return response.writeHead(429, { 'retry-after': '1' }).end()
    }
    await delay(random.next() * 30)
    if (batch.after !== saved.position) {
      seen.conflicts++
      return response.writeHead(409).end(JSON.stringify(saved))
    }
    for (const { index, timestamp, command } of batch.commands) {
      effects.push(command)
      Object.assign(saved, { position: index, positionTimestamp: timestamp })
    }
    const fault = (['badGateways', null, 'brokenConnections', null] as const)[applied++ % 4] ?? null
    if (fault !== null) seen[fault]++
    if (fault === 'brokenConnections') return response.destroy()
    return response.writeHead(fault === 'badGateways' ? 502 : 204).end()
  })
  return { server, effects, seen, callers }
}

test('every command takes effect once and in order, through throttling, lost answers and a killed leader', async (t) => {
  const { server, effects, seen, callers } = sharedFunction()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/orders`
  const env = () => ({ APP_WEBHOOK_URL: url, APP_HEADERS: 'Authorization: Bearer function-token' })
  const cluster = await ClusterProcesses.start({ size: 3, env })
  t.after(() => cluster.close())
  await cluster.serve()
  const raft = createClient({ url: cluster.sidecars.map(({ apiUrl }) => apiUrl), onError: () => {} })
  t.after(() => raft.close())

  let proposed = 0
  /** Proposes until each fault has struck several more times. */
  async function proposeThroughFaults(): Promise<void> {
    const before = { ...seen }
    await until('more of each fault', async () => {
      await raft.propose(proposed++, { timeoutMs: 60_000 })
      return Object.entries(before).every(([fault, count]) => seen[fault as keyof typeof seen] >= count + 2)
    })
  }
  await proposeThroughFaults()
  const { id } = await cluster.leader()
  await cluster.kill(id)
  await proposeThroughFaults()
  cluster.start(id)
  await proposeThroughFaults()

  for (const { apiUrl } of cluster.sidecars) {
    const barrier = () => fetch(`${apiUrl}/v1/barrier?wait=delivered`).catch(() => null)
    await until('every node to know that the function has all commands', async () => (await barrier())?.ok)
  }
  assert.deepEqual(effects, [...Array(proposed).keys()])
  assert.equal(callers.size, 3)
  assert.deepEqual(cluster.surprises, [])
})

// Delivery and webhook together, over real sockets: how delivery reacts to each answer of an application.

import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { decodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { collect, FakeClock, setEntry } from '../../tools/delivery/fixtures.ts'
import { startServer } from '../../tools/delivery/test-server.ts'
import { commands, type Kit, setUpWith } from './kit.ts'
import { startKvApp } from './kv-app.ts'

type Answer = (response: ServerResponse) => void

/** No retry has this delay, so a timer with it belongs to a request in progress. */
const timeoutMs = 29_999

interface Subject extends Kit<Webhook> {
  /** Waits until no request is in progress. */
  rested(): Promise<void>
}

async function withDelivery(url: string, run: (subject: Subject) => Promise<void>): Promise<void> {
  const clock = new FakeClock()
  const hooks = new Webhook({ url, cluster: 'orders', node: 'n1', clock, timeoutMs })
  const kit = setUpWith(hooks, { clock })
  kit.start()
  const rested = async () => {
    await clock.settle()
    await until(() => kit.delivery.unanswered === null)
    await clock.settle()
  }
  try {
    await run({ ...kit, rested })
  } finally {
    const closed = kit.delivery.close()
    await clock.advance(2000)
    await closed
    await hooks.close()
  }
}

const reply =
  (status: number, body: unknown = '', headers: Record<string, string> = {}): Answer =>
  (response) => {
    response.writeHead(status, headers).end(typeof body === 'string' ? body : JSON.stringify(body))
  }

const rows: readonly [name: string, answer: Answer, retryInMs: number, alarm: string][] = [
  ['429', reply(429), 100, 'unavailable'],
  ['429 with Retry-After', reply(429, '', { 'retry-after': '7' }), 7000, 'unavailable'],
  ['503 with Retry-After', reply(503, 'busy', { 'retry-after': '3' }), 3000, 'unavailable'],
  ['500', reply(500), 100, 'unavailable'],
  ['502', reply(502), 100, 'unavailable'],
  ['404', reply(404), 100, 'misconfigured'],
  ['a connection reset', (response) => response.socket?.resetAndDestroy(), 100, 'unavailable'],
  ['200 with a body without results', reply(200, { ok: true }), 100, 'malformed'],
  ['200 with too few results', reply(200, { results: [1] }), 100, 'malformed'],
  ['202', reply(202), 100, 'malformed'],
  ['422 without index', reply(422, { error: 'no' }), 100, 'malformed'],
  ['409 without position', reply(409), 100, 'malformed'],
  ['302', reply(302, '', { location: '/login' }), 30_000, 'misconfigured'],
  ['401', reply(401), 30_000, 'misconfigured'],
  ['403', reply(403), 30_000, 'misconfigured'],
  ['404', reply(404), 30_000, 'misconfigured'],
  ['405', reply(405), 30_000, 'misconfigured'],
  ['410', reply(410), 30_000, 'misconfigured'],
]

for (const [name, answer, retryInMs, alarm] of rows) {
  test(`after ${name}, delivery sends the same batch again in ${retryInMs} ms and loses no command`, async () => {
    const bodies: string[] = []
    const answers = [answer]
    const server = await startServer((request, body, response) => {
      if (request.url === '/position') return reply(200, { position: bodies.length < 2 ? 0 : bodies.length })(response)
      bodies.push(body.toString())
      const next = answers.shift() ?? reply(204)
      return next(response)
    })
    await withDelivery(server.url, async ({ delivery, log, clock, alarms, rested }) => {
      log.append(...commands(1, 3))
      delivery.commit(2)
      await until(() => bodies.length === 1)
      await rested()
      assert.notEqual(delivery.blocked, null)
      delivery.commit(3)
      await clock.advance(retryInMs - 1)
      assert.equal(bodies.length, 1)
      await clock.advance(1)
      await until(() => delivery.appliedIndex === 3)
      assert.equal(bodies[1], bodies[0])
      assert.equal(JSON.parse(bodies[2] ?? '').after, 2)
      assert.equal(delivery.blocked, null)
      assert.deepEqual(
        alarms.map((each) => each.replace(/:.*/, '')),
        [alarm, 'resumed'],
      )
    })
    await server.stop()
  })
}

test('after 422, delivery stops before the rejected command and continues when the application applies it', async () => {
  const batches: (readonly number[])[] = []
  let isFixed = false
  let position = 0
  const server = await startServer((request, body, response) => {
    if (request.url === '/position') return reply(200, { position })(response)
    const indexes = JSON.parse(body.toString()).commands.map(({ index }: { index: number }) => index)
    batches.push(indexes)
    const rejects = !isFixed && indexes.includes(3)
    if (!rejects) position = indexes.at(-1)
    return reply(rejects ? 422 : 204, rejects ? { index: 3, reason: 'no such account' } : '')(response)
  })
  await withDelivery(server.url, async ({ delivery, log, clock }) => {
    log.append(...commands(1, 4))
    delivery.commit(4)
    await until(() => delivery.blocked !== null)
    assert.equal(delivery.appliedIndex, 2)
    assert.equal(delivery.rejected?.index, 3)
    isFixed = true
    await clock.advance(30_000)
    await until(() => delivery.appliedIndex === 4)
    assert.equal(delivery.rejected, null)
    assert.deepEqual(batches, [
      [1, 2, 3, 4],
      [1, 2],
      [3, 4],
    ])
  })
  await server.stop()
})

for (const [memory, connections] of [
  ['lost', 'kept'],
  ['kept', 'kept'],
  ['lost', 'closed'],
  ['kept', 'closed'],
] as const) {
  test(`an application that restarts between two batches gets the commands that it lacks (state ${memory}, connections ${connections})`, async () => {
    const app = await startKvApp()
    await withDelivery(app.url, async ({ delivery, log, clock }) => {
      log.append(...[1, 2, 3].map((i) => setEntry(i, `k${i}`, i)))
      delivery.commit(2)
      await until(() => delivery.appliedIndex === 2)
      app.restart(memory, connections)
      delivery.commit(3)
      // A batch that was sent on a closed connection is sent again after the backoff.
      while (delivery.appliedIndex < 3) await clock.advance(connections === 'closed' ? 100 : 0)
      assert.deepEqual(
        [...app.state].toSorted(),
        [1, 2, 3].map((i) => [`k${i}`, i]),
      )
      assert.deepEqual(app.taken.slice(1), memory === 'lost' ? [[1, 2, 3]] : [[3]])
    })
    await app.stop()
  })
}

test('the snapshot of one application restores another application', async () => {
  const [first, second] = [await startKvApp(), await startKvApp()]
  const state = Array.from({ length: 3000 }, (_, i) => setEntry(i + 1, `k${i}`, 'v'.repeat(900)))
  await withDelivery(first.url, async ({ delivery, log, hooks }) => {
    log.append(...state, setEntry(3001, 'k0', 'later'))
    const part = delivery.snapshotAt(3000)
    delivery.commit(3001)
    await until(() => delivery.appliedIndex === 3001)
    const decoded = await decodePart((await part) ?? assert.fail())
    assert.equal(decoded?.state.position, 3000)
    const bytes = await collect(decoded.state.body)
    const whole = { position: 3000, body: Readable.from([bytes]), sizeBytes: bytes.length }
    await withDelivery(second.url, async (other) => {
      assert.deepEqual(await other.hooks.restore(whole), { type: 'restored' })
      assert.equal(await other.hooks.position(), 3000)
    })
    assert.equal(await hooks.position(), 3001)
  })
  assert.equal(second.state.size, 3000)
  assert.equal(second.state.get('k0'), 'v'.repeat(900))
  await Promise.all([first.stop(), second.stop()])
})

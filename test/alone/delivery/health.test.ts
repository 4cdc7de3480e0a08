// When the health check is requested, and what its answers mean. The clock is fake, and the sockets are real.

import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { HealthCheck, type HealthGate } from '../../../src/server/delivery/http/health.ts'
import { FakeClock } from '../../tools/delivery/fixtures.ts'
import { startServer } from '../../tools/delivery/test-server.ts'

interface Subject {
  readonly gate: HealthGate
  readonly clock: FakeClock
  /** Requests so far, by method and path. */
  readonly asked: readonly string[]
  /** Reported health states, in order. */
  readonly told: readonly string[]
  /** Requests that wait for an answer. */
  readonly open: ServerResponse[]
  connections(): number
}

/** The application answers 200 until the test calls `answer`. After `hold`, the test answers the requests itself. */
async function withGate(run: (subject: Subject, answer: (next: number | 'hold') => void) => Promise<void>) {
  const asked: string[] = []
  const told: string[] = []
  const open: ServerResponse[] = []
  let next: number | 'hold' = 200
  const server = await startServer((request, _body, response) => {
    asked.push(`${request.method} ${request.url}`)
    if (next === 'hold') open.push(response)
    else response.writeHead(next, { location: '/' }).end('x')
  })
  const clock = new FakeClock()
  const gate = new HealthCheck({ origin: server.url, path: '/healthz?deep=1', clock, timeoutMs: 30_000, signer: null })
  gate.watch(() => told.push(gate.health.type))
  try {
    await run({ gate, clock, asked, told, open, connections: () => server.connections }, (given) => {
      next = given
    })
  } finally {
    await gate.close()
    await server.stop()
    assert.deepEqual(clock.dueInMs, [])
  }
}

test('the health check is requested immediately, and then a second after each answer, on one connection', async () => {
  await withGate(async ({ gate, clock, asked, told, connections }) => {
    assert.equal(gate.health.type, 'unknown')
    await until(() => told.length === 1)
    assert.deepEqual(gate.health, { type: 'healthy' })
    for (let second = 2; second <= 4; second++) {
      await until(() => clock.dueInMs.includes(1000))
      await clock.advance(999)
      assert.equal(asked.length, second - 1)
      await clock.advance(1)
      await until(() => asked.length === second)
    }
    assert.deepEqual(asked, Array(4).fill('GET /healthz?deep=1'))
    assert.deepEqual(told, ['healthy'])
    assert.equal(connections(), 1)
  })
})

for (const [status, type] of [
  [200, 'healthy'],
  [204, 'healthy'],
  [299, 'healthy'],
  [302, 'unhealthy'],
  [304, 'unhealthy'],
  [401, 'unhealthy'],
  [404, 'unhealthy'],
  [500, 'unhealthy'],
  [503, 'unhealthy'],
] as const) {
  test(`an application that answers ${status} is ${type}`, async () => {
    await withGate(async ({ gate, clock, told }, answer) => {
      await until(() => told.length === 1)
      answer(status)
      await clock.advance(1000)
      if (type === 'healthy') {
        await until(() => clock.dueInMs.includes(1000))
        assert.deepEqual(told, ['healthy'])
        return
      }
      await until(() => told.length === 2)
      assert.equal(gate.health.type, 'unhealthy')
      const sentence = 'sentence' in gate.health ? gate.health.sentence : ''
      assert.match(sentence, new RegExp(`not healthy: GET http.*/healthz answered ${status}`))
    })
  })
}

test('a 429 shows that the application runs, and the next check follows its Retry-After for up to 30 s', async () => {
  await withGate(async ({ gate, clock, told, open }, answer) => {
    await until(() => clock.dueInMs.includes(1000))
    answer('hold')
    await clock.advance(1000)
    for (const [seconds, pauseMs] of [
      [7, 7000],
      [890, 30_000],
      [0, 1000],
    ] as const) {
      const response = await until(() => open.shift())
      response.writeHead(429, { 'retry-after': seconds }).end()
      await until(() => clock.dueInMs.includes(pauseMs))
      assert.match(JSON.stringify(gate.health), /"healthy".*rate limit\. Exempt/)
      await clock.advance(pauseMs)
    }
    const response = await until(() => open.shift())
    response.end()
    await until(() => !('warning' in gate.health))
    assert.deepEqual(told, ['healthy'])
  })
})

test('each change of health is reported once', async () => {
  await withGate(async ({ clock, told }, answer) => {
    await until(() => told.length === 1)
    for (const [status, count] of [
      [503, 2],
      [503, 2],
      [500, 3],
      [200, 4],
      [200, 4],
    ] as const) {
      answer(status)
      await clock.advance(1000)
      await until(() => clock.dueInMs.includes(1000))
      assert.equal(told.length, count)
    }
    assert.deepEqual(told, ['healthy', 'unhealthy', 'unhealthy', 'healthy'])
  })
})

test('an application that takes too long to answer is not healthy', async () => {
  await withGate(async ({ gate, clock, told, open }, answer) => {
    await until(() => told.length === 1)
    answer('hold')
    await clock.advance(1000)
    await until(() => open.length === 1)
    await clock.advance(4999)
    assert.equal(gate.health.type, 'healthy')
    await clock.advance(1)
    await until(() => told.length === 2)
    assert.match(JSON.stringify(gate.health), /got no answer: no complete answer within 5000 ms/)
  })
})

test('an application that refuses connections is not healthy', async () => {
  const server = await startServer(() => {})
  await server.stop()
  const clock = new FakeClock()
  const gate = new HealthCheck({ origin: server.url, path: '/', clock, timeoutMs: 1000, signer: null })
  let told = 0
  gate.watch(() => told++)
  await until(() => told === 1)
  assert.match(JSON.stringify(gate.health), /ECONNREFUSED/)
  await gate.close()
})

test('after a failed request, the last health check no longer counts and the next one starts immediately', async () => {
  await withGate(async ({ gate, asked, told }) => {
    await until(() => told.length === 1)
    gate.doubt()
    assert.equal(gate.health.type, 'unknown')
    await until(() => told.length === 3)
    assert.deepEqual(told, ['healthy', 'unknown', 'healthy'])
    assert.equal(asked.length, 2)
  })
})

test('the answer to a health check that began before the failure does not count', async () => {
  await withGate(async ({ gate, clock, asked, told, open }, answer) => {
    await until(() => told.length === 1)
    answer('hold')
    await clock.advance(1000)
    await until(() => open.length === 1)
    gate.doubt()
    answer(503)
    open[0]?.writeHead(200).end()
    await until(() => told.length === 3)
    assert.deepEqual(told, ['healthy', 'unknown', 'unhealthy'])
    assert.equal(asked.length, 3)
  })
})

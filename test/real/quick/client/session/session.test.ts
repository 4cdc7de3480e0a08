// The session of the client, with a fake sidecar that decides when each event arrives.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { hostname } from 'node:os'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../src/js/client/calls/waiting.ts'
import type { ClientOptions } from '../../../../../src/js/client/client.ts'
import { hostOffsetMs, nowMs } from '../../../../../src/js/client/clock.ts'
import { createJson } from '../../../../../src/js/client/exact-json.ts'
import { ok, problem, scene } from '../../../../tools/client/client-kit.ts'

const hourMs = 3_600_000
/** A pause during a reading makes it too high. The client would then take the fake sidecar for another machine. */
const offsetMs = Math.min(...Array.from({ length: 10 }, () => hostOffsetMs() ?? 0))
const monotonicMs = () => nowMs() + offsetMs
const held = { lock: 'a', claim: '1', fencingToken: 7 }
const jobOf = (id: string) => ({ queue: 'q', id, token: 5, attempt: 1, group: null, data: 1 })

async function start(t: TestContext, options: ClientOptions = {}, clockAheadMs = 0, headers = {}) {
  const streams: ServerResponse[] = []
  const send = (type: string, data: unknown) => {
    streams.at(-1)?.write(`event: ${type}\ndata: ${JSON.stringify(data)}\n\n`)
    streams.at(-1)?.socket?.uncork()
  }
  const { client, sidecar } = await scene(
    t,
    ({ path, query }) => {
      if (path !== '/v1/sessions') return ok({})
      return (response) => {
        streams.push(response.writeHead(200, { 'content-type': 'text/event-stream', ...headers }))
        const clocks = { nowMs: monotonicMs() - 1 + clockAheadMs, unixMs: Date.now() }
        const clientPort = response.socket?.remotePort ?? null
        send('session', { id: 's', pings: query.pings === 'true', ...clocks, host: hostname(), clientPort })
        if (query.session === undefined) send('synced', { locks: [], jobs: [] })
      }
    },
    options,
  )
  const asked = (target: string) => sidecar.requests.filter(({ method, path }) => `${method} ${path}` === target)
  return { client, streams, send, asked }
}

/** Stops the clock of the process, so that a slow machine ends no lock. Returns the function that moves it. */
function stopClock(t: TestContext): (byMs: number) => void {
  let now = nowMs()
  t.mock.method(Object.getPrototypeOf(performance), 'now', () => now)
  return (byMs) => {
    now += byMs
  }
}

/** Holds a lock that is valid for 10 ms. */
async function hold(t: TestContext) {
  const [working, end] = [deferred<AbortSignal>(), deferred()]
  // Closing the client waits for the work, so a test that has failed would hang.
  t.after(() => end.resolve(undefined))
  const started = await start(t)
  const work = ({ signal }: { readonly signal: AbortSignal }) => {
    working.resolve(signal)
    return end.promise
  }
  const locked = started.client.lock('a', work, { again: false })
  await until(() => started.asked('POST /v1/locks/a')[0])
  // The session has compared its clocks by now.
  const advance = stopClock(t)
  started.send('alive', { untilMs: monotonicMs() + 10 })
  started.send('held', held)
  return { ...started, advance, locked, end: end.resolve, signal: await working.promise }
}

test('a lock ends when the sidecar is silent, and is released only after the work has stopped', async (t) => {
  const { client, advance, signal, asked, streams, end, locked } = await hold(t)
  advance(11)
  await until('the lock to be lost', () => signal.aborted)
  await client.status()
  assert.deepEqual([asked('DELETE /v1/locks/a'), streams[0]?.destroyed], [[], false])
  end()
  await assert.rejects(locked, { code: 'lock-lost', message: /did not confirm/ })
  await until(() => asked('DELETE /v1/locks/a')[0]?.query.claim === '1')
})

for (const sizeBytes of [0, 8_000_000]) {
  test(`a blocked holder keeps its lock when ${sizeBytes} bytes come before the newest \`alive\``, async (t) => {
    const { advance, send, asked, end, locked } = await hold(t)
    // From here, the event loop runs its timers before it reads.
    await new Promise(setImmediate)
    advance(hourMs)
    send('unknown', 'x'.repeat(sizeBytes))
    send('alive', { untilMs: monotonicMs() + hourMs })
    send('held', { ...held, lock: 'unwanted', claim: '99' })
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
    await until(() => asked('DELETE /v1/locks/unwanted')[0])
    end()
    await locked
  })
}

test('a lock is lost when the continued session does not list it', async (t) => {
  const { streams, send, signal, end, locked, asked } = await hold(t)
  streams[0]?.destroy()
  await until(() => asked('POST /v1/sessions')[1]?.query.session === 's')
  assert.equal(signal.aborted, false)
  send('synced', { locks: [], jobs: [] })
  await until('the lock to be lost', () => signal.aborted)
  end()
  await assert.rejects(locked, { code: 'lock-lost' })
})

test('a client pings when a header names a proxy, although the port is its own', async (t) => {
  const { client, asked } = await start(t, {}, 0, { via: '1.1 proxy' })
  await client.session()
  await until(() => asked('POST /v1/sessions/s/ping')[0])
})

test('a client with another clock pings, and counts the time of a lock from before the ping', async (t) => {
  const advance = stopClock(t)
  const { client, send, asked } = await start(t, {}, hourMs)
  let signal: AbortSignal | undefined
  const work = (lock: { readonly signal: AbortSignal }) => {
    signal = lock.signal
    return once(signal, 'abort')
  }
  const locked = client.lock('a', work, { again: false })
  await until(() => asked('POST /v1/sessions/s/ping')[0])
  send('held', held)
  send('held', { ...held, lock: 'unwanted', claim: '99' })
  await until(() => asked('DELETE /v1/locks/unwanted')[0])
  assert.equal(signal, undefined)
  advance(7000)
  send('pong', { ping: 1, validMs: 7010 })
  await until(() => signal)
  advance(11)
  await Promise.all([
    until('the lock to be lost', () => signal?.aborted),
    assert.rejects(locked, { code: 'lock-lost' }),
  ])
})

test('a job that a new stream repeats after it was finished does not run again', async (t) => {
  const { client, streams, send, asked } = await start(t)
  const started: string[] = []
  const end = deferred()
  await client.queue('q').work(({ id }) => started.push(id) && end.promise, { slots: 2 }).ready
  send('job', jobOf('a'))
  streams[0]?.end()
  await until(() => streams[1])
  end.resolve()
  await until(() => asked('POST /v1/transactions')[0])
  await client.status()
  send('synced', { locks: [], jobs: ['a', 'b'].map(jobOf) })
  for (const id of ['a', 'b']) send('job', jobOf(id))
  await until(() => started.includes('b'))
  assert.deepEqual(started, ['a', 'b'])
  await client.close()
})

test('the option `json` reads the data of a job, but not its other fields', async (t) => {
  const { client, send } = await start(t, { json: createJson(String, () => undefined) })
  const job = deferred<unknown>()
  await client.queue('q').work(job.resolve).ready
  send('job', jobOf('a'))
  assert.deepEqual(await job.promise, { ...jobOf('a'), data: '1' })
  await client.close()
})

for (const [what, options] of [
  ['by default', {}],
  ['when `onError` fails', { onError: (error: unknown) => Promise.reject(error) }],
] as const) {
  test(`the error of a handler is printed as plain text ${what}`, async (t) => {
    const { mock } = t.mock.method(console, 'error', () => {})
    const { client, send } = await start(t, options)
    await client.queue('q').work(() => Promise.reject(new Error('red \x1b[31m'))).ready
    send('job', jobOf('a'))
    const { arguments: printed } = await until(() => mock.calls[0])
    assert.match(printed[0], /^raft-sidecar: attempt 1 of job "a" in q: Error: red \uFFFD\[31m/)
    await client.close()
  })
}

test('calls that need a session reject when the sidecar refuses it', async (t) => {
  const { client } = await scene(t, [problem(401, 'unauthorized')], { onError: () => {} })
  const calls = [client.lock('a', () => {}), client.queue('q').work(() => {}).ready, client.session()]
  await Promise.all(calls.map((call) => assert.rejects(call, { code: 'unauthorized' })))
})

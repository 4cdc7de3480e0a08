// `raft-sidecar/testing`, as the tests of an application use it. The tests of `drain` share one node.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { runInNewContext } from 'node:vm'
import { fastify } from 'fastify'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient, JobError } from '../../../../src/js/client/client.ts'
import { createHooks } from '../../../../src/js/client/hooks.ts'
import { createListener } from '../../../../src/js/listener/listener.ts'
import { startSidecar, type TestSidecar } from '../../../../src/js/testing/testing.ts'
import { openEvents } from '../../../tools/api/event-source.ts'

let sidecar: TestSidecar
before(async () => {
  sidecar = await startSidecar()
})
after(() => sidecar.stop())

const drain = (...queues: string[]) => sidecar.drain({ queues, timeoutMs: 120_000 })

/** A worker that the node already knows, so that the test does not depend on how fast it starts. */
async function working<Data>(
  name: string,
  handler: Parameters<ReturnType<typeof queueOf<Data>>['work']>[0],
  slots = 1,
) {
  const queue = queueOf<Data>(name)
  queue.work(handler, { slots })
  await until(async () => (await queue.info()).slots > 0)
  return queue
}

function queueOf<Data>(name: string) {
  return sidecar.client.queue<Data>(name)
}

describe('drain', { concurrency: true }, () => {
  test('runs retries until a job is done or has failed', async () => {
    const queue = await working<number>('retries', ({ data, attempt }) => {
      if (attempt < data) throw new JobError('not yet', { retryIn: '1h' })
    })
    await queue.configure({ attempts: 3 })
    const jobs = await queue.addMany([3, 4])
    await drain('retries')
    const states = await Promise.all(jobs.map(async ({ id }) => (await queue.get(id))?.state))
    assert.deepEqual(states, ['done', 'failed'])
  })

  test('counts a sleep from the time that it has skipped', async () => {
    const seen: string[] = []
    const queue = await working<string>('order', async ({ data }, { step, sleep }) => {
      if (data !== 'daily') return void seen.push(data)
      for (const day of [1, 2, 3]) {
        await sleep(`sleep ${day}`, '1d')
        await step(`day ${day}`, () => void seen.push(`day ${day}`))
      }
    })
    await queue.add('after a month', { delay: '30d' })
    await queue.add('after 60 hours', { delay: '60h' })
    await queue.add('daily')
    await drain('order')
    assert.deepEqual(seen, ['day 1', 'day 2', 'after 60 hours', 'day 3', 'after a month'])
  })

  const dayMs = 86_400_000
  const startMs = Date.now()
  const midnightMs = Math.ceil(startMs / dayMs) * dayMs
  for (const [kind, timeOf] of Object.entries({
    'a date of the calendar': () => ({ at: new Date(midnightMs + 12 * dayMs) }),
    'a date that was computed before the skip': () => ({ at: new Date(startMs + 13 * dayMs) }),
    'a date that is computed after the skip': () => ({ at: new Date(Date.now() + 6 * dayMs) }),
    'a delay': () => ({ delay: '6d' }),
  }))
    test(`puts ${kind} in its place after it has skipped a week`, async () => {
      const name = kind.replaceAll(' ', '-')
      const seen: number[] = []
      const queue = await working<number>(name, ({ data }, { onFinish }) => {
        seen.push(data)
        if (data === 7) onFinish({ addJob: name, data: 13, ...timeOf() })
      })
      for (const day of [7, 10, 14]) await queue.add(day, { delay: day * dayMs })
      await drain(name)
      assert.deepEqual(seen, [7, 10, 13, 14])
    })

  test('keeps the time of a job that is edited after a skip', async () => {
    const seen: number[] = []
    const queue = await working<number>('edited', ({ data }, { onFinish }) => {
      seen.push(data)
      if (data === 7) onFinish({ updateJob: '8', queue: 'edited', meta: { note: 1 } })
    })
    for (const day of [7, 8, 9]) await queue.add(day, { id: String(day), delay: day * dayMs })
    await drain('edited')
    assert.deepEqual(seen, [7, 8, 9])
  })

  test('keeps the time of a wait that has begun before its skips', async () => {
    const queue = await working('racing', async (_, { sleep, waitFor }) => {
      const seen: string[] = []
      const daily = async (name: string) => {
        for (const day of [1, 2, 3]) {
          await sleep(`${name} ${day}`, '1d')
          seen.push(`${name} ${day}`)
        }
      }
      const timeout = waitFor('paid', { timeout: '60h' }).then(() => seen.push('timeout'))
      await Promise.all([timeout, daily('a'), sleep('late start', '1h').then(() => daily('b'))])
      return seen
    })
    const { id } = await queue.add(null)
    await drain('racing')
    assert.deepEqual((await queue.get(id))?.result, ['a 1', 'b 1', 'a 2', 'b 2', 'timeout', 'a 3', 'b 3'])
  })

  test('runs every branch of together to its end before the catch', async () => {
    const seen: string[] = []
    await working('packers', () => void seen.push('packed'))
    const queue = await working('saga', (_, { together, step, sleep, waitFor, children }) =>
      together(
        () => step('invoice', () => Promise.reject(new Error('closed')), { attempts: 2, minBackoff: '1h' }),
        () => waitFor('paid', { timeout: '3d' }).then(() => step('remind', () => void seen.push('reminded'))),
        () => sleep('rest', '1d').then(() => children('pack', [{ queue: 'packers', delay: '1d' }])),
      ).catch(() => step('refund', () => void seen.push('refunded'))),
    )
    await queue.add(null)
    await sidecar.drain({ queues: ['saga', 'packers'] })
    assert.deepEqual(seen, ['packed', 'reminded', 'refunded'])
  })

  test('times out one waitForAny after the other, and runs the jobs for unread messages', async () => {
    const unread: unknown[] = []
    await working('unread', ({ data }) => void unread.push(Object(data).message))
    const queue = await working('reminded', async (_, { waitForAny }) => {
      const seen: unknown[] = []
      for (const timeout of [0, '1d', '2d'] as const)
        seen.push((await waitForAny(`within ${timeout}`, ['paid', 'cancel'], { timeout }))?.name ?? 'timeout')
      return seen
    })
    const customers = await working('customers', (_, { onFinish }) => {
      for (const name of ['cancel', 'paid']) onFinish({ sendMessage: 'a', queue: 'reminded', name })
    })
    await queue.configure({ onUnread: { queue: 'unread' } })
    await queue.add(null, { id: 'a' })
    await customers.add(null, { delay: '2d' })
    await sidecar.drain({ queues: ['reminded'], until: 'idle' })
    assert.equal((await queue.get('a'))?.waits?.[0]?.name, 'within 1d')
    await sidecar.drain({ queues: ['reminded', 'customers', 'unread'] })
    assert.deepEqual([(await queue.get('a'))?.result, unread], [['timeout', 'timeout', 'cancel'], ['paid']])
  })

  test('leaves unread messages in their default queue, until that queue has a worker', async () => {
    await using own = await startSidecar()
    const [orders, unread] = [own.client.queue('orders'), own.client.queue('raft-sidecar.unread')]
    await orders.add(null, { id: 'a' })
    await orders.send('a', 'paid', 990)
    await orders.remove('a')
    await own.drain()
    await assert.rejects(own.drain({ queues: [unread.name] }), { code: 'no-workers' })
    const attempts: number[] = []
    const failOnce = ({ attempt }: { attempt: number }) => {
      if (attempts.push(attempt) === 1) throw new JobError('not yet', { retryIn: '1d' })
    }
    unread.work(failOnce, { onError() {} })
    await until(() => attempts.length > 0)
    await own.drain()
    assert.deepEqual(attempts, [1, 2])
  })

  test('lets no wait time out before an earlier job has sent its message', async () => {
    const orders = await working(
      'orders',
      async (_, { waitFor }) => (await waitFor('paid', { timeout: '3d' })) ?? 0,
      30,
    )
    const ids = (await orders.addMany(Array(25).fill(null))).map(({ id }) => id)
    const payments = await working<string>('payments', ({ data }) => {
      if (data === 'broken') throw new Error('It pauses the slot')
      return orders.send(data, 'paid', 1)
    })
    await payments.addMany(['broken', ids[0] as string], { delay: '2d', attempts: 1 })
    await payments.add(ids[1] as string, { delay: '4d' })
    await drain('orders', 'payments')
    assert.deepEqual(await Promise.all(ids.slice(0, 3).map((id) => orders.result(id))), [1, 0, 0])
  })

  test('is idle while a job waits for its message, which then arrives in time', async () => {
    const queue = await working('webhook', (_, { waitFor }) => waitFor('paid', { timeout: '1h' }))
    const { id } = await queue.add(null)
    await sidecar.drain({ queues: ['webhook'], until: 'idle' })
    assert.equal((await queue.get(id))?.waits?.[0]?.name, 'paid')
    await queue.send(id, 'paid', 7)
    await sidecar.drain({ queues: ['webhook'], until: 'idle' })
    assert.equal((await queue.get(id))?.result, 7)
  })

  test('takes the many backoffs of a step for no endless snoozes', async () => {
    let tries = 0
    const flaky = () => (++tries < 115 ? Promise.reject(new Error('not yet')) : tries)
    const queue = queueOf('backoffs')
    queue.work((_, { step }) => step('flaky', flaky, { attempts: 200, minBackoff: '1h' }), { onError: () => {} })
    await until(async () => (await queue.info()).slots > 0)
    const { id } = await queue.add(null)
    await drain('backoffs')
    assert.equal((await queue.get(id))?.result, 115)
  })

  test('runs the sleeps of children in another queue, and then their parent', async () => {
    await working<number>('children', async ({ data }, { sleep }) => {
      await sleep('rest', '7d')
      return 2 * data
    })
    const parents = await working('parents', (_, { children }) =>
      children(
        'parts',
        [1, 2].map((data) => ({ queue: 'children', data, delay: '1h' })),
      ),
    )
    const { id } = await parents.add(null)
    await drain('parents', 'children')
    assert.deepEqual((await parents.get(id))?.result, [2, 4])
  })

  test('runs a delayed job whose result a running handler waits for', async () => {
    const inner = await working('inner', () => 'late')
    const outer = await working('outer', async () => inner.result((await inner.add(null, { delay: '1d' })).id))
    const { id } = await outer.add(null)
    await drain('inner', 'outer')
    assert.equal((await outer.get(id))?.result, 'late')
  })

  test('lets no earlier delayed job overtake a slow handler', async () => {
    const seen: string[] = []
    const queue = await working<string>(
      'slow',
      async ({ data }) => {
        if (data === 'slow') await setTimeout(1500)
        seen.push(data)
      },
      2,
    )
    await queue.add('later', { delay: '1d' })
    await queue.add('slow', { delay: '1h' })
    await drain('slow')
    assert.deepEqual(seen, ['slow', 'later'])
  })

  test('is idle only when the job after a failed one has run, and skips no time', async () => {
    const queue = await working<string>('idle', async ({ data }, { sleep }) => {
      if (data === 'failing') throw new JobError('not yet', { retryIn: '900ms' })
      if (data === 'sleeping') await sleep('rest', '1h')
    })
    await queue.add('delayed', { delay: '1h' })
    await queue.add('sleeping')
    await queue.add('failing', { attempts: 1 })
    await queue.add('plain')
    await sidecar.drain({ queues: ['idle'], until: 'idle' })
    const { delayed, failed, done } = await queue.info()
    assert.deepEqual({ delayed, failed, done }, { delayed: 2, failed: 1, done: 1 })
  })

  test('is idle while a rate or a group holds jobs back', async () => {
    const limited = await working('idle-rate', () => {})
    await limited.configure({ rate: '1/1h' })
    await limited.addMany([1, 2])
    const grouped = await working('idle-group', (_, { snooze }) => snooze('1h'))
    await grouped.addMany([1, 2], { group: 'tenant' })
    await sidecar.drain({ queues: ['idle-rate', 'idle-group'], until: 'idle' })
    const [rate, group] = [await limited.info(), await grouped.info()]
    assert.deepEqual([rate.done, rate.waiting, group.delayed, group.waiting], [1, 1, 1, 1])
  })

  test('runs a debounced job once, with its last data', async () => {
    const seen: number[] = []
    const queue = await working<number>('debounce', ({ data }) => void seen.push(data))
    for (const data of [1, 2, 3]) await queue.add(data, { unique: 'index', replace: true, delay: '1h' })
    await drain('debounce')
    assert.deepEqual(seen, [3])
  })

  test('lifts rate limits, and restores them', async () => {
    const queue = await working('limited', () => {})
    const { settings } = await queue.configure({ rate: '2/1h', groupRate: '1/1h' })
    await queue.addMany([1, 2, 3, 4], { group: 'tenant' })
    await drain('limited')
    const info = await queue.info()
    assert.deepEqual([info.done, info.settings], [4, settings])
  })

  test('waits for a worker that asks for its jobs, and skips a timed pause', async (t) => {
    const queue = queueOf<number>('taken')
    const stream = await openEvents(t, Number(new URL(sidecar.url).port), '/v1/sessions', {}, 'POST')
    const event = async (name: string) =>
      JSON.parse(String((await until(() => stream.events.find((each) => each.name === name))).data))
    const { id: session } = await event('session')
    await queue.configure({ pauseFor: '1d' })
    await sidecar.client.transaction({ then: [{ takeJobs: 'taken', session, count: 0, wait: true }] })
    await queue.add(1)
    const drained = drain('taken')
    await until(async () => (await queue.info()).limitedForMs === 0)
    // A queue without workers would have ended the drain by now.
    await setTimeout(2500)
    await sidecar.client.transaction({ then: [{ takeJobs: 'taken', session, count: 1 }] })
    const { id, token } = await event('job')
    await sidecar.client.transaction({ then: [{ finishJob: id, token, delete: true }] })
    await drained
  })

  test('leaves schedules to real time', async () => {
    const queue = await working('scheduled', () => {})
    await sidecar.client.schedule('yearly', { every: '365d', job: { queue: 'scheduled', data: null } })
    await drain('scheduled')
    assert.equal((await queue.info()).done, 0)
  })

  test('lets a job snooze until a much later job has run', async () => {
    let isPaid = false
    const queue = await working<string>('polling', async ({ data }, { snooze }) => {
      if (data === 'pay') isPaid = true
      else if (!isPaid) await snooze('1m')
    })
    await queue.add('poll')
    await queue.add('pay', { delay: '30d' })
    await drain('polling')
    assert.equal((await queue.info()).done, 2)
  })

  test('names a job that snoozes endlessly', async () => {
    const queue = await working('endless', async (_, { snooze, sleep, waitFor }) => {
      // The wait that loses stays open.
      await Promise.race([sleep('short', '1m'), waitFor('never', { timeout: '300d' })])
      await snooze('1h')
    })
    await queue.add(null, { id: 'sleeper' })
    await assert.rejects(drain('endless'), { code: 'endless', message: /job "sleeper" of the queue endless snoozes/ })
  })

  test('names a queue without a worker, and restores its rate', async () => {
    await queueOf('unserved').configure({ rate: '1/1h' })
    await queueOf('unserved').add(null, { delay: '1h' })
    await assert.rejects(drain('unserved'), { code: 'no-workers', message: /unserved \(1 waiting\) has no worker/ })
    assert.equal((await queueOf('unserved').info()).settings.rate, '1/1h')
  })

  test('names a paused queue', async () => {
    const queue = await working('paused', () => {})
    await queue.pause()
    await queue.add(null)
    await assert.rejects(drain('paused'), { code: 'paused', message: /paused \(1 waiting\) is paused/ })
    await assert.rejects(sidecar.drain({ queues: ['paused'], until: 'idle' }), { code: 'paused' })
  })

  test('names what is left at its time-out', async () => {
    const queue = await working('hanging', (_, { signal }) => once(signal, 'abort'))
    const { id } = await queue.add(null)
    await assert.rejects(sidecar.drain({ queues: ['hanging'], timeoutMs: 50 }), {
      code: 'timeout',
      message: /after 50 ms in hanging \(1 running\)/,
    })
    await queue.remove(id)
  })

  test('refuses wrong options', async () => {
    for (const options of [{ queue: 'mails' }, { queues: 'mails' }, { timeoutMs: '5s' }, { until: 'done' }])
      await assert.rejects(sidecar.drain(options as never), TypeError)
  })
})

test('a sidecar delivers signed commands to the hooks of the test, and is gone after its disposal', async (t) => {
  const [appPort = 0] = await freePorts(1)
  const own = await startSidecar({ appPort })
  t.after(() => own.stop())
  const hooks = createHooks({ secret: own.secret, apply: (command) => `applied ${command}` })
  await hooks.listen(appPort)
  t.after(() => hooks.close())
  assert.equal((await own.client.propose('it')).result, 'applied it')
  await own[Symbol.asyncDispose]()
  await assert.rejects(own.drain(), { code: 'unreachable' })
})

test('a sidecar delivers signed commands to the URL of a listener in Fastify', async (t) => {
  const [port = 0] = await freePorts(1)
  await using own = await startSidecar({ listener: `http://127.0.0.1:${port}/raft/commands` })
  const heard: unknown[] = []
  const listener = createListener({ secret: own.secret, each: ({ command }) => heard.push(command), missed() {} })
  const app = fastify().register(listener.fastify, { prefix: '/raft/commands' })
  t.after(() => app.close())
  await app.listen({ port, host: '127.0.0.1' })
  await own.client.propose('it', { wait: 'delivered' })
  assert.deepEqual(heard, ['it'])
})

test('a sidecar refuses a listener that it cannot serve', async () => {
  const options = { secret: null, each() {}, missed() {} }
  for (const listener of ['/raft/commands', createListener(options)])
    await assert.rejects(startSidecar({ listener } as never), /give the options of `createListener`/)
  await assert.rejects(startSidecar({ listener: {} } as never), /Give the function `commit`/)
  await assert.rejects(startSidecar({ listener: options, appPort: 8080 }), /both hooks and a listener/)
})

test('a client and a sidecar name the remedy if jsdom has replaced AbortController', async () => {
  const { AbortController } = globalThis
  const remedy = /jsdom.*@jest-environment node/
  Reflect.set(
    globalThis,
    'AbortController',
    class {
      signal = { addEventListener() {} }
    },
  )
  try {
    assert.throws(() => createClient(), remedy)
    await assert.rejects(startSidecar(), remedy)
  } finally {
    Object.assign(globalThis, { AbortController })
  }
})

test('a sidecar works in a sandbox like that of jest, which has its own Array, Error and Symbol', async (t) => {
  const file = join(project, 'dist/testing.cjs')
  const module = { exports: {} as { startSidecar: typeof startSidecar } }
  const ownNames: string[] = runInNewContext('Object.getOwnPropertyNames(globalThis)')
  const sandbox = { module, require: createRequire(file), __filename: file }
  for (const name of Object.getOwnPropertyNames(globalThis).filter((name) => !ownNames.includes(name)))
    Object.defineProperty(sandbox, name, { get: () => Reflect.get(globalThis, name) })
  runInNewContext(readFileSync(file, 'utf8'), sandbox)
  const own = await module.exports.startSidecar()
  t.after(() => own.stop())
  await own.client.queue('mails').add(null)
  await assert.rejects(own.drain({ queues: ['mails'] }), { code: 'no-workers' })
  // This is what a compiler makes of `await using`.
  await runInNewContext('own[Symbol.asyncDispose]()', { own })
  await assert.rejects(own.drain(), { code: 'unreachable' })
})

test('a sidecar that cannot start says why', async () => {
  await assert.rejects(startSidecar({ appPort: 70_000 }), /Cannot start a sidecar: .*Give 0 to 65535/)
})

/** Runs the code with the built CommonJS file, and waits until its node has left nothing. Resolves with the output. */
async function runProgram(t: TestContext, first: string, withSidecar: string, options = ''): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-testing-'))
  t.after(() => rm(directory, { recursive: true }))
  const code = `${first}
    require(${JSON.stringify(join(project, 'dist/testing.cjs'))}).startSidecar(${options}).then(async (sidecar) => {
      console.log(require('node:fs').readdirSync(process.env.TMPDIR).length)
      ${withSidecar}
    })`
  const child = spawn(process.execPath, ['--no-warnings', '--eval', code], {
    env: { TMPDIR: directory },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  t.after(() => child.kill('SIGKILL'))
  const output = child.stdout.toArray()
  await until('the end of the program', () => (child.exitCode ?? child.signalCode) !== null)
  await until('the deletion of the data', () => readdirSync(directory).length === 0)
  return (await output).join('')
}

test('a sidecar that a test forgets neither keeps the process alive nor stays', async (t) => {
  assert.equal(await runProgram(t, '', "await sidecar.client.kv.set('a', 1)"), '1\n')
})

test('a listener with a database gets commands while the date is faked, and keeps no process alive', async (t) => {
  const first = `
    require('node:test').mock.timers.enable({ now: 0 })
    let saved = { position: 0, timestamp: null }
    const commit = (take) => void (saved = take(saved))`
  const use = `
    const { index } = await sidecar.client.propose('it', { wait: 'delivered' })
    console.log(saved.position === index, saved.commands[0].command)`
  assert.equal(await runProgram(t, first, use, '{ listener: { commit } }'), '1\ntrue it\n')
})

test('a sidecar ends when the process of the test is killed', async (t) => {
  assert.equal(await runProgram(t, '', "process.kill(process.pid, 'SIGKILL')"), '1\n')
})

test('a sidecar starts, drains in order and stops while timers and the date are faked', async (t) => {
  const fake = "require('node:test').mock.timers.enable({ now: 0 })"
  const use = `
    const queue = sidecar.client.queue('mails')
    queue.work(async ({ data }, { sleep }) => {
      if (data === 'second') await sleep('rest', '2h')
      console.log(data)
    })
    while ((await queue.info()).slots === 0);
    await queue.addMany(['third', 'second', 'first'], {
      each: (_, at) => ({ delay: ['4h', '1h', '2h'][at] }),
    })
    await sidecar.drain({ timeoutMs: 120_000 })
    await sidecar.stop()`
  assert.equal(await runProgram(t, fake, use), '1\nfirst\nsecond\nthird\n')
})

// Steps, sleeps, children, snoozes and progress, with one real sidecar. Each test has its own queues.

import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../src/js/client/calls/waiting.ts'
import { ChildrenError, type ClientOptions, type JobContext, JobError } from '../../../../../src/js/client/client.ts'
import { connect, failure } from '../../../../tools/client/client-kit.ts'

let cluster: ClusterProcesses
let count = 0

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
})
after(() => cluster.close())

function start(t: TestContext, options: ClientOptions = {}) {
  const errors: string[] = []
  const onError = (error: unknown) => errors.push(Object(error).code ?? Object(error).message)
  const raft = connect(t, { url: cluster.get('n1').apiUrl, onError, ...options })
  const [queue, parts] = [raft.queue(`jobs-${++count}`), raft.queue<number>(`parts-${count}`)]
  const reaches = (id: string, state: string) => until(state, async () => (await queue.get(id))?.state === state)
  const outcomes = async (id: string) => (await queue.get(id))?.history.map(({ outcome }) => outcome)
  const add = async () => (await queue.add(null, { minBackoff: 0 })).id
  const childrenOf = (length: number) => Array.from({ length }, (_, data) => ({ queue: parts.name, data }))
  return { raft, errors, queue, parts, reaches, outcomes, add, childrenOf }
}

/** `answer` sees each transaction that the client sends. */
function intercepting(answer: (body: string, send: () => Promise<Response>) => Promise<Response>): ClientOptions {
  return {
    fetch: (url, init) => {
      const send = () => fetch(url, init as RequestInit)
      return url.includes('/v1/transactions') ? answer(String(init.body), send) : send()
    },
  }
}

function refusal(status: number, code: string): Response {
  return Response.json({ code, detail: 'Why.', outcome: 'not_applied' }, { status })
}

test('a saved step never runs again, and gives the same value at first and in a later attempt', async (t) => {
  const { queue, add } = start(t)
  const values: unknown[] = []
  let runs = 0
  queue.work(async ({ attempt }, { step }) => {
    const value = await step('a', async () => ({ at: new Date(0), gone: undefined, big: 2n ** 60n, run: ++runs }))
    value.at satisfies string
    values.push([value, await step('nothing', () => {}), await step('null', () => null)])
    if (attempt === 1) throw new Error('once')
  })
  await queue.result(await add())
  const expected = [{ at: '1970-01-01T00:00:00.000Z', big: 2n ** 60n, run: 1 }, undefined, null]
  assert.deepEqual(values, [expected, expected])
})

test("a saved step is read with the application's own JSON", async (t) => {
  const parse = (text: string) => JSON.parse(text, (key, value) => (key === 'at' && value === 'x' ? 'revived' : value))
  const { queue, add } = start(t, { json: { parse, stringify: JSON.stringify } })
  const values: unknown[] = []
  queue.work(async (_, { step, sleep }) => {
    values.push((await step('a', () => ({ at: 'x' }))).at)
    await sleep('b', 0)
  })
  await queue.result(await add())
  assert.deepEqual(values, ['revived', 'revived'])
})

test('the changes of a step happen once, after a full store and after a lost answer', async (t) => {
  let copies = 0
  const options = intercepting(async (body, send) => {
    if (!body.includes('step:pay')) return await send()
    if (++copies === 1) return refusal(507, 'store-full')
    const answer = await send()
    // The client then sends the step with a new idempotency key.
    return copies === 2 ? refusal(500, 'internal-error') : answer
  })
  const { queue, parts, errors, add } = start(t, options)
  let runs = 0
  queue.work(async (_, context) => {
    const paid = await context.step('pay', async ({ onFinish }) => {
      onFinish({ addJob: parts.name, data: 1 })
      await parts.info()
      context.onFinish({ addJob: parts.name, data: 2 })
      return ++runs
    })
    await context.sleep('later', 0)
    return paid
  })
  assert.equal(await queue.result(await add()), 1)
  assert.deepEqual([copies, (await parts.info()).waiting, errors], [3, 2, ['store-full']])
})

test('a sleep frees the slot and the group, spends no attempt, and drops the changes for the finish', async (t) => {
  const { queue, parts, errors, reaches, outcomes } = start(t)
  queue.work(async ({ id, attempt }, { sleep, onFinish }) => {
    onFinish({ addJob: parts.name, data: 0 })
    if (id === 'sleeper') await sleep('review', '3d')
    return attempt
  })
  await queue.add(null, { id: 'sleeper', group: 'g', attempts: 1 })
  await queue.result((await queue.add(null, { group: 'g' })).id)
  await reaches('sleeper', 'delayed')
  const { at, history } = (await queue.get('sleeper')) ?? assert.fail()
  assert.equal(Date.parse(at) - Date.parse(history[0]?.endedAt ?? ''), 3 * 86_400_000)
  await queue.update('sleeper', { delay: 0 })
  assert.equal(await queue.result('sleeper'), 1)
  assert.deepEqual([await outcomes('sleeper'), (await parts.info()).waiting, errors], [['snoozed', 'done'], 2, []])
})

const ends: Record<string, (context: JobContext, queue: string) => Promise<unknown>> = {
  'a sleep': ({ sleep }) => sleep('end', 0),
  'a snooze': ({ snooze }) => snooze(0),
  'a wait for children': ({ children }, queue) => children('end', [{ queue }]),
}
for (const [what, end] of Object.entries(ends)) {
  test(`after ${what}, nothing that the handler does counts, and the job waits for its return`, async (t) => {
    const { raft, queue, parts, errors, add } = start(t)
    const [caught, mayReturn] = [deferred<unknown[]>(), deferred()]
    let runs = 0
    parts.work(() => {})
    queue.work(
      async (_, context) => {
        if (++runs > 1) return context.saved('end') ? await end(context, parts.name).then(() => 'second') : 'second'
        const error = await end(context, parts.name).catch((error) => error)
        context.onFinish({ set: queue.name, value: 1 })
        await context.progress('late')
        void context.sleep('never awaited', 0)
        const late = await context.step('late', () => assert.fail()).catch((error) => error)
        caught.resolve([Object(error).code, late === error, context.signal.reason === error])
        await mayReturn.promise
        return 'first'
      },
      { slots: 2 },
    )
    const id = await add()
    assert.deepEqual(await caught.promise, ['job-suspended', true, true])
    await parts.result((await parts.add(0)).id)
    assert.deepEqual([(await queue.get(id))?.state, runs], ['running', 1])
    mayReturn.resolve()
    assert.equal(await queue.result(id), 'second')
    assert.deepEqual([await raft.kv.get(queue.name), (await queue.get(id))?.progress, errors], [null, undefined, []])
  })
}

test('steps and children beside sleeps are saved first, and each sleep has its own time', async (t) => {
  const { queue, parts, add, reaches, childrenOf } = start(t)
  const runs: string[] = []
  queue.work(async (_, { step, sleep, children }) => {
    const slow = (name: string) => step(name, () => parts.info().then(() => runs.push(name)))
    const chain = slow('a').then(() => slow('b'))
    const both = [children('x', childrenOf(2)), children('y', childrenOf(1))]
    return await Promise.all([sleep('short', '1h'), sleep('long', '1h 30m'), chain, ...both])
  })
  const id = await add()
  await reaches(id, 'delayed')
  const { at, history, openChildren } = (await queue.get(id)) ?? assert.fail()
  assert.deepEqual([Date.parse(at) - Date.parse(history[0]?.endedAt ?? ''), openChildren], [3_600_000, 3])
  await queue.update(id, { delay: 0 })
  await until('the second sleep', async () => {
    const job = (await queue.get(id)) ?? assert.fail()
    return job.state === 'delayed' && Date.parse(job.at) - Date.parse(at) === 1_800_000
  })
  await queue.update(id, { delay: 0 })
  await reaches(id, 'blocked')
  parts.work(({ data }) => data)
  assert.deepEqual(
    [await queue.result(id), runs],
    [
      [null, null, 2, [0, 1], [0]],
      ['a', 'b'],
    ],
  )
})

test('the neighbours of a failed step are saved before the next attempt starts', async (t) => {
  const { queue, parts, add, outcomes } = start(t)
  let runs = 0
  const slow = () => parts.info().then(() => ++runs)
  queue.work(({ attempt }, { step }) => Promise.all([step('slow', slow), step('bad', () => assert(attempt > 1))]))
  const id = await add()
  assert.deepEqual([await queue.result(id), runs, await outcomes(id)], [[1, null], 1, ['failed', 'done']])
})

test('a step of a cancelled job changes nothing', async (t) => {
  const { raft, queue, add } = start(t)
  const ended = deferred<string>()
  queue.work(async ({ id }, { step }) => {
    const saving = step('a', async ({ onFinish }) => {
      onFinish({ set: queue.name, value: 1 })
      await queue.remove(id)
    })
    ended.resolve((await failure(saving)).code)
  })
  await add()
  assert.match(await ended.promise, /^job-(cancelled|passed-on)$/)
  assert.equal(await raft.kv.get(queue.name), null)
})

const large = 'x'.repeat(900_000)
type Mistake = readonly [RegExp, (context: JobContext) => Promise<unknown>]
const wrongCalls: readonly Mistake[] = [
  [/sleep with the name 'a' twice/, ({ step, sleep }) => step('a', () => 1).then(() => sleep('a', 1))],
  [/step with the name '': give a string/, ({ step }) => step('', () => assert.fail())],
  [/within the step "a"/, ({ step, sleep }) => step('a', () => step('b', () => 1).then(() => sleep('c', 1)))],
  [/Cannot sleep for 'soon'/, ({ sleep }) => sleep('a', 'soon')],
  [/sleep without a name and a time/, ({ sleep }) => sleep('1d', undefined as never)],
  [/Cannot wait for Infinity: give milli/, ({ waitFor }) => waitFor('a', { timeout: Number.POSITIVE_INFINITY })],
  [/Cannot snooze for NaN/, ({ snooze }) => snooze(Number.NaN)],
  [/without a timeout/, ({ waitFor }) => waitFor('a', '3d' as never)],
  [/waitFor with the option `time`/, ({ waitFor }) => waitFor('a', { time: 1 } as never)],
  [/`attempts: 0`/, ({ step }) => step('a', () => assert.fail(), { attempts: 0 })],
  [/`attempts: undefined`/, ({ step }) => step('a', () => assert.fail(), { minBackoff: 1 })],
  [/step with the option `retries`/, ({ step }) => step('a', () => assert.fail(), { retries: 3 } as never)],
  [/back off for 'long'/, ({ step }) => step('a', () => assert.fail(), { attempts: 2, maxBackoff: 'long' })],
  [/give them to the outer step/, ({ step }) => step('a', () => step('b', () => 1, { attempts: 2 }), { attempts: 2 })],
  [/they are 100001/, ({ children }) => children('a', Array(100_001).fill({ queue: 'q' }))],
  [/children with the option `id`/, ({ children }) => children('a', [{ queue: 'q', id: 'x' } as never])],
  [/position 0 has no `queue`/, ({ children }) => children('a', [1 as never])],
]
for (const [message, handler] of wrongCalls) {
  test(`a wrong call holds the job with ${message}`, async (t) => {
    const { queue, add, reaches } = start(t)
    queue.work((_, context) => handler(context))
    const id = await add()
    await reaches(id, 'delayed')
    const { held, attempts } = (await queue.get(id)) ?? assert.fail()
    assert.match(held?.reason ?? '', message)
    assert.equal(attempts, 0)
  })
}

const refusals: readonly Mistake[] = [
  [/refused the sleep "a".*`for`/, ({ sleep }) => sleep('a', '9999999d')],
  [/refused the sleep "b".*`for`/, ({ sleep }) => sleep('b', 1e20)],
  [/refused the wait for the message "a".*`for`/, ({ waitFor }) => waitFor('a', { timeout: '9999999d' })],
  [/the children "a" \(positions 0 to 0\)/, ({ children }) => children('a', [{ queue: 'no name' }])],
  [/the step "a": its result or a change .* not JSON/, ({ step }) => step('a', () => () => {})],
  [/the step "a".*key to extend/, ({ step }) => step('a', ({ onFinish }) => onFinish({ extend: 'x', ttl: 1 }))],
  [
    /Cannot save the step "part 18".* 16 MiB/,
    async ({ step }) => {
      for (let part = 0; ; part++) await step(`part ${part}`, () => large)
    },
  ],
]
for (const [message, handler] of refusals) {
  test(`what cannot be saved fails the job at once with ${message}`, async (t) => {
    const { queue } = start(t)
    queue.work((_, context) => handler(context))
    const { id } = await queue.add(null, { attempts: 2, minBackoff: 0 })
    assert.equal((await failure(queue.result(id))).code, 'job-failed')
    const { history } = (await queue.get(id)) ?? assert.fail()
    assert.match(history[0]?.error ?? '', message)
    assert.equal(history.length, 1)
  })
}

test('10,000 children return in order, and none is added twice when the worker stops halfway', async (t) => {
  const { queue, parts, add, childrenOf } = start(t)
  let requests = 0
  const halfway = deferred()
  const first = start(
    t,
    intercepting(async (body, send) => {
      const answer = await send()
      if (!body.includes('"parent"') || ++requests < 3) return answer
      halfway.resolve()
      return refusal(500, 'internal-error')
    }),
  ).raft
  const handler = (_: unknown, { children }: JobContext) => children('all', childrenOf(10_000))
  first.queue(queue.name).work(handler)
  const id = await add()
  await halfway.promise
  await first.close()
  const { waiting } = await parts.info()
  assert(waiting > 0 && waiting < 10_000, `${waiting} children`)
  let runs = 0
  parts.work(
    ({ data }) => {
      runs++
      return -data - 1
    },
    { slots: 500 },
  )
  queue.work(handler)
  const expected = childrenOf(10_000).map(({ data }) => -data - 1)
  assert.deepEqual([await queue.result(id), runs], [expected, 10_000])
})

test('the children of a group run in the order of their list', async (t) => {
  const { queue, parts, add, childrenOf } = start(t)
  const list = childrenOf(300).map((child) => ({ ...child, group: `g${child.data % 50}` }))
  const last = new Map<unknown, number>()
  parts.work(({ data, group }) => [last.get(group) ?? null, last.set(group, data)][0], { slots: 50 })
  queue.work((_, { children }) => children('all', list))
  const predecessors = list.map(({ data }) => (data < 50 ? null : data - 50))
  assert.deepEqual(await queue.result(await add()), predecessors)
})

test('failed children fail their parent at once, and its retry runs only them again', async (t) => {
  const { queue, parts, add, reaches, childrenOf } = start(t)
  const runs: number[] = []
  let caught: unknown
  queue.work(async (_, { children }) => {
    assert.deepEqual(await children('none', []), [])
    return await children('parts', childrenOf(3)).catch((cause) => {
      caught = cause
      throw new Error('no video', { cause: new AggregateError([cause]) })
    })
  })
  const id = await add()
  await reaches(id, 'blocked')
  const ids: string[] = []
  for await (const child of queue.children(id, { step: 'parts', pageSize: 2 })) ids.push(child.id)
  await parts.remove(ids[2] ?? '')
  parts.work(({ data }) => {
    if (runs.push(data) === 2) throw new JobError('bad part', { retryIn: 'never' })
    return data
  })
  assert.match(
    (await failure(queue.result(id))).message,
    /no video.*2 of the 3 children of "parts" failed \(positions count from 0; position 1: bad part;/,
  )
  assert(caught instanceof ChildrenError)
  assert.deepEqual(caught.results, [0, undefined, undefined])
  assert.deepEqual(caught.failed, [
    { position: 1, queue: parts.name, id: ids[1], state: 'failed', error: 'bad part' },
    { position: 2, queue: parts.name, id: ids[2], state: 'cancelled', error: 'The child was cancelled' },
  ])
  await queue.retry(id)
  assert.deepEqual(
    [await queue.result(id), runs],
    [
      [0, 1, 2],
      [0, 1, 1, 2],
    ],
  )
})

test('a handler that has dealt with failed children keeps its attempts for other errors', async (t) => {
  const { queue, parts, add, childrenOf } = start(t)
  parts.work(() => Promise.reject(new JobError('bad', { retryIn: 'never' })))
  queue.work(async ({ attempt }, { children }) => {
    await children('parts', childrenOf(1)).catch(() => {})
    assert(attempt > 1)
    return attempt
  })
  assert.equal(await queue.result(await add()), 2)
})

test('a list of children that has become shorter holds the job', async (t) => {
  const { queue, parts, childrenOf } = start(t)
  let length = 2
  parts.work(() => {})
  queue.work((_, { children }) => children('parts', childrenOf(length--)))
  const { id } = await queue.add(null, { attempts: 1 })
  const { reason } = await until('the hold', async () => (await queue.get(id))?.held)
  assert.match(reason, /an earlier attempt has added 2, and this one has 1/)
})

test('progress is visible while the job runs, takes few writes, and ends with its last value', async (t) => {
  let writes = 0
  const { queue, add, errors } = start(
    t,
    intercepting((body, send) => {
      if (body.includes('"progress"')) writes++
      return send()
    }),
  )
  queue.work(async ({ id }, { progress }) => {
    for (let done = 0; done <= 10_000; done++) await progress({ done })
    await until(async () => Object((await queue.get(id))?.progress).done === 10_000)
    void progress('last')
  })
  const id = await add()
  await queue.result(id)
  assert.deepEqual([(await queue.get(id))?.progress, errors], ['last', []])
  assert(writes < 100, `${writes} writes`)
})

test('progress that cannot be saved is reported once, and the job succeeds', async (t) => {
  const { queue, add, errors } = start(t)
  queue.work(async (_, { progress }) => {
    await progress(large + large)
    await progress(`${large}${large}!`)
    return 'done'
  })
  assert.deepEqual([await queue.result(await add()), errors], ['done', ['command-too-large']])
})

test('progress that is not JSON is reported once, and the job succeeds', async (t) => {
  const { queue, add, errors } = start(t)
  queue.work(async (_, { progress }) => {
    await progress('first')
    await progress(() => {})
    await progress(Symbol())
  })
  const id = await add()
  await queue.result(id)
  assert.deepEqual([(await queue.get(id))?.progress, errors.length], ['first', 1])
  assert.match(errors[0] ?? '', /^Cannot save the progress: .*no JSON form/)
})

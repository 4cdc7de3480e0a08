// Steps that fail: their own attempts, saved failures, and retries by an operator.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deferred } from '../../../../../../src/js/client/calls/waiting.ts'
import { type JobContext, JobError } from '../../../../../../src/js/client/client.ts'
import { failing, shareNode, startOwnNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const once = { attempts: 1 }

test('a final failure is the same JobError in the first run and in later ones', async (t) => {
  const { queue, add, wake, reaches, errors } = start(t)
  const caught: unknown[] = []
  let runs = 0
  function charge(): never {
    runs++
    throw Object.assign(new RangeError('declined', { cause: new Error('no funds') }), { code: 402, secret: 'x' })
  }
  queue.work(async (_, { step, sleep }) => {
    const error = await step('card', charge, once).catch((error) => error)
    caught.push({ ...error, message: error.message, is: error instanceof JobError, cause: error.cause })
    await sleep('later', '1h')
  })
  await add()
  await wake()
  await reaches('done')
  const error = { name: 'RangeError', message: 'declined: no funds', code: 402, retryIn: 'never', is: true }
  assert.deepEqual([caught, runs, errors], [Array(2).fill({ ...error, cause: undefined }), 1, []])
})

test('the pauses of a step double up to their limit, and a JobError can choose one', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  let runs = 0
  function ship(): void {
    if (++runs < 6) throw new JobError('no truck', runs === 5 ? { retryIn: '10s' } : {})
  }
  queue.work((_, { step }) => step('ship', ship, { attempts: 6, maxBackoff: '5s' }))
  await add(once)
  const pausesMs: number[] = []
  while (pausesMs.length < 5) {
    const [wait] = (await reaches('delayed')).waits ?? []
    pausesMs.push(Date.parse(wait?.until ?? '') - Date.parse(wait?.startedAt ?? ''))
    await wake()
  }
  assert.deepEqual([pausesMs, (await reaches('done')).attempts], [[1000, 2000, 4000, 5000, 10_000], 1])
})

test('a catch does not refund during a backoff, also when another wait wakes the job', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const runs: string[] = []
  queue.work(async (_, { step, sleep }) => {
    void sleep('reminder', '1m')
    try {
      await step('ship', () => assert(runs.push('ship') > 1), { attempts: 2, minBackoff: '1h' })
    } catch {
      await step('refund', () => runs.push('refund'))
    }
  })
  await add(once)
  await wake()
  assert.deepEqual([(await reaches('delayed')).waits?.map(({ kind }) => kind), runs], [['backoff'], ['ship']])
  await wake()
  await reaches('done')
  assert.deepEqual(runs, ['ship', 'ship'])
})

test('the end of the attempt is not a failure of the step whose work it stops', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  let runs = 0
  queue.work((_, { step, snooze }) => {
    const poll = () => (++runs === 1 ? snooze('1h') : runs === 2 ? snooze('1h').catch(failing('aborted')) : 'ready')
    return step('poll', poll, once)
  })
  await add(once)
  await wake()
  await wake()
  assert.equal((await reaches('done')).result, 'ready')
})

test('a final failure fails the job at once with the stack of the work, and one retry runs its neighbours too', async (t) => {
  const { queue, add, reaches } = start(t)
  let isDown = true
  function callWarehouse(): string {
    if (isDown) throw new Error('down', { cause: new Error('refused') })
    return 'up'
  }
  queue.work((_, { step }) => Promise.all(['x', 'y', 'z'].map((name) => step(name, callWarehouse, once))))
  await add()
  const { attempts, failedStep, error, history } = await reaches('failed')
  assert.deepEqual([attempts, failedStep, error], [1, 'x', 'down: refused'])
  assert.match(history.at(-1)?.stack ?? '', /^Error: down\n +at callWarehouse.*\nCaused by Error: refused/s)
  isDown = false
  await queue.retry('a')
  assert.deepEqual((await reaches('done')).result, ['up', 'up', 'up'])
})

test('a retry does not ship an order that was refunded, but repeats a refund that has failed', async (t) => {
  const { queue, add, reaches } = start(t)
  const runs: string[] = []
  queue.work(async (_, { step }) => {
    try {
      await step('ship', () => assert(runs.push('ship') > 1), once)
    } catch (cause) {
      await step('refund', () => assert(runs.push('refund') > 2), once)
      throw new Error('not shipped', { cause })
    }
  })
  await add()
  assert.equal((await reaches('failed')).failedStep, 'refund')
  for (let retry = 0; retry < 2; retry++) {
    await queue.retry('a')
    const { attempts, failedStep, error } = await reaches('failed')
    assert.deepEqual([attempts, failedStep, runs], [1, 'ship', ['ship', 'refund', 'refund']])
    assert.match(error ?? '', /^not shipped.*A retry does not run the step "ship" again, because later steps rely/s)
  }
})

test('a final failure within a step is final for that step, and a retry runs both again', async (t) => {
  const { queue, add, reaches } = start(t)
  const runs: string[] = []
  queue.work((_, { step }) =>
    step('outer', async () => {
      await step('card', () => assert.fail(String(runs.push('card'))), once).catch(() => {})
      return await step('wallet', () => assert(runs.push('wallet') > 2), once).catch((cause) => {
        throw new Error('unpaid', { cause })
      })
    }),
  )
  await add()
  const { attempts, failedStep } = await reaches('failed')
  assert.deepEqual([attempts, failedStep], [1, 'outer'])
  await queue.retry('a')
  await reaches('done')
  assert.deepEqual(runs, ['card', 'wallet', 'wallet'])
})

const emptied: Record<string, (context: JobContext, work: () => unknown) => unknown> = {
  'a job': (_, work) => work(),
  'a step': ({ step }, work) => step('list', work, { attempts: 3 }),
  'a step whose error is caught': ({ step }, work) => step('list', work).catch(() => 'no users'),
  'a step beside a wait': ({ step, sleep }, work) => Promise.allSettled([step('list', work), sleep('pause', '1h')]),
}
for (const [what, handle] of Object.entries(emptied)) {
  test(`a Set in the result of ${what} fails the job once, and a retry counts as risky`, async (t) => {
    const { queue, add, reaches } = start(t)
    const work = t.mock.fn(() => ({ none: new Map(), users: [{ roles: new Set(['admin']) }] }))
    queue.work((_, context) => handle(context, work))
    await add()
    const { error, attempts } = await reaches('failed')
    assert.match(String(error), /users\[0\]\.roles, which is a Set/)
    assert.match(String(error), /has succeeded/)
    const risky = await Array.fromAsync(queue.list({ retryRisk: true }), ({ id }) => id)
    assert.deepEqual([attempts, work.mock.callCount(), risky], [1, 1, ['a']])
  })
}

test('every call that sends a value refuses a Map, and takes an empty one', async (t) => {
  const { raft, queue, add } = start(t)
  await add()
  const calls: Record<string, (value: unknown) => Promise<unknown>> = {
    add: (value) => queue.add(value),
    addMany: (value) => queue.addMany([value]),
    update: (value) => queue.update('a', { data: value }),
    meta: (value) => queue.update('a', { meta: { cart: value } }),
    send: (value) => queue.send('a', 'cart', value),
    key: (value) => raft.kv.set('cart', value),
    transaction: (value) => raft.transaction({ then: [{ set: 'cart', value }] }),
    propose: (value) => raft.propose(value, { wait: 'committed' }),
    proposeBatch: (value) => raft.proposeBatch([value], { wait: 'committed' }),
  }
  for (const [name, call] of Object.entries(calls)) {
    const refusal = { name: 'TypeError', message: /items, which is a Map: JSON would lose its contents/ }
    await assert.rejects(async () => await call({ items: new Map([['lamp', 2]]) }), refusal, name)
    await call({ items: new Map() })
  }
})

test('a Map in the data of a child holds the job before any child is added', async (t) => {
  const { queue, add, held } = start(t)
  queue.work((_, { children }) => children('parts', [{ queue: 'parts', data: new Map([[1, 2]]) }]))
  await add()
  assert.match((await held()).reason, /Cannot send a Map/)
  assert.deepEqual(await Array.fromAsync(queue.children('a')), [])
})

test('no step runs after one whose work has happened and cannot be saved', async (t) => {
  const { queue, add, reaches } = start(t)
  let refunds = 0
  queue.work((_, { step }) =>
    step('ship', () => () => {}, { attempts: 3 }).catch(() => step('refund', () => ++refunds)),
  )
  await add()
  const { attempts, failedStep, error } = await reaches('failed')
  assert.deepEqual([attempts, failedStep, refunds], [1, 'ship', 0])
  assert.match(error ?? '', /^Cannot save the step "ship"/)
})

test('a failure that is too large for the sidecar is saved in a short form', async (t) => {
  const { queue, add, reaches } = await startOwnNode(t, {}, { maxCommandBytes: 1024 })
  queue.work((_, { step }) => step('a', failing('x'.repeat(2000)), once).catch(({ message }) => message.length))
  await add()
  assert.equal((await reaches('done')).result, 100)
})

test('a step that fails after the handler has returned neither pauses nor fails the job', async (t) => {
  const { queue, add, reaches } = start(t)
  const returned = deferred()
  queue.work((_, { step }) => {
    const loser = step('loser', () => returned.promise.then(failing('too late')), { attempts: 3 })
    return Promise.race([loser, step('winner', () => 'won')]).finally(returned.resolve)
  })
  await add()
  assert.equal((await reaches('done')).result, 'won')
})

test('the list of children can be filtered by state', async (t) => {
  const { raft, queue, add, reaches } = start(t)
  raft.queue('parts').work(({ data }) => assert(data), { slots: 3 })
  queue.work((_, { children }) =>
    children(
      'parts',
      [true, false, true].map((data) => ({ queue: 'parts', data, attempts: 1 })),
    ),
  )
  await add()
  await reaches('failed')
  const positions: number[] = []
  for await (const { position } of queue.children('a', { state: 'failed' })) positions.push(position)
  assert.deepEqual(positions, [1])
})

// No branch of `together` outlives it. test/sim/whole/workloads/sagas.ts tries the same with random trees and faults.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../../src/js/client/calls/waiting.ts'
import type { JobContext, JobHandler } from '../../../../../../src/js/client/client.ts'
import { nextTurn } from '../../../../../../src/js/client/clock.ts'
import { failing, shareNode, startOwnNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const once = { attempts: 1 } as const
const day = { timeout: '1d' } as const
const nothing = () => {}

test('the catch runs after a backoff, a message and a child of other branches', async (t) => {
  const { raft, queue, add, wake, reaches, errors } = start(t)
  const effects: string[] = []
  const parts = raft.queue(`${queue.name}-parts`)
  let tries = 0
  const ship = () => (tries++ === 0 ? failing('busy')() : effects.push('ship'))
  queue.work(async (_, { together, step, waitFor, children }) => {
    try {
      return await together(
        () => step('ship', ship, { attempts: 2, minBackoff: '1h' }),
        () => waitFor('paid', day).then(() => step('book', () => effects.push('book'))),
        () => children('pack', [{ queue: parts.name }]),
        () => step('invoice', failing('no tax number'), once),
      )
    } catch (error) {
      return await step('refund', () => [...effects, (error as Error).message])
    }
  })
  await add()
  await wake()
  await until('the shipping', () => effects.length === 1)
  await queue.send('a', 'paid')
  await reaches('blocked')
  parts.work(() => effects.push('pack'))
  assert.deepEqual((await reaches('done')).result, ['ship', 'book', 'pack', 'no tax number'])
  assert.deepEqual(errors, [])
})

test('one retry runs all failed steps again, also nested ones, after later steps of a sibling', async (t) => {
  const { queue, add, wake, reaches, reported } = start(t)
  const later = t.mock.fn(() => 'later')
  let isFixed = false
  queue.work((_, { together, step, sleep }) => {
    const flawed = (name: string) => () => step(name, () => (isFixed ? name : failing(name)()), once)
    return together(
      () => sleep('pause', '1h').then(() => step('later', later)),
      () => together(flawed('a'), flawed('b')),
      () => flawed('c')().catch((cause) => Promise.reject(new Error('wrapped', { cause }))),
    )
  })
  await add()
  await wake()
  assert.equal((await reaches('failed')).failedStep, 'a')
  isFixed = true
  await queue.retry('a')
  assert.deepEqual((await reaches('done')).result, ['later', ['a', 'b'], 'c'])
  assert.deepEqual([later.mock.callCount(), reported('job-held')], [1, []])
})

// Seed 416734871 of the simulator: the stopped sleep counted as a failure that no retry undoes.
test('a retry runs a step again that has failed in Promise.all, beside a together that still waited', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  let isFixed = false
  queue.work((_, { together, step, sleep }) => {
    const paying = step('pay', () => (isFixed ? 'paid' : failing('declined')()), once)
    const packing = step('pack', () => paying.catch(nextTurn).then(() => 'packed'))
    return Promise.all([paying, packing, together(() => sleep('pause', '1h'))])
  })
  await add()
  assert.equal((await reaches('failed')).failedStep, 'pay')
  isFixed = true
  await queue.retry('a')
  await wake()
  assert.deepEqual((await reaches('done')).result, ['paid', 'packed', [null]])
})

for (const place of ['in its branch', 'around together']) {
  test(`a retry does not run a failed step again after a refund ${place}`, async (t) => {
    const { queue, add, reaches } = start(t)
    const ship = t.mock.fn(failing('closed'))
    queue.work((_, { together, step }) => {
      const refund = (error: unknown) => step('refund', nothing).then(() => Promise.reject(error))
      const other = () => step('other', nothing)
      return place === 'in its branch'
        ? together(() => step('ship', ship, once).catch(refund), other)
        : together(() => step('ship', ship, once), other).catch(refund)
    })
    await add()
    await reaches('failed')
    await queue.retry('a')
    assert.match(String((await reaches('failed')).error), /later steps rely on its failure/)
    assert.equal(ship.mock.callCount(), 1)
  })
}

test('the results and the first error follow the order of the arguments, even if a branch throws at once', async (t) => {
  const { queue, add, reaches } = start(t)
  queue.work(async (_, { together, step }) => {
    const slow = (name: string) => step(name, nothing).then(() => step(`${name} again`, () => name))
    const results: [string, number] = await together(
      () => slow('one'),
      () => 2,
    )
    const first = await together(
      () => slow('late').then((name) => failing(name)()),
      () => assert.fail('early'),
      () => slow('last'),
    ).catch(({ message }) => message)
    return [results, first, await together()]
  })
  await add()
  const { result, meta } = await reaches('done')
  assert.deepEqual(result, [['one', 2], 'late', []])
  assert.ok(meta?.['step:last again'])
})

const unsavedEnds: Record<string, (context: JobContext) => Promise<unknown>> = {
  'an error that is not saved': ({ step }) => step('ship', failing('busy')),
  'a text that a step throws': ({ step }) => step('ship', () => Promise.reject('busy')),
  'its own error for one that is not saved': ({ step }) => step('ship', failing('other')).catch(failing('busy')),
  'the error of an inner step': ({ step }) => step('outer', () => step('ship', failing('busy'))),
  'such an error of a nested branch': ({ together, step, waitFor }) =>
    together(
      () => waitFor('nested', day),
      () => step('ship', failing('busy')),
    ),
}
for (const [what, branch] of Object.entries(unsavedEnds)) {
  test(`a branch that ends with ${what} fails the attempt, and the catch runs after the last one`, async (t) => {
    const { queue, add, reaches } = start(t)
    const refund = t.mock.fn()
    queue.work((_, context) => refundAfter(branch, refund, context))
    await add({ attempts: 2, minBackoff: '1h' })
    assert.match(String((await reaches('delayed')).error), /busy|other/)
    await queue.update('a', { delay: 0 })
    // With the failure saved, the other branches are no longer stopped.
    await until('the wait of the other branch', async () => (await queue.get('a'))?.waits?.length)
    assert.equal(refund.mock.callCount(), 0)
    for (const name of ['paid', 'nested']) await queue.send('a', name)
    await until('the refund', () => refund.mock.callCount() === 1)
  })
}

test('a branch whose result cannot be saved fails the job, whatever the catch does', async (t) => {
  const { queue, add, reaches } = start(t)
  const refund = t.mock.fn()
  const branch = ({ step }: JobContext) => step('ship', () => ({ toJSON: () => assert.fail('busy') }))
  queue.work((_, context) => refundAfter(branch, refund, context))
  await add()
  const { error, attempts } = await reaches('failed')
  assert.match(String(error), /busy/)
  assert.deepEqual([refund.mock.callCount(), attempts], [0, 1])
})

async function refundAfter(branch: (context: JobContext) => unknown, refund: () => void, context: JobContext) {
  const { together, step, waitFor, snooze } = context
  try {
    await together(
      () => waitFor('paid', day),
      () => branch(context),
    )
  } catch {
    await nextTurn()
    await step('refund', refund).catch(nothing)
    await snooze('1h').catch(nothing)
  }
}

test('after such an error, a running step is saved with its inner steps, and the next attempt continues', async (t) => {
  const { queue, add, reaches } = start(t)
  const stopped = deferred()
  const attempts: Record<string, number[]> = { ship: [], inner: [], next: [] }
  queue.work(({ attempt }, { together, step, sleep }) => {
    const note = (name: string) => void attempts[name]?.push(attempt)
    const inner = () => stopped.promise.then(() => step('inner', () => note('inner')))
    return together(
      () => step('ship', () => note('ship') ?? (attempt === 1 && failing('busy')())),
      () => step('outer', inner, once).then(() => step('next', () => note('next'))),
      () => sleep('pause', 0).finally(() => stopped.resolve()),
    )
  })
  await add()
  await reaches('done')
  assert.deepEqual(attempts, { ship: [1, 2], inner: [1], next: [2] })
})

test('a branch may catch an error that is not saved, and no later step relies on it unsaved', async (t) => {
  const { queue, add, reaches } = start(t)
  queue.work((_, { together, step }) =>
    together(
      () => step('print', failing('no paper')).catch(() => 'skipped'),
      () => step('ship', nothing).then(failing('own')),
    ).catch(({ message }) => step('refund', () => message)),
  )
  await add({ attempts: 1 })
  const { result, meta } = await reaches('done')
  assert.deepEqual([result, 'step!print' in Object(meta)], ['own', true])
})

test('within a step, an error that is not saved fails that step, and a retry reaches a saved failure', async (t) => {
  const { queue, add, reaches } = start(t)
  const undo = t.mock.fn()
  let flaw = 'unsaved'
  queue.work((_, { together, step }) => {
    const work = () =>
      together(
        () => step('a', () => flaw === 'none' || failing(flaw)(), flaw === 'saved' ? once : undefined),
        () => step('b', nothing).then(() => step('c', () => 'c')),
      ).catch((error) => (flaw === 'saved' ? Promise.reject(error) : step('undo', undo).catch(nothing)))
    return step('outer', work, flaw === 'saved' ? once : { attempts: 2, minBackoff: '1h' })
  })
  await add()
  assert.equal(Object((await reaches('delayed')).meta?.['step#outer']).error.message, 'unsaved')
  flaw = 'saved'
  await queue.update('a', { delay: 0 })
  assert.equal((await reaches('failed')).error, 'saved')
  flaw = 'none'
  await queue.retry('a')
  assert.deepEqual([(await reaches('done')).result, undo.mock.callCount()], [[true, 'c'], 0])
})

test('while a branch waits or is cancelled, the catch gets the end of the run instead of a failure', async (t) => {
  const { queue, add, wake } = start(t)
  const codes: unknown[] = []
  const working = deferred()
  const untilAborted = ({ signal }: { signal: AbortSignal }) => {
    working.resolve()
    return new Promise((resolve) => signal.addEventListener('abort', resolve))
  }
  queue.work((_, { together, step, sleep }) =>
    together(
      () => step('invoice', failing('closed'), once),
      () => sleep('pause', '1h').then(() => step('ship', untilAborted)),
    ).catch(({ code }) => codes.push(code)),
  )
  await add()
  await wake()
  await working.promise
  await queue.remove('a')
  await until('the second run to end', () => codes.length === 2)
  assert.deepEqual(codes, ['job-suspended', 'job-cancelled'])
})

test('a new step in one branch holds the job, and the hold names it instead of an older call', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const work = t.mock.fn()
  let isFaulty = false
  queue.work((_, { together, step, sleep, waitFor }) =>
    together(
      () => waitFor('paid', day),
      async () => {
        if (isFaulty) await sleep('new', 0)
        await step('ship', nothing)
        await sleep('pause', '1h')
      },
    ).catch(() => step('refund', work)),
  )
  await add()
  await reaches('delayed')
  isFaulty = true
  await wake()
  const held = await until('the hold', async () => (await queue.get('a'))?.held)
  assert.deepEqual([held.step, work.mock.callCount()], ['new', 0])
  assert.match(held.reason, /reached "new" without calling "ship"/)
})

const wrongArguments = { 'a promise': Promise.resolve(), 'an array': [nothing], 'not a function': undefined }
for (const [what, wrong] of Object.entries(wrongArguments)) {
  test(`together begins no branch if an argument is ${what}`, async (t) => {
    const { queue, add, held } = start(t)
    const branch = t.mock.fn()
    queue.work((_, { together }) => together(branch, wrong as never))
    await add()
    assert.match((await held()).reason, new RegExp(`Cannot call together, because its argument 2 is ${what}: `))
    assert.equal(branch.mock.callCount(), 0)
  })
}

test('together needs no more log entries than Promise.all', async (t) => {
  const { queue, kit } = await startOwnNode(t)
  // Parallel saves may or may not share an entry, so only one branch has steps.
  const handler: JobHandler = async ({ id }, { together, step, sleep }) => {
    const branches = [() => step('a', nothing).then(() => step('b', nothing)), () => sleep('pause', 0)]
    await (id === 'together' ? together(...branches) : Promise.all(branches.map((branch) => branch())))
  }
  await queue.work(handler).ready
  const entries: number[] = []
  for (const id of ['all', 'together']) {
    const before = kit.node.appliedIndex('store')
    await queue.add(null, { id })
    await queue.result(id)
    entries.push(kit.node.appliedIndex('store') - before)
  }
  assert.deepEqual(entries, [6, 6])
})

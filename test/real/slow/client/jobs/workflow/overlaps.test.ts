// No branch of a `Promise.all` has an effect after its `catch`. test/sim/whole/workloads/sagas.ts tries the same with
// random trees and faults.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../../src/js/client/calls/waiting.ts'
import type { JobContext } from '../../../../../../src/js/client/client.ts'
import { nextTurn } from '../../../../../../src/js/client/clock.ts'
import { failing, shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const once = { attempts: 1 } as const
const day = { timeout: '1d' } as const
const overlap = /^a branch has reached "ship" while other code handles a failed step$/

/** Steps that note their effects. The work of `slow` goes on until the handler has seen a failure. */
function shop() {
  const effects: string[] = []
  const failed = deferred()
  const callsOf = ({ step, sleep, waitFor, children, together }: JobContext) => ({
    ...{ step, sleep, waitFor, children, together },
    act: (name: string) => step(name, () => void effects.push(name)),
    slow: (name: string) => step(name, () => failed.promise.then(nextTurn).then(() => effects.push(name))),
    fail: (name: string) => step(name, failing(name), once).finally(failed.resolve),
  })
  return { effects, callsOf }
}

type Calls = ReturnType<ReturnType<typeof shop>['callsOf']>

const packAndShip = ({ slow, act }: Calls) => slow('pack').then(() => act('ship'))
const refunds: Record<string, (calls: Calls) => Promise<unknown>> = {
  'in the handler': (calls) => Promise.all([calls.fail('check'), packAndShip(calls)]).catch(() => calls.act('refund')),
  'of a race': (calls) => Promise.race([calls.fail('check'), packAndShip(calls)]).catch(() => calls.act('refund')),
  'that awaits something else first': async (calls) => {
    const packed = calls.slow('pack')
    const shipping = packed.then(() => calls.act('ship'))
    await Promise.all([calls.fail('check'), shipping]).catch(() =>
      packed.then(nextTurn).then(() => calls.act('refund')),
    )
  },
  'in a branch of together': (calls) => calls.together(() => refunds['in the handler']?.(calls)),
  'in the work of a step': (calls) => calls.step('order', async () => void (await refunds['in the handler']?.(calls))),
  'around a together that holds the Promise.all': (calls) =>
    calls.together(() => Promise.all([calls.fail('check'), packAndShip(calls)])).catch(() => calls.act('refund')),
  'around a together that ends after its failure': (calls) => {
    const checks = calls.together(
      () => calls.fail('check'),
      () => calls.step('score', () => {}),
    )
    return Promise.all([checks, packAndShip(calls)]).catch(() => calls.act('refund'))
  },
  'inside another catch': (calls) =>
    Promise.all([calls.step('first', failing('first'), once), calls.step('other', () => {})]).catch(() =>
      refunds['in the handler']?.(calls),
    ),
}
for (const [where, handle] of Object.entries(refunds)) {
  test(`a catch ${where} refunds only after the other branch has ended`, async (t) => {
    const { queue, add, reaches, errors } = start(t)
    const { effects, callsOf } = shop()
    queue.work((_, context) => handle(callsOf(context)))
    await add()
    await reaches('done')
    assert.deepEqual([effects, errors], [['pack', 'ship', 'refund'], []])
  })
}

test('a catch waits for a backoff and for children, and its sleep begins only after them', async (t) => {
  const { raft, queue, add, wake, reaches, errors } = start(t)
  const { effects, callsOf } = shop()
  const parts = raft.queue(`${queue.name}-parts`)
  const ship = () => assert(effects.push('ship') > 1)
  queue.work(async (_, context) => {
    const { fail, act, step, children, sleep } = callsOf(context)
    const shipping = step('ship', ship, { attempts: 2, minBackoff: '1h' })
    await Promise.all([fail('check'), shipping, children('pack', [{ queue: parts.name }])]).catch(async () => {
      await sleep('settle', '10m')
      await act('refund')
    })
  })
  await add()
  const waits = async (state: 'delayed' | 'blocked') => (await reaches(state)).waits?.map(({ name }) => name)
  assert.deepEqual(await waits('delayed'), ['ship', 'pack'])
  await wake()
  assert.deepEqual(await waits('blocked'), ['pack'])
  parts.work(() => effects.push('pack'))
  assert.deepEqual(await waits('delayed'), ['settle'])
  await wake()
  await reaches('done')
  assert.deepEqual([effects, errors], [['ship', 'ship', 'pack', 'refund'], []])
})

test('a catch does not wait for the loser of a race', async (t) => {
  const { queue, add, reaches, errors } = start(t)
  const { effects, callsOf } = shop()
  queue.work(async (_, context) => {
    const { fail, act, waitFor, together } = callsOf(context)
    await Promise.race([waitFor('cancel', day), act('reserve')])
    await fail('card').catch(() => act('invoice'))
    await together(...['mail', 'text'].map((name) => () => fail(name).catch(() => act(`${name} later`))))
  })
  await add()
  await reaches('done')
  assert.deepEqual([effects.sort(), errors], [['invoice', 'mail later', 'reserve', 'text later'], []])
})

test('a branch that wakes up while the catch is open holds the job', async (t) => {
  const { queue, add, reaches, reported } = start(t)
  const { effects, callsOf } = shop()
  queue.work(async (_, context) => {
    const { fail, act, waitFor, sleep } = callsOf(context)
    await Promise.all([fail('check'), waitFor('paid', day).then(() => act('ship'))]).catch(async () => {
      await act('refund')
      await sleep('survey', '1h')
    })
  })
  await add()
  await reaches('delayed')
  await queue.send('a', 'paid')
  assert.match((await until('the hold', async () => (await queue.get('a'))?.held)).reason, overlap)
  assert.match(reported('job-held').join(), /Run the branches with `together`/)
  assert.deepEqual(effects, ['refund'])
})

test('a branch does not ship after a refund that has left no record', async (t) => {
  const { queue, add, reaches } = start(t)
  const { effects, callsOf } = shop()
  const twice = { attempts: 2, minBackoff: 0 }
  const checked = deferred()
  let packings = 0
  queue.work(async (_, context) => {
    const { act, step, waitFor } = callsOf(context)
    // The backoffs let the wait begin. The packing ends after the check, so in a replay the refund waits for it again.
    const check = step('check', failing('stolen card'), twice)
    const pack = step('pack', () => (packings++ === 0 ? failing('busy')() : checked.promise), twice)
    const refund = () => assert(effects.push('refund') > 1, 'the answer is lost')
    await Promise.all([check, pack, waitFor('paid', day).then(() => act('ship'))]).catch(() => {
      checked.resolve()
      return step('refund', refund)
    })
  })
  await add({ minBackoff: '1h' })
  await until('the failed refund', async () => (await queue.get('a'))?.error)
  await queue.send('a', 'paid')
  await queue.update('a', { delay: 0 })
  await reaches('done')
  assert.deepEqual(effects, ['refund', 'refund'])
})

test('a branch whose fallback has ended lets the other branch continue', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const { effects, callsOf } = shop()
  queue.work(async (_, context) => {
    const { fail, act, sleep } = callsOf(context)
    await Promise.all([fail('mail').catch(() => act('letter')), sleep('pause', '1h').then(() => act('ship'))])
  })
  await add()
  await wake()
  await reaches('done')
  assert.deepEqual(effects, ['letter', 'ship'])
})

test('two branches with a fallback each hold the job, which continues with together', async (t) => {
  const { queue, add, wake, reaches, held } = start(t)
  const { effects, callsOf } = shop()
  let isCorrected = false
  queue.work(async (_, context) => {
    const { fail, act, step, together } = callsOf(context)
    const first = fail('mail')
    const second = () => step('drone', () => first.catch(nextTurn).then(failing('storm')), once)
    const branches = [() => first.catch(() => act('letter')), () => second().catch(() => act('ship'))]
    await (isCorrected ? together(...branches) : Promise.all(branches.map((branch) => branch())))
  })
  await add()
  assert.match((await held()).reason, overlap)
  assert.deepEqual(effects, [])
  isCorrected = true
  await wake()
  await reaches('done')
  assert.deepEqual(effects.sort(), ['letter', 'ship'])
})

test('a branch that awaits something else does not ship during the refund', async (t) => {
  const { queue, add, held } = start(t)
  const { effects, callsOf } = shop()
  queue.work(async (_, context) => {
    const { fail, act, slow, step } = callsOf(context)
    const refunding = deferred()
    const shipping = slow('pack')
      .then(() => refunding.promise)
      .then(() => act('ship'))
    const refund = () =>
      nextTurn()
        .then(refunding.resolve)
        .then(() => shipping.catch(() => effects.push('refund')))
    await Promise.all([fail('check'), shipping]).catch(() => step('refund', refund))
  })
  await add()
  assert.match((await held()).reason, overlap)
  assert.deepEqual(effects, ['pack', 'refund'])
})

test('a catch that has waited does not refund if the other branch has had an unsaved error meanwhile', async (t) => {
  const { queue, add, reaches } = start(t)
  const { effects, callsOf } = shop()
  let packings = 0
  queue.work(async (_, context) => {
    const { fail, act, step } = callsOf(context)
    const check = fail('check')
    const pack = () => check.catch(nextTurn).then(() => assert(packings++ > 0, 'busy'))
    await Promise.all([check, step('pack', pack).then(() => act('ship'))]).catch(() => act('refund'))
  })
  await add()
  assert.deepEqual([(await reaches('done')).attempts, effects], [2, ['ship', 'refund']])
})

const settledFailures: Record<string, (calls: Calls) => Promise<unknown>> = {
  'allSettled has taken': ({ fail, slow }) => Promise.allSettled([fail('text'), slow('mail')]),
  'was caught beside an open wait': ({ fail, act, waitFor }) => {
    void waitFor('cancel', day)
    return fail('card').catch(() => act('invoice'))
  },
}
for (const [what, settle] of Object.entries(settledFailures)) {
  test(`a failure that ${what} does not hold later branches that await something else`, async (t) => {
    const { queue, add, reaches, errors } = start(t)
    const { callsOf } = shop()
    queue.work(async (_, context) => {
      const calls = callsOf(context)
      await settle(calls)
      await calls.act('charge')
      const parcel = (name: string) =>
        calls
          .act(`pack ${name}`)
          .then(nextTurn)
          .then(() => calls.act(`ship ${name}`))
      await Promise.all(['a', 'b', 'c'].map(parcel))
    })
    await add()
    await reaches('done')
    assert.deepEqual(errors, [])
  })
}

// The order in which a handler gets its outcomes: races, steps within steps, and several waits.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../../src/js/client/calls/waiting.ts'
import { nextTurn } from '../../../../../../src/js/client/clock.ts'
import { Order } from '../../../../../../src/js/client/jobs/workflow/order.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()

test('an outcome waits for the save of a lower number, but not for a number that is not asked for', async () => {
  const order = new Order(7)
  const save = deferred<string>()
  const seen: string[] = []
  const all = [
    order.addNew(() => save.promise),
    order.addNew(async (n) => `new ${n}`),
    order.add(5, Promise.resolve('saved 5')),
    order.add(0, Promise.resolve('first without a number')),
    order.add(0, Promise.resolve('second without a number')),
  ].map(async (outcome) => seen.push(await outcome))
  await all[2]
  for (let turn = 0; turn < 3; turn++) await nextTurn()
  assert.deepEqual(seen, ['first without a number', 'second without a number', 'saved 5'])
  save.resolve('slow 8')
  await Promise.all(all)
  assert.deepEqual(seen.slice(3), ['slow 8', 'new 9'])
})

test('the same step wins a race in every run, however many promises lie between it and the race', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const winners: string[] = []
  const won = deferred()
  queue.work(async (_, { step, sleep }) => {
    const slow = step('slow', () => won.promise.then(() => 'slow'))
    let fast = step('fast', () => 'fast')
    for (let hop = 0; hop < 20; hop++) fast = fast.then((value) => value)
    winners.push(await Promise.race([slow, fast]))
    won.resolve()
    await sleep('later', '1h')
  })
  await add()
  await wake()
  await reaches('done')
  assert.deepEqual(winners, ['fast', 'fast'])
})

test('a replay skips the steps within a saved step, and resumes those of a step that has failed', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const runs: string[] = []
  queue.work(async ({ attempt }, { step, sleep }) => {
    const outer = await step('outer', async () => {
      runs.push('outer')
      const inner = await Promise.all(['x', 'y'].map((name) => step(name, () => runs.push(name))))
      assert(attempt > 1)
      return inner
    })
    await sleep('later', '1h')
    return [outer, await step('last', () => runs.push('last'))]
  })
  await add()
  await wake()
  assert.deepEqual((await reaches('done')).result, [[2, 3], 5])
  assert.deepEqual(runs, ['outer', 'x', 'y', 'outer', 'last'])
})

test('a job ends only after the loser of a race is saved, and what follows the loser does not run', async (t) => {
  const { raft, queue, add, reaches } = start(t)
  const returned = deferred()
  let late: Promise<unknown> | undefined
  queue.work(async (_, { step }) => {
    const slow = step('slow', async ({ onFinish }) => {
      await returned.promise
      onFinish({ set: 'slow', value: await step('within', async () => (await queue.get('a'))?.state) })
    })
    late = slow.then(() => step('late', () => 'ran')).catch(({ message }) => message)
    return await Promise.race([slow, step('fast', () => 'fast')]).finally(returned.resolve)
  })
  await add()
  assert.equal((await reaches('done')).result, 'fast')
  assert.equal((await raft.kv.get('slow'))?.value, 'running')
  assert.match(String(await late), /handler has returned/)
})

test('waits that are due together end in the order of their times, not of their calls', async (t) => {
  const { queue, add, reaches, pass } = start(t)
  queue.work((_, { sleep, waitFor }) =>
    Promise.race([
      sleep('long', 900).then(() => 'long'),
      waitFor('paid', { timeout: '1h' }),
      sleep('short', 100).then(() => 'short'),
    ]),
  )
  await add()
  await reaches('delayed')
  await queue.pause()
  await pass(1000)
  assert.deepEqual(await queue.send('a', 'paid', 'paid'), { status: 'accepted' })
  await queue.resume()
  assert.equal((await reaches('done')).result, 'short')
})

test('a wait that has lost a race does not suspend the job while `around` finishes', async (t) => {
  const { queue, add, reaches } = start(t)
  queue.work((_, { step, sleep }) => Promise.race([sleep('timeout', '3d'), step('ask', () => 'answer')]), {
    around: (_, run) => run().finally(() => queue.info()),
  })
  await add()
  const { state } = await until(async () => {
    const job = await queue.get('a')
    return job?.history.length === 1 && job
  })
  assert.deepEqual([state, (await reaches('done')).result], ['done', 'answer'])
})

test('a long name that changes its kind is cut between two characters', async (t) => {
  const { queue, add, reaches } = start(t)
  const name = `x${'😀'.repeat(97)}`
  let runs = 0
  queue.work(async ({ attempt }, { step }) => {
    await step(name, () => ++runs)
    assert(attempt > 1)
  })
  await add({ meta: { [`step:${name}`]: { until: '2020-01-01T00:00:00.000Z' } } })
  await reaches('done')
  assert.equal(runs, 1)
})

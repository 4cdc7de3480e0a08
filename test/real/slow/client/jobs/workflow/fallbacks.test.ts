// A caught error of a step without `attempts` never leads two ways.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type JobContext, JobError } from '../../../../../../src/js/client/client.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()

/** Steps that note each execution, and that fail as often as `failures` says. */
function shopWith(failures: Record<string, number>) {
  const runs: string[] = []
  const work = (name: string) => () => {
    runs.push(name)
    if (runs.filter((one) => one === name).length <= (failures[name] ?? 0)) throw new RangeError(`${name} is busy`)
    return name
  }
  const pay = ({ step }: JobContext) => step('card', work('card')).catch(() => step('invoice', work('invoice')))
  return { runs, work, pay }
}

test('while attempts are left, the fallback does not begin, and the step is tried again', async (t) => {
  const { queue, add, wake, reaches, errors } = start(t)
  const { runs, pay } = shopWith({ card: 1 })
  queue.work((_, context) => pay(context))
  await add({ minBackoff: '1h' })
  const { error, history } = await reaches('delayed')
  assert.match(String(error), /^card is busy\nThe handler has caught this error, but calls "invoice" only .*`attempts`/)
  assert.deepEqual([history.at(-1)?.step, errors.map(String)], ['card', ['RangeError: card is busy']])
  await wake()
  assert.deepEqual([(await reaches('done')).result, runs], ['card', ['card', 'card']])
})

test('the last attempt saves the failure, and the fallback gets all attempts', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const { runs, pay } = shopWith({ card: 2, invoice: 1 })
  queue.work((_, context) => pay(context).then((way) => context.sleep('cooling-off', '1h').then(() => way)))
  await add({ attempts: 2 })
  await wake()
  assert.deepEqual([(await reaches('done')).result, runs], ['invoice', ['card', 'card', 'invoice', 'invoice']])
})

test('a job with one attempt runs the step once, and then its fallback', async (t) => {
  const { queue, add, reaches, errors } = start(t)
  const { runs, pay } = shopWith({ card: 1 })
  queue.work((_, context) => pay(context))
  await add({ attempts: 1 })
  assert.deepEqual([(await reaches('done')).result, runs, errors], ['invoice', ['card', 'invoice'], []])
})

const laterCalls: Record<string, (context: JobContext) => Promise<unknown>> = {
  sleep: ({ sleep }) => sleep('later', 0),
  waitFor: ({ waitFor }) => waitFor('later', { timeout: 0 }),
  waitForAny: ({ waitForAny }) => waitForAny('later', ['paid'], { timeout: 0 }),
  children: ({ children }) => children('later', [{ queue: 'unused' }]),
  together: ({ together, step }) => together(() => step('later', () => {})),
}
for (const [call, later] of Object.entries(laterCalls)) {
  test(`${call} after a caught error fails the attempt, whatever the handler then throws`, async (t) => {
    const { queue, add, reaches } = start(t)
    const { work } = shopWith({ card: 1 })
    queue.work(async (_, context) => {
      await context.step('card', work('card')).catch(async () => {
        await later(context).catch(() => Promise.reject(new JobError('no way to pay', { retryIn: 'never' })))
      })
    })
    await add()
    const { attempts, result, meta } = await reaches('done')
    assert.deepEqual([attempts, result, Object.keys(Object(meta)).join().includes('later')], [2, null, false])
  })
}

test('a handler may catch the error as it is, and then return or snooze', async (t) => {
  const { queue, add, wake, reaches, errors } = start(t)
  const { runs, work } = shopWith({ card: 2 })
  queue.work((_, { step, snooze }) =>
    step('card', work('card')).catch((error) => (runs.length === 1 ? snooze('1h') : error instanceof RangeError)),
  )
  await add({ attempts: 1 })
  await wake()
  assert.deepEqual([(await reaches('done')).result, errors], [true, []])
})

test('a step in a finally does not make one failure final', async (t) => {
  const { queue, add, reaches } = start(t)
  const { runs, work } = shopWith({ ship: 1 })
  queue.work((_, { step }) => step('ship', work('ship')).finally(() => step('unlock', work('unlock'))))
  await add()
  assert.deepEqual([(await reaches('done')).result, runs], ['ship', ['ship', 'ship', 'unlock']])
})

test('the last attempt saves every error that the handler has got', async (t) => {
  const { queue, add, reaches } = start(t)
  const { runs, work } = shopWith({ card: 1, wallet: 1 })
  queue.work(async (_, { step }) => {
    await Promise.allSettled(['card', 'wallet'].map((name) => step(name, work(name))))
    await step('invoice', work('invoice'))
  })
  await add({ attempts: 1 })
  await reaches('done')
  assert.deepEqual(runs, ['card', 'wallet', 'invoice'])
})

test('within a step, the fallback waits for the last try of that step', async (t) => {
  const { queue, add, reaches } = start(t)
  const { runs, pay } = shopWith({ card: 2 })
  queue.work((_, context) =>
    context.step('pay', () => pay(context).catch(() => 'unpaid'), { attempts: 2, minBackoff: 0 }),
  )
  await add()
  assert.deepEqual([(await reaches('done')).result, runs], ['invoice', ['card', 'card', 'invoice']])
})

test("within a step without attempts, the fallback waits for the job's last attempt", async (t) => {
  const { queue, add, reaches } = start(t)
  const { runs, pay } = shopWith({ card: 3 })
  queue.work((_, context) => context.step('pay', () => pay(context)))
  await add({ attempts: 3 })
  assert.deepEqual([(await reaches('done')).result, runs], ['invoice', ['card', 'card', 'card', 'invoice']])
})

test('a job that has waited after its fallback without a saved failure is held before the step runs again', async (t) => {
  const { queue, add, wake, reaches, held } = start(t)
  const { runs, work, pay } = shopWith({})
  let isCorrected = false
  await add()
  const slept = { n: 3, until: '2030-01-01T08:00:00.000Z' }
  await queue.update('a', { meta: { 'step:invoice': { n: 2, result: 'invoice' }, 'step:cooling-off': slept } })
  queue.work(async (_, context) => {
    const { step, sleep, saved } = context
    const way = await (isCorrected && saved('invoice') ? step('invoice', work('invoice')) : pay(context))
    await sleep('cooling-off', '1h')
    return [way, await step('ship', work('ship'))]
  })
  assert.match((await held()).reason, /reached "card" without calling "cooling-off"/)
  isCorrected = true
  await wake()
  assert.deepEqual([(await reaches('done')).result, runs], [['invoice', 'ship'], ['ship']])
})

test('a job that has taken its fallback without a saved failure stays on that path', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  const { runs, work, pay } = shopWith({ card: 1 })
  await add()
  await queue.update('a', { meta: { 'step:invoice': { n: 2, result: 'invoice' } } })
  queue.work(async (_, context) => {
    const way = await pay(context)
    await context.sleep('cooling-off', '1h')
    return [way, await context.step('ship', work('ship'))]
  })
  await wake()
  const { result, attempts } = await reaches('done')
  assert.deepEqual([result, runs, attempts], [['invoice', 'ship'], ['card', 'ship'], 1])
})

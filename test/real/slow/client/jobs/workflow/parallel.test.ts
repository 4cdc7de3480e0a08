// What parallel calls must not cause: a silent change of path, a stalled job, or the end of the process.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import type { JobContext } from '../../../../../../src/js/client/client.ts'
import { ignoreRejections } from '../../../../../../src/js/client/jobs/workflow/stray-rejections.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const day = { timeout: '1d' } as const
const filterGone = () => until('the filter to go', () => process.emit.name !== 'filtered')

test('only the errors that end an attempt are kept from the process, and only for a while', async (t) => {
  await filterGone()
  const seen: unknown[] = []
  const below = t.mock.method(process, 'emit', (_: string, reason: unknown) => seen.push(reason))
  const [own, foreign] = [new Error('own'), new Error('foreign')]
  const stop = ignoreRejections(own)
  for (const error of [own, new AggregateError([own]), foreign, undefined]) void Promise.reject(error)
  stop()
  await until('the filter to go', () => Object.is(process.emit, below))
  assert.deepEqual(seen, [foreign, undefined])
})

test('branches that the handler never awaits run their finally blocks, and leave no unhandled rejection', async (t) => {
  const { queue, add, wake, reaches } = start(t)
  let cleanups = 0
  queue.work(async (_, { sleep }) => {
    void sleep('long', '1d').finally(() => cleanups++)
    const short = sleep('short', '1h')
    void short.then(() => 'derived')
    await short
  })
  await add()
  await wake()
  await reaches('done')
  assert.equal(cleanups, 2)
  await filterGone()
})

for (const when of ['before', 'after']) {
  test(`a wait that begins ${when} a call of progress does not suspend the job during its write`, async (t) => {
    const { queue, add, reaches } = start(t)
    queue.work(async (_, { step, waitFor, progress }) => {
      const ship = () => progress('paid').then(() => step('ship', () => 'shipped'))
      const cancel = () => waitFor('cancel', day)
      return await Promise.race(when === 'before' ? [cancel(), ship()] : [ship(), cancel()])
    })
    await add()
    const { result, progress } = await reaches('done')
    assert.deepEqual([result, progress], ['shipped', 'paid'])
  })
}

test('a deployment that would change the winner of a race holds the job', async (t) => {
  const { queue, add, wake, reaches, held } = start(t)
  let isDeployed = false
  queue.work(async (_, { step, sleep, waitFor }) => {
    const answers = [waitFor('cancel', day), waitFor('paid', day)]
    if (isDeployed) await step('audit', () => {})
    if ((await Promise.race(answers)) === 'paid') await step('ship', () => {}).then(() => sleep('close', '1h'))
  })
  await add()
  for (const name of ['paid', 'cancel']) await queue.send('a', name, name)
  await reaches('delayed')
  isDeployed = true
  await wake()
  assert.match((await held()).reason, /reached "audit" without calling "ship"/)
})

test('a run that snoozes or throws before it reaches a saved step is not held', async (t) => {
  const { queue, add, wake, reaches, reported } = start(t)
  let runs = 0
  queue.work(async (_, { step, sleep, snooze }) => {
    await Promise.all([step('one', () => {}), step('two', () => {})])
    if (++runs === 2) await snooze(0)
    if (runs === 3) throw new Error('the database is away')
    await step('ship', () => {})
    await sleep('close', '1h')
  })
  await add()
  await wake()
  await reaches('done')
  assert.deepEqual([runs, reported('job-held')], [4, []])
})

test('the name of the message that waitForAny returns decides the type of its value', async (t) => {
  const { queue, add, reaches } = start(t)
  queue.work(async (_, { waitForAny }) => {
    const plain = await waitForAny('plain', ['paid', 'cancel'], day)
    const typed = await waitForAny<{ paid: number; cancel: null }>('typed', ['paid', 'cancel'], day)
    return [plain?.name satisfies 'paid' | 'cancel' | undefined, typed?.name === 'paid' && typed.value + 1]
  })
  await add()
  await queue.send('a', 'paid', 990)
  assert.deepEqual((await reaches('done')).result, ['paid', 991])
})

const mistakes: readonly (readonly [string, ...unknown[]])[] = [
  ['without messages', 'paid', day],
  ['with 101 messages', Array(101).fill('paid'), day],
  ['with the message 7', ['paid', 7], day],
  ['without a timeout', ['paid']],
]
for (const [reason, ...args] of mistakes) {
  test(`waitForAny ${reason} holds the job`, async (t) => {
    const { queue, add, held } = start(t)
    queue.work((_, { waitForAny }: JobContext) => Reflect.apply(waitForAny, null, ['answer', ...args]))
    await add()
    assert.match((await held()).reason, new RegExp(`"answer" ${reason}`))
  })
}

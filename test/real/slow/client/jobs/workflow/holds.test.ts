// The corners of a hold that only this client has. The rules for all clients are among the shared scenarios.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../../src/js/client/calls/waiting.ts'
import type { JobHandler, WorkOptions } from '../../../../../../src/js/client/client.ts'
import { nextTurn } from '../../../../../../src/js/client/clock.ts'
import { Patience, placeOf } from '../../../../../../src/js/client/jobs/workflow/patience.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const sceneOf = shareNode()
type Scene = ReturnType<typeof sceneOf>

/** Runs the job `a` until it waits. Then it ends that wait, and leaves the job without a worker. */
async function runOnce({ queue, reaches, wake }: Scene, handler: JobHandler, options?: WorkOptions): Promise<void> {
  const worker = queue.work(handler, options)
  await reaches('delayed')
  await worker.stop()
  await wake()
}

const shipAndSleep: JobHandler = async (_, { step, sleep }) => {
  await step('ship', () => {})
  await sleep('delivery', '1h')
}

test('a handler that throws before its saved steps spends attempts, but is held in the last one', async (t) => {
  const scene = sceneOf(t)
  await scene.add({ attempts: 2 })
  await runOnce(scene, shipAndSleep)
  const attempts: number[] = []
  await runOnce(scene, ({ attempt }) => {
    attempts.push(attempt)
    throw new Error('a typo')
  })
  assert.deepEqual(attempts, [1, 2])
  assert.match(scene.reported('job-held').join(), /has failed without calling "ship".*a typo/)
  assert.match(scene.reported('job-held').join(), /raise the worker.s `version`.*`saved`/)
  scene.queue.work(shipAndSleep)
  await scene.reaches('done')
})

test('a snooze before the saved steps is not a hold', async (t) => {
  const scene = sceneOf(t)
  await scene.add()
  await runOnce(scene, shipAndSleep)
  await runOnce(scene, (_, { snooze }) => snooze('1h'))
  assert.deepEqual(scene.errors, [])
})

test('a step that takes the name of a wait does not run', async (t) => {
  const scene = sceneOf(t)
  await scene.add()
  await runOnce(scene, (_, { waitFor }) => waitFor('paid', { timeout: '1h' }))
  await runOnce(scene, (_, { step }) => step('paid', () => assert.fail()))
  assert.equal(scene.reported('job-held').length, 1)
})

test('a step beside another list of children does not run', async (t) => {
  const scene = sceneOf(t)
  const work = t.mock.fn()
  await scene.add()
  await runOnce(scene, (_, { children, sleep }) =>
    Promise.all([sleep('pause', '1h'), children('parts', [{ queue: 'unserved', data: 1 }])]),
  )
  await runOnce(scene, (_, { children, sleep, step }) =>
    Promise.all([
      sleep('pause', '1h'),
      step('new', work),
      children('parts', [{ queue: 'unserved', data: 2 }]),
      step('newer', work),
    ]),
  )
  assert.match(scene.reported('job-held').join(), /has added other children/)
  assert.equal(work.mock.callCount(), 0)
})

test('a hold saves a running step with its inner steps, but not a work that has caught its wrong call', async (t) => {
  const scene = sceneOf(t)
  const mistaken = deferred()
  await scene.add()
  await runOnce(scene, (_, { step, sleep }) =>
    Promise.all([
      step('charge', () => mistaken.promise.then(() => step('receipt', () => {}))),
      step('outer', () => step('inner', () => sleep('pause', 1).catch(() => mistaken.resolve())).catch(() => {})),
    ]),
  )
  const { meta } = (await scene.queue.get('a')) ?? assert.fail()
  const steps = Object.keys(meta ?? {}).filter((entry) => entry.startsWith('step'))
  assert.deepEqual(steps.sort(), ['step:charge', 'step:receipt'])
  assert.equal(scene.reported('job-held').length, 1)
})

for (const around of [undefined, (_: unknown, run: () => Promise<unknown>) => run().then(nextTurn)]) {
  test(`a branch replays after its handler has returned, and begins nothing${around ? ', with `around`' : ''}`, async (t) => {
    const scene = sceneOf(t)
    const work = t.mock.fn()
    const branch: JobHandler = async (job, context) => {
      await context.step('pack', () => {})
      await shipAndSleep(job, context)
      await context.step('new', work)
    }
    await scene.add()
    await runOnce(scene, branch)
    scene.queue.work((job, context) => Promise.race([branch(job, context), 1]), {
      ...(around && { around }),
    })
    await scene.reaches('done')
    assert.deepEqual([scene.errors, work.mock.callCount()], [[], 0])
  })
}

test('of two workers in one process, the newer one gets a job of its version', async (t) => {
  const scene = sceneOf(t)
  await scene.add()
  scene.queue.work(shipAndSleep, { version: 2, slots: 1 })
  await scene.reaches('delayed')
  await scene.queue.work(() => assert.fail(), { version: 1, slots: 9 }).ready
  await scene.wake()
  await scene.reaches('done')
})

test('only the first of many jobs that stop at one place keeps its slot for a second', async (t) => {
  const { queue, reported } = sceneOf(t)
  const ids = ['order-1', 'order-2', 'order-3']
  const first = queue.work((job, { sleep }) => sleep(`pause-${job.id}`, '1h'))
  for (const id of ids) await queue.add(null, { id })
  await until('all jobs to sleep', async () => (await queue.count({ state: 'delayed' })) === ids.length)
  await first.stop()
  for (const id of ids) await queue.update(id, { delay: 0 })
  const waited = t.mock.method(Patience.prototype, 'waitedInVain')
  queue.work((job, { step }) => step(`new-${job.id}`, () => {}), { slots: 1 })
  await until('all jobs to be held', () => reported('job-held').length === ids.length)
  assert.deepEqual(
    waited.mock.calls.map((call) => call.arguments[1]),
    [1000, 5, 5],
  )
})

test('after three vain waits, a run waits for a whole second only where the missing call has come', () => {
  const patience = new Patience()
  patience.callHasCome(placeOf('mail', 'ship'))
  const waits = ['a', 'a', 'b', 'c', 'd', 'mail', 'mail'].map((reached) => {
    const place = placeOf(reached, 'ship')
    const waitedMs = patience.msAt(place)
    patience.waitedInVain(place, waitedMs)
    return waitedMs
  })
  assert.deepEqual(waits, [1000, 5, 1000, 1000, 5, 1000, 5])
})

test('a job with a short maxRun is held before it times out', async (t) => {
  const scene = sceneOf(t)
  await scene.add({ maxRun: '1s' })
  await runOnce(scene, shipAndSleep)
  const waited = t.mock.method(Patience.prototype, 'waitedInVain')
  await runOnce(scene, () => {})
  assert.equal(waited.mock.calls[0]?.arguments[1], 250)
})

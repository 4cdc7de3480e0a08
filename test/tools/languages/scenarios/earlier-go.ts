// Jobs whose first run the Go package of release 0.8 has made. There, Together returned a failure while other branches
// still waited.

import assert from 'node:assert/strict'
import { prepareCase } from '../../recorded/cases.ts'
import type { Scope } from '../protocol.ts'
import { type Scenarios, Scene } from '../scene.ts'
import { hour, runStep, savedStep, suspend, suspended } from './steps.ts'
import { calling, failing, inBranches, inTurn } from './together.ts'

/** Continues one job. `next` gives its next run. */
type Trial = (s: Scene, next: () => Promise<Scope>) => Promise<void>

/** A recorded wait must still be open when the test runs. */
const parcel = calling('waitFor', { name: 'parcel', timeout: 3650 * 24 * hour })

/** The first run has failed in this branch, saved the step `refund`, and snoozed. */
function refunded(branch: (scope: Scope) => Promise<unknown>): Trial {
  return async (s, next) => {
    for (let count = 0; count < 2; count++) {
      const run = await next()
      await assert.rejects(inBranches(s, run, [parcel, branch]), /no invoice/)
      await savedStep(run, 'refund')
      await suspend(run, 'snooze', { duration: hour })
    }
  }
}

async function nestedStep(scope: Scope, name: string): Promise<void> {
  const outer = scope.begin('step', { name })
  const work = await outer.next().catch(() => undefined)
  if (work !== undefined) await runStep(work, `in-${name}`, 1)
  work?.end('return')
  await outer.value()
}

/** Each has two queues, such as `saved-none`, whose job began without a version, and `saved-1`. */
const trials: Readonly<Record<string, Trial>> = {
  saved: refunded(failing('invoice')),
  unsaved: refunded(failing('invoice', {})),
  own: refunded(async (one) => one.end('fail', { message: 'no invoice' })),
  /** Only a sleep has followed the failure. */
  async wait(s, next) {
    await assert.rejects(inBranches(s, await next(), [parcel, failing('invoice')]), /no invoice/)
  },
  /** The first run has saved nested steps, and has not passed Together. So the job waits for its branches. */
  async nested(s, next) {
    for (let count = 0; count < 2; count++) {
      const run = await next()
      await savedStep(run, 'outer')
      const sibling = (branch: Scope) => nestedStep(branch, 'beside').then(() => parcel(branch))
      const nap = calling('sleep', { name: `nap-${count}`, duration: hour })
      const naps = async (branch: Scope) => {
        if (count > 0) await branch.call('sleep', { name: 'nap-0', duration: hour })
        await nap(branch)
      }
      await assert.rejects(inBranches(s, run, [...inTurn(failing('invoice'), sibling), naps]), suspended)
      run.end('rethrow')
    }
  },
  /** The first run has added this list of children. */
  async children(s, next) {
    const queue = `${s.name}-children`
    ;(await s.work({ queue }).next()).end('return', { value: 7 })
    const list = { name: 'old', jobs: [{ queue, data: { b: 1, a: 2 } }] }
    assert.deepEqual(await (await next()).call('children', list), [7])
  },
}

export const earlierGo: Scenarios = {
  async 'go: a job of release 0.8 keeps its path through Together, and its children'(s) {
    const cluster = await prepareCase(s.t, '0.8-go-workflows')
    s.url = cluster.start('n1').apiUrl
    await cluster.serve()
    const driver = await s.start()
    const all = Object.entries(trials).flatMap(([name, trial]) =>
      [undefined, 1].map(async (version) => {
        const own = new Scene(s.t, `${name}-${version ?? 'none'}`, s.url, driver, () => assert.fail())
        let hasWorker = false
        async function next(): Promise<Scope> {
          if (hasWorker) await own.queue('stop')
          hasWorker = true
          // This ends the snooze or the earliest wait.
          if ((await own.job('a')).state === 'delayed') await own.queue('update', { id: 'a', delay: 0 })
          return await own.work().next()
        }
        await trial(own, next).catch((cause) => {
          throw new Error(`In the queue ${own.name}: ${cause.message}`, { cause })
        })
      }),
    )
    await Promise.all(all)
  },
}

// Jobs that pass between the Go package of release 0.8 and this one. The driver of that release comes from the history.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { project } from '../../../../scripts/build/compile.ts'
import { commitOfRelease } from '../../../../scripts/harness/previous-release.ts'
import { temporaryDirectory } from '../../apps/temporary-directory.ts'
import { Driver, type Fields, type Scope } from '../protocol.ts'
import { type Scenarios, Scene } from '../scene.ts'
import { hour, runStep, savedStep, suspend, suspended } from './steps.ts'
import { calling, failing, inBranches, inTurn } from './together.ts'

const run = promisify(execFile)

async function startEarlier(s: Scene, commit: string): Promise<Driver> {
  const [directory, drivers] = [await temporaryDirectory(s.t), 'test/tools/languages/drivers/go']
  const [archive, program] = [join(directory, 'source.tar'), join(directory, 'driver')]
  await run('git', ['archive', '--output', archive, commit, 'src/go', drivers], { cwd: project })
  await run('tar', ['-xf', archive], { cwd: directory })
  await run('go', ['build', '-buildvcs=false', '-o', program, '.'], { cwd: join(directory, drivers) })
  const driver = new Driver([program], {})
  s.t.after(() => driver.signal('SIGKILL'))
  await driver.call('connect', { url: s.url })
  return driver
}

/** One job, whose runs take place in the given drivers. */
type Trial = (s: Scene, next: (driver: 'earlier' | 'present') => Promise<Scope>) => Promise<void>

const parcel = calling('waitFor', { name: 'parcel', timeout: 2 * hour })
const survey = { name: 'survey', duration: hour }

const again = (run: Scope) => suspend(run, 'snooze', { duration: hour })

function passing(first: (branch: Scope) => Promise<unknown>, later: (run: Scope) => Promise<unknown>): Trial {
  return async (s, next) => {
    for (const driver of ['earlier', 'present', 'present'] as const) {
      const run = await next(driver)
      await assert.rejects(inBranches(s, run, [parcel, first]), /no invoice/)
      await later(run)
    }
  }
}

async function refund(run: Scope): Promise<void> {
  const step = run.begin('step', { name: 'refund' })
  ;(await step.next().catch(() => undefined))?.end('return')
  await step.value()
  await again(run)
}

async function nestedStep(scope: Scope, name: string): Promise<void> {
  const outer = scope.begin('step', { name })
  const work = await outer.next().catch(() => undefined)
  if (work !== undefined) await runStep(work, `in-${name}`, 1)
  work?.end('return')
  await outer.value()
}

const trials: Readonly<Record<string, Trial>> = {
  'a saved failure was refunded': passing(failing('invoice'), refund),
  'an error that is not saved was refunded': passing(failing('invoice', {}), refund),
  "the branch's own error was refunded": passing(async (one) => one.end('fail', { message: 'no invoice' }), refund),
  async 'only a wait has followed the failure'(s, next) {
    const first = await next('earlier')
    await assert.rejects(inBranches(s, first, [parcel, failing('invoice')]), /no invoice/)
    await suspend(first, 'sleep', survey)
    await assert.rejects(inBranches(s, await next('present'), [parcel, failing('invoice')]), /no invoice/)
  },
  async 'a job that has not passed Together waits for its branches, despite nested steps'(s, next) {
    const first = await next('earlier')
    await nestedStep(first, 'outer')
    await again(first)
    for (let count = 0; count < 2; count++) {
      const run = await next('present')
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
  async 'both releases accept the list of children of the other'(s, next) {
    const queue = `${s.name}-children`
    const children = s.work({ queue })
    const lists = ['old', 'new'].map((name) => ({ name, jobs: [{ queue, data: { b: 1, a: 2 } }] }))
    for (const [at, driver] of (['earlier', 'present', 'earlier'] as const).entries()) {
      const run = await next(driver)
      for (const list of lists.slice(0, at)) assert.deepEqual(await run.call('children', list), [7])
      if (at === lists.length) return
      await suspend(run, 'children', lists[at] as Fields)
      await s.jobWhen('a', 'blocked')
      await s.queue('configure', { settings: { paused: true } })
      ;(await children.next()).end('return', { value: 7 })
    }
  },
}

export const earlierGo: Scenarios = {
  async 'go: a job of release 0.8 keeps its path through Together, and its children'(s) {
    const commit = commitOfRelease('0.8.0')
    if (commit === '') return s.t.skip('needs release 0.8 in the history')
    const drivers = { earlier: await startEarlier(s, commit), present: await s.start() }
    const all = Object.entries(trials).flatMap(([title, trial], at) =>
      [undefined, 1].map(async (version) => {
        const own = new Scene(s.t, `${s.name}-${at}-${version}`, s.url, drivers.present, () => assert.fail())
        let last: Driver | undefined
        async function next(name: keyof typeof drivers): Promise<Scope> {
          if (last === undefined) await own.add('a')
          else await resume(own, last)
          last = drivers[name]
          return await last.begin('work', { queue: own.name, version }).next()
        }
        await trial(own, next).catch((cause) => {
          throw new Error(`With version ${version}, ${title}: ${cause.message}`, { cause })
        })
      }),
    )
    await Promise.all(all)
  },
}

/** Ends the snooze or the earliest wait. */
async function resume(s: Scene, last: Driver): Promise<void> {
  await last.call('stop', { queue: s.name })
  await s.queue('configure', { settings: { paused: false } })
  if ((await s.job('a')).state === 'delayed') await s.queue('update', { id: 'a', delay: 0 })
}

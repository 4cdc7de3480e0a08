// A workflow that a library of release 0.12 has begun without a version finishes on its path, or is held until its
// remedy is deployed. No worker here is given a version, except as that remedy.

import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { commitOfRelease } from '../../../../scripts/harness/previous-release.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { prepareEarlierDriver } from '../../../tools/languages/earlier-driver.ts'
import { go, pythonAsyncio, pythons, typescript } from '../../../tools/languages/languages.ts'
import { Driver, type Fields, type Scope } from '../../../tools/languages/protocol.ts'
import { assertHeld, failStep, hour, runStep, savedStep, suspend } from '../../../tools/languages/scenarios/steps.ts'
import { inBranches } from '../../../tools/languages/scenarios/together.ts'
import { assertHas, runScenarios, Scene } from '../../../tools/languages/scene.ts'
import { whyNoOldRelease } from '../../../tools/upgrades/releases.ts'
import { orInSoak } from '../../../tools/variants.ts'

interface Site {
  /** Replaces the worker by one of the old or the new library, and returns the next run of the job `a`. */
  deploy(library: 'old' | 'new', options?: Fields): Promise<Scope>
  /** Stops the worker after the end of its run. */
  stop(): Promise<void>
}

const nap = (name: string) => ({ name, duration: hour })

const upgrades: Readonly<Record<string, (s: Scene, site: Site) => Promise<void>>> = {
  async 'a job passes between old and new workers at each wait, and repeats no work'(s, { deploy }) {
    const libraries = ['old', 'new', 'old', 'new', 'old', 'new'] as const
    for (const [round, library] of libraries.entries()) {
      const run = await deploy(library)
      for (let at = 0; at <= round; at++) {
        const step = (scope: Scope, name: string) => (at < round ? savedStep(scope, name) : runStep(scope, name, 1))
        const branch = (name: string) => (scope: Scope) => step(scope, name).then(() => scope.end('return'))
        await step(run, `charge-${at}`)
        await inBranches(s, run, [branch(`pack-${at}`), branch(`label-${at}`)])
        if (at < round) await run.call('sleep', nap(`nap-${at}`))
      }
      if (round === libraries.length - 1) run.end('return')
      else await suspend(run, 'sleep', nap(`nap-${round}`))
    }
    await s.jobWhen('a', 'done')
  },

  async 'a step that an old worker has passed by is not missed'(s, { deploy }) {
    const first = await deploy('old')
    await runStep(first, 'gift-wrap', 1)
    await suspend(first, 'sleep', nap('first'))
    const second = await deploy('old')
    await second.call('sleep', nap('first'))
    await suspend(second, 'sleep', nap('second'))
    assert.ok('pass!gift-wrap' in Object((await s.jobWhen('a', 'delayed')).meta))
    const last = await deploy('new')
    for (const name of ['first', 'second']) await last.call('sleep', nap(name))
    await runStep(last, 'ship', 1)
    last.end('return')
    await s.jobWhen('a', 'done')
  },

  async 'a step that was renamed during the wait holds the job, until a higher version keeps the old name'(
    s,
    { deploy },
  ) {
    const first = await deploy('old')
    await runStep(first, 'charge', 990)
    await suspend(first, 'sleep', nap('packing'))
    await suspend(await deploy('new'), 'step', { name: 'pay' })
    assert.match(await assertHeld(s, { step: 'pay' }), /without calling "charge"/)
    const last = await deploy('new', { version: 2 })
    assertHas(last.given, { version: 1 })
    assert.equal(await savedStep(last, 'charge'), 990)
    await last.call('sleep', nap('packing'))
    last.end('return')
    await s.jobWhen('a', 'done')
  },

  async 'a job that has refunded after failed children keeps that path, even after a retry'(s, { deploy, stop }) {
    const queue = `${s.name}-children`
    const parts = { name: 'parts', jobs: [{ queue, data: 1 }] }
    await suspend(await deploy('old'), 'children', parts)
    const children = s.work({ queue })
    const child = await children.next()
    await stop()
    child.end('fail', { message: 'sold out', retryIn: 'never' })
    await s.jobWhen('a', 'waiting')
    const second = await deploy('old')
    await assert.rejects(second.call('children', parts), /sold out/)
    await runStep(second, 'refund', 1)
    await suspend(second, 'sleep', nap('settle'))
    const third = await deploy('new')
    await assert.rejects(third.call('children', parts), /sold out/)
    await savedStep(third, 'refund')
    await third.call('sleep', nap('settle'))
    third.end('rethrow')
    assert.match(String((await s.jobWhen('a', 'failed')).error), /later steps rely on its failure/)
    await stop()
    await s.queue('retry', { id: 'a' })
    await assert.rejects((await deploy('new')).call('children', parts), /sold out/)
    assert.equal(children.scopes.length, 1)
  },

  async 'a job that has slept after its fallback is held before the failed step runs again, and `saved` shows its path'(
    s,
    { deploy },
  ) {
    const first = await deploy('old')
    await runStep(first, 'reserve', 1)
    await suspend(first, 'sleep', nap('packing'))
    const replay = async (run: Scope) => {
      await savedStep(run, 'reserve')
      await run.call('sleep', nap('packing'))
      return run
    }
    const second = await replay(await deploy('old'))
    await failStep(second, 'card')
    await runStep(second, 'invoice', 1)
    await suspend(second, 'sleep', nap('cooling-off'))
    await suspend(await replay(await deploy('new')), 'step', { name: 'card' })
    assert.match(await assertHeld(s, { step: 'card' }), /reached "card" without calling "cooling-off"/)
    const last = await replay(await deploy('new'))
    assert.equal(await last.call('saved', { name: 'invoice' }), true)
    await savedStep(last, 'invoice')
    await last.call('sleep', nap('cooling-off'))
    await runStep(last, 'ship', 1)
    last.end('return')
    await s.jobWhen('a', 'done')
  },

  async 'a job that has refunded after a wrong call is held, and `saved` shows its path'(s, { deploy }) {
    const wrong = { name: 'answer', messages: [], timeout: hour }
    const first = await deploy('old')
    await assert.rejects(first.call('waitForAny', wrong), /message/)
    await runStep(first, 'refund', 1)
    await suspend(first, 'sleep', nap('settle'))
    await suspend(await deploy('new'), 'waitForAny', wrong)
    assert.match(await assertHeld(s, { step: 'answer' }), /wrong call/)
    const last = await deploy('new')
    assert.equal(await last.call('saved', { name: 'refund' }), true)
    await savedStep(last, 'refund')
    await last.call('sleep', nap('settle'))
    last.end('return')
    await s.jobWhen('a', 'done')
  },
}

function siteOf(s: Scene, old: Scene): Site {
  let current: Scene | undefined
  async function stop(): Promise<void> {
    await until('the run to end', async () => (await s.job('a')).state !== 'running')
    await current?.queue('stop')
    current = undefined
    await s.hasSlots(0)
  }
  return {
    stop,
    async deploy(library, options) {
      await stop()
      if ((await s.job('a')).state === 'delayed') await s.queue('update', { id: 'a', delay: 0 })
      current = library === 'old' ? old : s
      return await current.work(options).next()
    },
  }
}

for (const language of [typescript, ...orInSoak([pythonAsyncio], pythons), go]) {
  let oldCommand: readonly [string, ...string[]]
  async function prepare(directory: string) {
    await mkdir(join(directory, 'old'))
    oldCommand = await prepareEarlierDriver(language, commitOfRelease('0.12.0'), join(directory, 'old'))
    return await language.prepare(directory)
  }
  const scenarios = Object.entries(upgrades).map(([title, upgrade]) => [
    title,
    async (s: Scene) => {
      const old = new Scene(s.t, s.name, s.url, s.driver, () => new Driver(oldCommand, { ...language.env }))
      await old.start()
      await s.add('a')
      await upgrade(s, siteOf(s, old))
    },
  ])
  const whyNot = () => whyNoOldRelease || language.whyNot()
  runScenarios({ ...language, whyNot, prepare }, Object.fromEntries(scenarios))
}

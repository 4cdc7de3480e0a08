// Users upgrade their nodes first, so each client of the previous release must work with this node. The clients and
// their drivers come from the history.

import assert from 'node:assert/strict'
import { commitOfRelease, previousRelease, whyNoPreviousRelease } from '../../../../scripts/harness/previous-release.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { prepareEarlierDriver } from '../../../tools/languages/earlier-driver.ts'
import { go, pythonAsyncio, pythons, typescript } from '../../../tools/languages/languages.ts'
import { hour, runStep, savedStep, suspend } from '../../../tools/languages/scenarios/steps.ts'
import { assertHas, runScenarios, type Scenarios } from '../../../tools/languages/scene.ts'
import { orInSoak } from '../../../tools/variants.ts'

const scenarios: Scenarios = {
  async 'the previous release writes keys, and gets the reason of a refusal'(s) {
    const key = s.name
    const { modifiedIndex } = await s.call('setKey', { key, value: 1 })
    await assert.rejects(s.call('setKey', { key, value: 2, ifNoneMatch: true }), { code: 'condition-failed' })
    const changes = [{ set: key, value: 3 }]
    assertHas(await s.call('transaction', { conditions: [{ key, modifiedIndex }], changes }), { succeeded: true })
    assertHas(await s.call('getKey', { key }), { value: 3 })
  },

  async 'the previous release proposes a repeated command once'(s) {
    const args = { command: 1, key: s.name, wait: 'committed' }
    const { index } = await s.call('propose', args)
    assertHas(await s.call('propose', args), { index })
  },

  async 'the previous release runs a workflow with a step, a message and a child'(s) {
    const queue = `${s.name}-children`
    const paid = { name: 'paid', timeout: hour }
    const parts = { name: 'parts', jobs: [{ queue, data: 1 }] }
    const { worker, attempt } = await s.running({}, { version: 1 })
    await runStep(attempt, 'charge', 990)
    await suspend(attempt, 'waitFor', paid)
    await s.queue('send', { id: 'a', name: 'paid', value: 'card' })
    async function resumed() {
      const run = await worker.next()
      assert.equal(await savedStep(run, 'charge'), 990)
      assertHas(await run.call('waitFor', paid), { received: true, value: 'card' })
      return run
    }
    await suspend(await resumed(), 'children', parts)
    ;(await s.work({ queue }).next()).end('return', { value: 7 })
    const last = await resumed()
    last.end('return', { value: await last.call('children', parts) })
    assert.deepEqual(await s.queue('result', { id: 'a' }), [7])
  },

  async 'the previous release holds a lock until it is revoked'(s) {
    const work = await s.driver.begin('lock', { name: s.name }).next()
    assertHas(await s.heldLock(), { name: s.name })
    await s.call('revokeLock', { name: s.name })
    assert.equal(await work.call('aborted'), 'lock-lost')
    work.end('return')
  },

  async 'the previous release holds a lock over a unix socket'(s) {
    const url = `unix:${await temporaryDirectory(s.t)}/api.sock`
    await s.startCluster({ size: 1, env: () => ({ API_LISTEN: url }) })
    await s.start({ url })
    const lock = s.lock()
    ;(await lock.next()).end('return', { value: 'done' })
    assert.equal(await lock.value(), 'done')
  },

  async 'the previous release gets the job of its schedule'(s) {
    await s.call('schedule', { name: s.name, every: 1000, job: { queue: s.name, data: 'beat' } })
    const attempt = await s.work().next()
    assertHas(attempt.given, { data: 'beat' })
    attempt.end('return')
    await s.call('unschedule', { name: s.name })
  },
}

for (const language of [typescript, ...orInSoak([pythonAsyncio], pythons), go]) {
  const whyNot = () => whyNoPreviousRelease() || language.whyNot()
  const prepare = (directory: string) => prepareEarlierDriver(language, commitOfRelease(previousRelease), directory)
  runScenarios({ ...language, whyNot, prepare }, scenarios)
}

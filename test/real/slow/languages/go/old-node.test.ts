// A node of release 0.12 refuses `resetAttempts` and `workDone`, so the worker sends its outcome again without them.
// It also refuses a batch whose lines have their own keys, so those proposals travel alone.

import assert from 'node:assert/strict'
import { until } from '../../../../../scripts/harness/until.ts'
import { go } from '../../../../tools/languages/languages.ts'
import { NodeProxy } from '../../../../tools/languages/proxy.ts'
import { declineAndFallBack } from '../../../../tools/languages/scenarios/fallbacks.ts'
import { runStep, savedStep } from '../../../../tools/languages/scenarios/steps.ts'
import { assertHas, runScenarios } from '../../../../tools/languages/scene.ts'
import { programOf, whyNoOldRelease } from '../../../../tools/upgrades/releases.ts'

runScenarios(
  { ...go, whyNot: () => whyNoOldRelease || go.whyNot() },
  {
    async 'on a node of release 0.12, a fallback runs, and a result that cannot be stored fails its job'(s) {
      await (await s.startCluster({ size: 1, program: await programOf('old') })).serve()
      await s.start()
      const { worker, attempt } = await s.running({ attempts: 2, minBackoff: 1 })
      await declineAndFallBack(attempt)
      await declineAndFallBack(await worker.next())
      const last = await worker.next()
      await assert.rejects(savedStep(last, 'card'), /no card/)
      await runStep(last, 'invoice', 'sent')
      last.end('return')
      assertHas(await s.jobWhen('a', 'done'), { attempts: 2 })

      await s.add('b')
      ;(await worker.next()).end('return', { invalid: true })
      const failed = await s.jobWhen('b', 'failed')
      assertHas(failed, { attempts: 1 })
      assert.match(String(failed.error), /has succeeded/)
    },

    async 'on a node of release 0.12, concurrent proposals with keys each take effect once'(s) {
      await (await s.startCluster({ size: 1, program: await programOf('old') })).serve()
      const proxy = await NodeProxy.withDriver(s)
      const proposals = Array.from({ length: 30 }, (_, command) => ({ command, key: `k${command}`, wait: 'committed' }))
      const indexes = new Set<unknown>()
      await until('a shared request', async () => {
        for (const { index } of await Promise.all(proposals.map((one) => s.call('propose', one)))) indexes.add(index)
        return proxy.sent.includes('lines=keyed')
      })
      assert.equal(indexes.size, proposals.length)
    },
  },
)

// The bound of the exemption `outdated attempt`: a job is cancelled while its worker's node cannot tell the worker.
// Random histories rarely have a step that is ready to begin at that moment.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { JobContext } from '../../../../src/js/client/client.ts'
import type { Member } from '../../member.ts'
import type { Site } from '../../site.ts'
import { inMacrotask } from '../../world/drain.ts'
import type { Script } from '../history.ts'
import { useWholeStack } from './stack.ts'

const stack = useWholeStack()

const faults: Readonly<Record<string, (site: Site, member: Member) => void>> = {
  freezes: ({ world }, { owner }) => owner && world.pause(owner),
  'is cut off': ({ network, members }, { id }) => {
    for (const other of members) if (other.id !== id) network.block(other.id, id, true)
  },
}

for (const [what, strike] of Object.entries(faults)) {
  test(`a job begins no step 10 seconds after it was cancelled, although its node ${what}`, async () => {
    const stepsMs: number[] = []
    let cancelledMs = Number.NaN
    const script: Script = ({ world, site, sidecars }, programs) => {
      const until = (event: string, isTrue: () => boolean) =>
        site.await('the script continues', 60_000, () => (isTrue() ? null : `it is not true that ${event}`))
      until('all programs run under a leader', () => site.leader !== undefined && programs.all.length === 4)
      const worker = programs.all.find(({ member }) => member && member !== site.leader)
      const operator = programs.all.find(({ member }) => member === site.leader)
      if (!worker?.member || !operator) return
      const url = sidecars.apiUrlOf(worker.member)
      // The handler ignores its signal and all errors, so only the client can stop its steps.
      const handler = async (_: unknown, { step }: JobContext) => {
        for (let count = 0; count < 100; count++) {
          step(`step ${count}`, () => stepsMs.push(world.trueMs)).catch(() => {})
          await worker.sleep(300)
        }
      }
      world.soon(worker.owner, () =>
        stack
          .createClient({ url, onError() {} })
          .queue('orders')
          .work(handler, { stopOnSignals: false }),
      )
      world.soon(operator.owner, () => operator.run('adds', () => operator.raft.queue('orders').add(null, { id: 'a' })))
      until('the job runs', () => stepsMs.length > 1)
      strike(site, worker.member)
      world.soon(operator.owner, async () => {
        await operator.raft.queue('orders').remove('a')
        cancelledMs = world.trueMs
      })
      world.run(world.nowMs + 16_000, () => false)
      site.heal()
      world.run(world.nowMs + 20_000, () => false)
    }
    const { world } = await inMacrotask(() => stack.playWholeStack(stack.calmPlan, script))
    assert.equal(world.violation, null)
    assert.ok(Number(stepsMs.at(-1)) > cancelledMs, 'the fault has not kept the news from the worker')
    const lateMs = Number(stepsMs.at(-1)) - cancelledMs
    assert.ok(lateMs <= stack.stepsStopWithinMs, `the last step began after ${lateMs} ms`)
  })
}

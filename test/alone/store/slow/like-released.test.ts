// During an upgrade, nodes of two releases apply the same entries, and a node replays the logs of all earlier cluster
// versions. So this store must do exactly what the store of the previous release does.
//
// `LOGS=5000 npm test -- like-released` runs longer. `SEED=123 LOGS=1` replays the log that a failure names.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNoPreviousRelease } from '../../../../scripts/harness/previous-release.ts'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { floorVersion, since } from '../../../../src/common/cluster-version.ts'
import type { Entry } from '../../../../src/server/raft/entry.ts'
import type { TableCommand } from '../../../../src/server/store/commands/table-command.ts'
import type { JobChange, Publication } from '../../../../src/server/store/jobs/queues.ts'
import type { StoreView } from '../../../../src/server/store/store.ts'
import { Random } from '../../../tools/random.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { randomCommand, randomJobCommand } from '../../../tools/store/random-commands.ts'
import { textOf } from '../../../tools/store/store-kit.ts'
import { Reached } from '../reached.ts'
import { loadReleasedKit, type ReleasedKit } from '../released-store.ts'

const firstSeed = Number(process.env.SEED ?? testSeed)
const leastLogs = Number(process.env.LOGS ?? 12)
/** A run continues until it has reached everything. Only a generator that has a gap needs this many logs. */
const mostLogs = 400
const entriesPerLog = 400
const entriesPerSnapshot = 40

/** The version of a log, and the version after an upgrade in its middle. */
const versions = [
  [since.jobDetails - 1, since.jobDetails - 1],
  [since.jobDetails - 1, floorVersion],
  [since.jobDetails, since.jobDetails],
  [since.jobDetails, floorVersion],
  ...Array.from({ length: 4 }, () => [floorVersion, floorVersion] as const),
] as const

test('random entries give the same results and snapshots as on the store of the previous release', {
  skip: whyNoPreviousRelease(),
}, async (t) => {
  t.diagnostic(`SEED=${firstSeed}`)
  const released = await loadReleasedKit()
  const reached = new Reached()
  let logs = 0
  for (; logs < leastLogs || (logs < mostLogs && reached.missing.size > 0); logs++)
    await compareLog(firstSeed + logs, released, reached)
  t.diagnostic(`${logs} logs of ${entriesPerLog} entries`)
  assert.equal(reached.missing.size, 0, `SEED=${firstSeed} has not reached: ${[...reached.missing].join(', ')}`)
})

async function compareLog(seed: number, released: ReleasedKit, reached: Reached): Promise<void> {
  const random = new Random(seed)
  const [version, laterVersion] = random.pick(versions)
  const nextCommand = someCommands(random)
  const kit = new DrivenStore('s0')
  const [ours, theirs] = [kit.store, released.newStore()]
  kit.run({ op: 'version', version })
  kit.work('s0', 2)
  const timing = { kind: 'every', everyMs: 1000 } as const
  kit.run({ op: 'schedule', name: 'q', timing, missed: 'skip', job: { queue: 'q' }, json: '1' })
  for (const entry of kit.log) theirs.apply(entry)
  for (let count = 1; count <= entriesPerLog; count++) {
    const command = nextCommand(ours)
    const changes: (JobChange | Publication)[] = []
    ours.queues.jobChanges = changes
    const isUpgrade = count === entriesPerLog / 2 && version < laterVersion
    const result = isUpgrade ? kit.run({ op: 'version', version: laterVersion }) : kit.runAny(random, () => command)
    const entry = kit.log.at(-1) as Entry
    try {
      // A node keeps and sends a result as JSON, so the order of its fields counts.
      assert.equal(JSON.stringify(result), JSON.stringify(theirs.apply(entry)))
      assert.deepEqual([ours.sizeBytes, ours.isDue(kit)], [theirs.sizeBytes, theirs.isDue(kit)])
      if (count % entriesPerSnapshot === 0 || leastLogs === 1)
        assert.equal(await textOf(ours), await released.textOf(theirs))
    } catch (cause) {
      const payload = Buffer.from(entry.payload).toString().slice(0, 2000)
      throw new Error(`SEED=${seed} LOGS=1: the stores differ after entry ${entry.index}, ${payload}`, { cause })
    }
    reached.note(
      ours,
      command.op,
      result,
      changes.filter((change) => 'old' in change),
    )
  }
}

/**
 * Each log leaves out some kinds of command. With all of them, a deletion or a pause would end most lives of jobs
 * before they reach a rare state.
 */
function someCommands(random: Random): (store: StoreView) => TableCommand {
  const chances = new Map<TableCommand['op'], number>([['transactions', 1]])
  return (store) => {
    if (random.chance(0.5)) return randomJobCommand(random, store)
    const command = randomCommand(random, store)
    const chance = chances.get(command.op) ?? random.pick([0, 1, 1])
    chances.set(command.op, chance)
    return random.chance(chance) ? command : randomJobCommand(random, store)
  }
}

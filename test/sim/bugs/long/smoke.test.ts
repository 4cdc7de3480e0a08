// The simulator still catches planted bugs. `npm run sim:bugs` plants all of them.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hunt, knownSeeds } from '../../driver/bugs-cli.ts'
import { plantedBugs } from '../planted-bugs.ts'

/** A different part of the simulator catches each of these bugs, within a few histories. */
const smoke = [
  'double vote after a restart',
  'ack before it is synced',
  'proposal that may still commit queued again',
  'acquired before the application has caught up',
  'lease promises ignored',
  'compacts past the snapshot',
  'bytes of the log cause no snapshot',
  'log keeps entries of any size',
  'large file: buffer reused before its chunk has left',
  'large file: shortened while it is sent',
  'lost file: syncs do not wait for the copy',
  'commands lost after a restore',
  'member with an emptied disk accepted',
  'lost acknowledgement never corrected',
  'moved members never dialled',
  'clusters accept writes side by side',
  'position of another cluster counts',
  'lock freed before its holder can know',
  'job finished with an old token',
  'deadline of the store named too late',
  'barrier does not wait for the listener',
  'relay passes on uncommitted entries',
  'barrier does not wait for the application',
  'replay changes the winner of a race',
  'failed command keeps its changes',
]

describe('a planted bug is caught', { concurrency: 2 }, () => {
  const known = knownSeeds()
  for (const name of smoke) {
    test(name, async () => {
      const bug = plantedBugs.find((planted) => planted.name === name)
      assert.ok(bug !== undefined, 'it is not among the planted bugs')
      // After a change of the code, the known seed may miss the bug, but hardly all seeds after it do.
      const { report } = await hunt(bug, known[name] ?? 1, 300)
      assert.ok(report !== null, 'no history caught it')
    })
  }

  test('probe races with a batch', async ({ name }) => {
    const bug = plantedBugs.find((planted) => planted.name === name) ?? assert.fail('it is not among the planted bugs')
    const { report } = await hunt(bug, known[name] ?? 1, 300)
    assert.equal(report?.violation?.invariant, 'a probe never overlaps a batch')
  })
})

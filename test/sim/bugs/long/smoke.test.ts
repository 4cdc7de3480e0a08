// The simulator still catches planted bugs. `npm run sim:bugs` plants all of them.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { orInSoak } from '../../../tools/variants.ts'
import { hunt } from '../../driver/hunt.ts'
import { plantedBug } from '../planted-bugs.ts'

/**
 * A different part of the simulator catches each of these bugs. Add only bugs that one of a few histories shows. The
 * search then finds them whatever a change of the code does to the histories, so it needs no recorded seed.
 * CI runs the first four.
 */
const smoke = [
  'double vote after a restart',
  'acquired before the application has caught up',
  'barrier does not wait for the listener',
  'failed command keeps its changes',
  'ack before it is synced',
  'proposal that may still commit queued again',
  'compacts past the snapshot',
  'log keeps entries of any size',
  'large file: buffer reused before its chunk has left',
  'commands lost after a restore',
  'lost acknowledgement never corrected',
  'clusters accept writes side by side',
  'lock freed before its holder can know',
  'deadline of the store named too late',
  'relay passes on uncommitted entries',
  'replay changes the winner of a race',
]

describe('a planted bug is caught', { concurrency: 2 }, () => {
  for (const name of orInSoak(smoke.slice(0, 4), smoke)) {
    test(name, async () => {
      const { report } = await hunt(plantedBug(name), 1, 300)
      assert.ok(report !== null, 'no history caught it')
    })
  }
})

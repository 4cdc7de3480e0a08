// What a node remembers of replays that differ. The simulator tests the comparison itself: sim/instances.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OwnResults } from '../../../../../src/server/node/application/own-results.ts'
import { instanceOf, noApplication } from '../../../../../src/server/store/application.ts'
import { entry } from '../../../../tools/entries.ts'
import { some } from '../../some.ts'

test('a stop at a later command neither hides nor ends the warning about an earlier one', () => {
  const own = new OwnResults(
    some({
      voters: ['n1'],
      gate: { isCompared: true, instance: instanceOf(noApplication, 'n1') },
      options: { id: 'n1', observer: { event: () => {} } },
    }),
  )
  const answer = (index: number, result: string, isDeterministic: boolean) =>
    own.add([entry({ term: 1, index })], [result], isDeterministic)
  for (const index of [2, 5]) answer(index, '1', false)

  // A release without the promise replays command 2. The next one is deterministic, and continues from that state.
  answer(2, '2', false)
  answer(5, '2', true)
  assert.deepEqual([own.pastDifference, own.stoppedAt], [{ index: 5, isStopped: true, earlierIndex: 2 }, 5])
  own.located(4)
  assert.deepEqual([own.pastDifference, own.stoppedAt], [{ index: 2, isStopped: false }, null])
  own.located(1)
  assert.equal(own.pastDifference, null)
})

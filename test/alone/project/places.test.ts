import assert from 'node:assert/strict'
import { test } from 'node:test'
import { placeOf } from '../../../scripts/test/places.ts'

test('the folders of a test decide which command runs it, and whether it shares its process', () => {
  for (const [file, option, isQuiet, group = file] of [
    ['test/alone/store/jobs/a.test.ts', null, false, 'test/alone/store'],
    ['test/alone/store/long/a.test.ts', '--long', false],
    ['test/alone/store/jobs/slow/a.test.ts', '--slow', false, 'test/alone/store/slow'],
    ['test/sim/disks/a.test.ts', null, false],
    ['test/sim/disks/slow/a.test.ts', '--slow', false],
    ['test/real/slow/client/jobs/a.test.ts', '--slow', false, 'test/real/slow/client/slow'],
    ['test/real/quick/cli/a.test.ts', null, false, 'test/real/quick/cli'],
    ['test/real/quick/a.test.ts', null, false],
    ['test/real/slow/quiet/a.test.ts', '--slow', true, 'test/real/slow/quiet/slow'],
    ['test/real/slow/cluster/long-log.test.ts', '--slow', false],
    ['test/real/long/quiet/a.test.ts', '--long', true],
    ['test/alone/raft/soak/a.test.ts', '--soak', false, 'test/alone/raft/soak'],
  ] as const) {
    const place = placeOf(file)
    assert.deepEqual([place.option, place.isQuiet, place.group], [option, isQuiet, group], file)
  }
})

test('a test outside of the known folders is refused', () => {
  for (const file of ['test/a.test.ts', 'test/real/a.test.ts', 'test/tools/a.test.ts'])
    assert.throws(() => placeOf(file), /Cannot tell how/)
})

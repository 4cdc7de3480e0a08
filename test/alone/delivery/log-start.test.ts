// Where a listener continues when the log changes during the search.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startAt } from '../../../src/server/delivery/listener/log-start.ts'
import type { ListenerSource } from '../../../src/server/node/ports.ts'
import { entry } from '../../tools/entries.ts'

/** Entries 2 and 5 are commands. The log is compacted through this entry when entry 3 has been read. */
function compacting(through: number, commandBeforeLog: number | null): ListenerSource {
  const source = {
    firstIndex: 1,
    commandBeforeLog,
    kept: null,
    read(index: number) {
      if (index < source.firstIndex) return []
      if (index === 3) source.firstIndex = through + 1
      return [entry({ term: 1, index, kind: index === 2 || index === 5 ? 'json' : 'noop' })]
    },
  }
  return source as unknown as ListenerSource
}

// Seed 664749587: a request named an earlier command as the previous one, which hid the commands between them.
test('a compaction during the search does not make an earlier command the previous one', async () => {
  assert.deepEqual(await startAt(compacting(4, 2), 8), { index: 8, position: 5 })
  assert.deepEqual(await startAt(compacting(6, 5), 8), { index: 8, position: 5 })
  assert.equal(await startAt(compacting(6, null), 8), null)
})

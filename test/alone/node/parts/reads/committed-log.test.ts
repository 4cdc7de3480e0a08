// The committed log as clients read it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CompactedError } from '../../../../../src/server/base/errors.ts'
import { readCommitted } from '../../../../../src/server/node/reads/committed.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import type { Entry } from '../../../../../src/server/raft/entry.ts'
import { entry } from '../../../../tools/entries.ts'
import { some } from '../../some.ts'

const defaults = { beginning: { index: 0, isEmpty: true }, firstIndex: 1, committed: undefined as number | undefined }

/** Command 2 is skipped. */
function logOver(entries: readonly Entry[], options: Partial<typeof defaults> = {}) {
  const { beginning, firstIndex, committed = entries.length } = { ...defaults, ...options }
  const state = { firstIndex, reads: 0 }
  const core = some<Core>({
    beginning,
    kept: null,
    readLog: async (from, through, maxBytes) => {
      state.reads++
      const wanted = entries.filter(({ index }) => index >= Math.max(from, state.firstIndex) && index <= through)
      return wanted.slice(0, Math.max(1, Math.floor(maxBytes / 10)))
    },
    get firstIndex() {
      return state.firstIndex
    },
    store: {
      appliedIndex: committed,
      skips: { skipOf: (index) => (index === 2 ? { index, reason: 'rejected' } : null) },
    },
  })
  const read = (after: number, limit: number, maxBytes: number) => readCommitted(core, after, limit, maxBytes)
  return { log: { read }, state }
}

function commands(count: number, noops: readonly number[] = []): Entry[] {
  return Array.from({ length: count }, (_, i) =>
    entry({ term: 1, index: i + 1, kind: noops.includes(i + 1) ? 'noop' : 'json', payload: '[]' }),
  )
}

test('a read returns committed commands in order, within its limits', async () => {
  const { log } = logOver(commands(5, [1]), { committed: 4 })
  const { commands: read, through } = await log.read(0, 10, 1000)
  assert.deepEqual(
    read.map(({ index, skipped }) => [index, skipped]),
    [
      [2, true],
      [3, false],
      [4, false],
    ],
  )
  assert.equal(through, 4)
  assert.deepEqual(read[0]?.key, null)
  assert.deepEqual(
    (await log.read(2, 1, 1000)).commands.map(({ index }) => index),
    [3],
  )
  assert.deepEqual(
    (await log.read(2, 10, 10)).commands.map(({ index }) => index),
    [3],
    'a read returns at least one command',
  )
  assert.deepEqual(await log.read(4, 10, 1000), { commands: [], through: 4 })
  assert.deepEqual(await log.read(99, 10, 1000), { commands: [], through: 99 })
})

test('a read continues past entries that are not commands, and reports how far it got', async () => {
  const { log } = logOver(commands(6, [1, 2, 3, 4, 5]))
  assert.deepEqual(
    (await log.read(0, 1, 10)).commands.map(({ index }) => index),
    [6],
  )
  const none = logOver(commands(3, [1, 2, 3]))
  assert.deepEqual(await none.log.read(0, 10, 1000), { commands: [], through: 3 })
})

test('a read of compacted entries fails with the first index that the log still holds', async () => {
  const { log, state } = logOver(commands(9), { firstIndex: 4 })
  await assert.rejects(log.read(2, 10, 1000), (error) => error instanceof CompactedError && error.firstIndex === 4)
  assert.equal((await log.read(3, 1, 1000)).commands[0]?.index, 4)
  const reading = log.read(4, 1, 1000)
  state.firstIndex = 9
  const { commands: read } = await reading
  assert(read.length === 0 || read[0]?.index === 5)
})

test('0 means the beginning of the log, also when the cluster began at a high index', async () => {
  const entries = commands(3).map((entry) => ({ ...entry, index: entry.index + 1000 }))
  const beginning = { index: 1000, isEmpty: true }
  const { log, state } = logOver(entries, { beginning, firstIndex: 1001, committed: 1003 })
  assert.equal((await log.read(0, 10, 1000)).commands.length, 3)
  assert.equal((await log.read(1000, 10, 1000)).commands.length, 3)
  state.firstIndex = 1002
  await assert.rejects(log.read(0, 10, 1000), CompactedError)
  const restored = logOver(entries, { beginning: { index: 1000, isEmpty: false }, firstIndex: 1001, committed: 1003 })
  await assert.rejects(restored.log.read(0, 10, 1000), CompactedError)
})

test('a position from before the beginning is refused as that of another cluster', async () => {
  const { log } = logOver([], { beginning: { index: 1000, isEmpty: true }, firstIndex: 1001, committed: 1000 })
  await assert.rejects(log.read(999, 10, 1000), /this position is from another cluster/)
  assert.deepEqual(await log.read(0, 10, 1000), { commands: [], through: 1000 })
})

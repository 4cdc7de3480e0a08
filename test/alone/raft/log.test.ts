// The log in the memory of the core: the term of every entry, the newest entries, and the durable index.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { isUpToDate } from '../../../src/server/raft/entry.ts'
import { maxUndeliveredEntries, RaftLog } from '../../../src/server/raft/log.ts'
import { TermRuns } from '../../../src/server/raft/term-runs.ts'
import type { Recovered } from '../../../src/server/raft/work.ts'
import { entry } from '../../tools/entries.ts'
import { configurationEntry, founding, logOf, snapshotOf } from '../../tools/raft/kit/entries.ts'

const everything = 1_000_000

function emptyLog(maxCachedBytes = everything, recovered: Partial<Recovered> = {}): RaftLog {
  return new RaftLog(
    {
      hardState: { currentTerm: 0, votedFor: null },
      snapshot: null,
      base: { term: 0, index: 0 },
      termRuns: [],
      lastIndex: 0,
      lastTimes: { timestampMs: 0, clusterTimeMs: 0 },
      configurations: [founding(['n1'])],
      ...recovered,
    },
    maxCachedBytes,
  )
}

function logWith(terms: readonly number[], maxCachedBytes = everything): RaftLog {
  const log = emptyLog(maxCachedBytes)
  log.append(logOf(terms))
  return log
}

function terms(log: RaftLog): (number | null)[] {
  return Array.from({ length: log.lastIndex }, (_, i) => log.termAt(i + 1))
}

describe('a log that ends with this term and index is as up to date as one that ends with 3/5', () => {
  for (const [term, index, expected] of [
    [3, 5, true],
    [3, 6, true],
    [3, 4, false],
    [4, 1, true],
    [2, 9, false],
  ] as const) {
    test(`${term}/${index}: ${expected}`, () =>
      assert.equal(isUpToDate({ term, index }, { term: 3, index: 5 }), expected))
  }
})

test('indexes begin at 1, after entry 0 of term 0', () => {
  const log = emptyLog()
  assert.deepEqual(log.lastEntry, { term: 0, index: 0 })
  assert.equal(log.termAt(0), 0)
  assert.equal(log.termAt(1), null)
  assert.equal(log.matches({ term: 0, index: 0 }), true)
})

describe('lastAtMost finds the last entry up to an index and a term (terms in the log: 1 1 3 3 3 6)', () => {
  for (const [index, term, at] of [
    [6, 6, [6, 6]],
    [9, 9, [6, 6]],
    [6, 5, [5, 3]],
    [4, 3, [4, 3]],
    [6, 2, [2, 1]],
    [1, 6, [1, 1]],
    [6, 0, [0, 0]],
    [0, 6, [0, 0]],
  ] as const) {
    test(`index ${index}, term ${term}: ${at[1]}/${at[0]}`, () => {
      assert.deepEqual(logWith([1, 1, 3, 3, 3, 6]).lastAtMost(index, term), { index: at[0], term: at[1] })
    })
  }
})

test('appended entries replace every entry from their first index on', () => {
  const log = logWith([1, 1, 2, 2])
  log.append(logOf([3], 3))
  assert.deepEqual(terms(log), [1, 1, 3])
  log.append(logOf([4, 4], 1))
  assert.deepEqual(terms(log), [4, 4])
})

describe('an impossible append stops the process', () => {
  const broken: Readonly<Record<string, (log: RaftLog) => void>> = {
    'a gap': (log) => log.append(logOf([2], 5)),
    'entries that do not follow each other': (log) =>
      log.append([entry({ term: 2, index: 4 }), entry({ term: 2, index: 6 })]),
    'terms that decrease': (log) => log.append(logOf([1], 4)),
  }
  for (const [what, append] of Object.entries(broken)) {
    test(what, () => assert.throws(() => append(logWith([1, 1, 2])), { name: 'InvariantError' }))
  }
})

describe('the durable index', () => {
  test('moves to the last entry of a save when that save ends', () => {
    const log = logWith([1, 1])
    assert.equal(log.takeUnsaved(1, everything).length, 2)
    log.append(logOf([1], 3))
    assert.equal(log.durableIndex, 0)
    log.saved(1, everything, everything)
    assert.equal(log.durableIndex, 2)
  })

  test('goes back when durable entries are truncated', () => {
    const log = logWith([1, 1, 1])
    log.takeUnsaved(1, everything)
    log.saved(1, everything, everything)
    log.append(logOf([2], 2))
    assert.equal(log.durableIndex, 1)
    assert.deepEqual(
      log.takeUnsaved(2, everything).map(({ term, index }) => [term, index]),
      [[2, 2]],
    )
  })

  test('does not cover entries that were replaced before their save ended', () => {
    const log = logWith([1, 1, 1])
    log.takeUnsaved(1, everything)
    log.append(logOf([2, 2], 2))
    log.takeUnsaved(2, everything)
    log.saved(1, everything, everything)
    assert.equal(log.durableIndex, 1)
    log.saved(2, everything, everything)
    assert.equal(log.durableIndex, 3)
  })

  test('covers several saves when only the last one is reported', () => {
    const log = logWith([1])
    log.takeUnsaved(1, everything)
    log.append(logOf([1], 2))
    log.takeUnsaved(2, everything)
    log.saved(2, everything, everything)
    assert.equal(log.durableIndex, 2)
  })

  test('does not wait for entries that were truncated before a save took them', () => {
    const log = logWith([1, 1, 1])
    log.append(logOf([2], 1))
    assert.deepEqual(
      log.takeUnsaved(1, everything).map(({ term, index }) => [term, index]),
      [[2, 1]],
    )
    assert.deepEqual(log.takeUnsaved(2, everything), [])
  })
})

test('heldIndex covers replaced durable entries until their replacements are durable', () => {
  const log = emptyLog(everything, { termRuns: [{ from: 1, term: 1 }], lastIndex: 4 })
  log.append(logOf([2], 3))
  assert.deepEqual([log.durableIndex, log.heldIndex], [2, 4])
  log.takeUnsaved(1, everything)
  log.append(logOf([3], 2))
  log.saved(1, 1, 1)
  assert.deepEqual([log.durableIndex, log.heldIndex], [1, 4])
  log.takeUnsaved(2, everything)
  log.append(logOf([3], 3))
  log.takeUnsaved(3, everything)
  log.saved(2, 1, 1)
  assert.deepEqual([log.durableIndex, log.heldIndex], [2, 2])
  log.saved(3, 1, 1)
  assert.deepEqual([log.durableIndex, log.heldIndex], [3, 3])
})

describe('the cache in memory', () => {
  test('loses durable entries above the limit, and keeps the others', () => {
    const log = logWith([1, 1, 1, 1], 0)
    assert.equal(log.slice(1, 4, everything)?.length, 4)
    log.takeUnsaved(1, everything)
    log.append(logOf([1, 1], 5))
    log.saved(1, everything, everything)
    assert.equal(log.slice(4, 6, everything), null)
    assert.equal(log.cachedFrom, 5)
    assert.deepEqual(
      log.slice(5, 6, everything)?.map(({ index }) => index),
      [5, 6],
    )
    assert.deepEqual(terms(log), [1, 1, 1, 1, 1, 1])
  })

  test('keeps uncommitted entries, because their proposers wait for them', () => {
    const log = logWith([1, 1, 1, 1], 0)
    log.takeUnsaved(1, everything)
    log.saved(1, 2, 2)
    assert.equal(log.cachedFrom, 3)
  })

  test('keeps entries until the application has them', () => {
    const log = logWith([1, 1, 1, 1], 1)
    log.delivered(1, 0, 0)
    log.takeUnsaved(1, everything)
    log.saved(1, 4, 4)
    assert.equal(log.cachedFrom, 2)
    log.delivered(4, 4, 3)
    assert.equal(log.cachedFrom, 4, 'a follower still needs the last one')
  })

  test('keeps only so many bytes for the application, and none once it has fallen behind', () => {
    const log = logWith(Array<number>(9).fill(1), 1)
    log.delivered(0, 0, 0)
    log.takeUnsaved(1, everything)
    log.saved(1, 9, 9)
    assert.equal(log.cachedFrom, 10)
    log.append(logOf([1], 10))
    log.takeUnsaved(2, everything)
    log.saved(2, 10, 10)
    assert.equal(log.cachedFrom, 11)
  })

  test('keeps only so many entries for the application', () => {
    const count = maxUndeliveredEntries + 1
    const log = logWith(Array<number>(count).fill(1), count)
    log.delivered(0, 0, 0)
    log.takeUnsaved(1, everything)
    log.saved(1, count - 1, count)
    assert.equal(log.cachedFrom, 1)
    log.saved(1, count, count)
    assert.ok(log.cachedFrom > count / 2)
  })

  test('shrinks to three quarters of the limit when it is full', () => {
    const log = logWith(Array<number>(9).fill(1), 64)
    log.takeUnsaved(1, everything)
    log.saved(1, everything, everything)
    assert.equal(log.cachedFrom, 4, 'down to three quarters of the limit')
  })

  test('keeps every entry below the limit', () => {
    const log = logWith([1, 1, 1, 1], 32)
    log.takeUnsaved(1, everything)
    log.saved(1, everything, everything)
    assert.equal(log.slice(1, 4, everything)?.length, 4)
  })

  test('begins with the new entries after a truncation before the cached ones', () => {
    const log = logWith([1, 1, 1, 1], 0)
    log.takeUnsaved(1, everything)
    log.saved(1, everything, everything)
    log.append(logOf([2, 2], 2))
    assert.equal(log.cachedFrom, 2)
    assert.equal(log.slice(1, 3, everything), null)
    assert.deepEqual(
      log.slice(2, 3, everything)?.map(({ term }) => term),
      [2, 2],
    )
    assert.deepEqual(log.takeUnsaved(2, everything).length, 2)
  })

  test('does not hold the entries that were on disk at the start', () => {
    const log = emptyLog(everything, { termRuns: [{ from: 1, term: 1 }], lastIndex: 3 })
    assert.equal(log.slice(3, 3, everything), null)
    assert.equal(log.durableIndex, 3)
    assert.deepEqual(log.takeUnsaved(1, everything), [])
  })

  test('returns slices of at least one entry, within the requested range and size', () => {
    const log = logWith([1, 1, 1, 1])
    const indexes = (from: number, through: number, bytes: number) =>
      log.slice(from, through, bytes)?.map((e) => e.index)
    assert.deepEqual(indexes(1, 4, 1), [1])
    assert.deepEqual(indexes(1, 4, 16), [1, 2])
    assert.deepEqual(indexes(2, 3, everything), [2, 3])
    assert.deepEqual(indexes(5, 9, everything), [])
  })
})

describe('the configuration in force', () => {
  const two = founding(['n1', 'n2']).configuration
  const three = founding(['n1', 'n2', 'n3']).configuration

  test('is the last appended one, and rolls back when that entry is truncated', () => {
    const log = logWith([1])
    log.append([configurationEntry({ term: 1, index: 2 }, two), configurationEntry({ term: 1, index: 3 }, three)])
    assert.deepEqual(log.configuration, { index: 3, configuration: three })
    log.append(logOf([2], 3))
    assert.deepEqual(log.configuration, { index: 2, configuration: two })
    log.append(logOf([3], 1))
    assert.deepEqual(log.configuration, founding(['n1']))
  })
})

describe('a log that begins after a snapshot', () => {
  const recovered = { base: { term: 4, index: 10 }, termRuns: [{ from: 11, term: 5 }], lastIndex: 12 }

  test('knows the term of the snapshot’s last entry, but no earlier term', () => {
    const log = emptyLog(everything, recovered)
    assert.equal(log.termAt(9), null)
    assert.equal(log.termAt(10), 4)
    assert.equal(log.termAt(12), 5)
    assert.deepEqual(log.lastAtMost(12, 4), { term: 4, index: 10 })
    assert.equal(log.lastAtMost(12, 3), null)
    assert.equal(log.lastAtMost(9, 9), null)
  })

  test('cannot be truncated into the snapshot', () => {
    const log = emptyLog(everything, recovered)
    log.append(logOf([6], 11))
    assert.deepEqual(log.lastEntry, { term: 6, index: 11 })
    assert.throws(() => log.append(logOf([7], 10)), { name: 'InvariantError' })
  })
})

describe('compaction removes the entries that a snapshot covers', () => {
  const all = [1, 1, 2, 2, 5]

  for (let index = 0; index <= all.length; index++) {
    test(`a compaction through entry ${index} of ${all.length} keeps the later ones`, () => {
      const log = logWith(all)
      log.takeUnsaved(1, everything)
      log.saved(1, everything, everything)
      log.compactTo(index)
      assert.deepEqual(log.base, { term: index === 0 ? 0 : all[index - 1], index })
      for (let i = 0; i <= all.length; i++) {
        const expected = i < index ? null : i === 0 ? 0 : all[i - 1]
        assert.equal(log.termAt(i), expected)
        const at = log.lastAtMost(i, 2)
        const agreed = Math.min(i, 4)
        assert.deepEqual(at?.index ?? null, agreed < index || (index === 5 && i === 5) ? null : agreed)
      }
      assert.deepEqual([log.lastEntry, log.durableIndex], [{ term: 5, index: 5 }, 5])
      log.append(logOf([5, 6], 6))
      assert.deepEqual([log.termAt(5), log.termAt(6), log.termAt(7)], [5, 5, 6])
    })
  }

  test('a compaction does not lose later entries that are not in a save yet', () => {
    const log = logWith(all)
    log.takeUnsaved(1, everything)
    log.append(logOf([5], 6))
    log.saved(1, everything, everything)
    log.compactTo(4)
    assert.deepEqual(
      log.takeUnsaved(2, everything).map(({ index }) => index),
      [6],
    )
  })

  test('a compacted log can be compacted again, and truncated after its base', () => {
    const log = logWith(all)
    log.compactTo(2)
    log.compactTo(3)
    log.append(logOf([7], 5))
    assert.deepEqual([log.base, log.termAt(4), log.lastEntry], [{ term: 2, index: 3 }, 2, { term: 7, index: 5 }])
    assert.throws(() => log.append(logOf([8], 3)), { name: 'InvariantError' })
  })

  for (const [what, index] of [
    ['past the end', 6],
    ['before the base', 1],
  ] as const) {
    test(`a compaction ${what} stops the process`, () => {
      const log = logWith(all)
      log.compactTo(2)
      assert.throws(() => log.compactTo(index), { name: 'InvariantError' })
    })
  }

  test('a compaction keeps the configuration at the base, so that the log can roll back to it', () => {
    const members = (id: string) => founding([id]).configuration
    const log = logWith([1])
    log.append([
      configurationEntry({ term: 1, index: 2 }, members('n2')),
      entry({ term: 1, index: 3 }),
      configurationEntry({ term: 1, index: 4 }, members('n4')),
    ])
    log.compactTo(3)
    assert.deepEqual(log.configuration, { index: 4, configuration: members('n4') })
    assert.deepEqual(log.configurationAt(3), { index: 2, configuration: members('n2') })
    log.append(logOf([2], 4))
    assert.deepEqual(log.configuration, { index: 2, configuration: members('n2') })
  })
})

describe('a log that is replaced by a snapshot', () => {
  function replaced(): RaftLog {
    const log = logWith([1, 1, 1, 1])
    log.takeUnsaved(1, everything)
    log.append(logOf([1, 1], 5))
    log.takeUnsaved(2, everything)
    log.saved(1, 2, 2)
    log.append(logOf([1], 7))
    log.reset(snapshotOf(3, 6), 2)
    return log
  }

  test('is empty after the snapshot', () => {
    const log = replaced()
    assert.deepEqual(
      [log.base, log.lastEntry],
      [
        { term: 3, index: 6 },
        { term: 3, index: 6 },
      ],
    )
    assert.deepEqual([log.termAt(5), log.termAt(6), log.termAt(7)], [null, 3, null])
    assert.equal(log.slice(6, 7, everything), null)
    assert.deepEqual(log.slice(7, 9, everything), [])
    assert.deepEqual(
      [log.lastTimes, log.configuration],
      [{ timestampMs: 6, clusterTimeMs: 6 }, snapshotOf(3, 6).configuration],
    )
  })

  test('keeps its old durable and held indexes until the save of the snapshot ends', () => {
    const log = replaced()
    assert.deepEqual([log.durableIndex, log.heldIndex], [2, 4])
    assert.deepEqual(log.takeUnsaved(3, everything), [])
    log.saved(2, 6, 6)
    assert.deepEqual([log.durableIndex, log.heldIndex], [2, 4])
    log.saved(3, 6, 6)
    assert.deepEqual([log.durableIndex, log.heldIndex], [6, 6])
    assert.deepEqual(log.takeUnsaved(4, everything), [])
  })

  test('can be replaced again before the first snapshot is saved', () => {
    const log = replaced()
    log.append(logOf([3, 3], 7))
    log.reset(snapshotOf(3, 20), 6)
    log.append(logOf(Array<number>(20).fill(4), 21))
    assert.deepEqual(
      log.takeUnsaved(3, everything).map(({ index }) => index),
      Array.from({ length: 20 }, (_, i) => 21 + i),
    )
    log.saved(2, 20, 20)
    assert.equal(log.durableIndex, 2)
    log.saved(3, 20, 20)
    assert.equal(log.durableIndex, 40)
  })

  test('can be replaced again while the first snapshot is being saved', () => {
    const log = replaced()
    log.append(logOf([3, 3], 7))
    log.takeUnsaved(3, everything)
    log.reset(snapshotOf(3, 20), 7)
    log.takeUnsaved(4, everything)
    log.saved(3, 20, 20)
    assert.equal(log.durableIndex, 7)
    log.saved(4, 20, 20)
    assert.equal(log.durableIndex, 20)
  })

  test('can be truncated after the snapshot while the snapshot is being saved', () => {
    const log = replaced()
    log.append(logOf([3, 3], 7))
    log.takeUnsaved(3, everything)
    log.append(logOf([4], 8))
    log.takeUnsaved(4, everything)
    log.saved(3, 6, 6)
    assert.equal(log.durableIndex, 7)
    log.saved(4, 6, 6)
    assert.equal(log.durableIndex, 8)
  })

  test('does not lose committed entries', () => {
    const log = logWith([1, 1, 1])
    assert.throws(() => log.reset(snapshotOf(1, 3), 3), { name: 'InvariantError' })
  })
})

test('TermRuns stores millions of entries of a few terms as a few runs', () => {
  const runs = new TermRuns({ term: 0, index: 0 }, [{ from: 1, term: 1 }], 5_000_000)
  runs.append(2, 5_000_001)
  assert.equal(runs.termAt(5_000_000), 1)
  assert.deepEqual(runs.lastAtMost(5_000_001, 1), { term: 1, index: 5_000_000 })
  runs.truncateFrom(5_000_001)
  assert.equal(runs.lastTerm, 1)
  assert.equal(runs.lastIndex, 5_000_000)
})

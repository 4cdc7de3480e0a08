// Where the log of a new cluster begins: after every index and term that an earlier cluster can have used.
// Applications, watches and log readers remember only an index. Because no index repeats, an index from an earlier
// cluster is never mistaken for an entry of the new cluster.

import type { EntryId } from './entry.ts'

/** Release date of version 0.4, 23 December 2026. A clock that shows an earlier time is wrong. */
const releaseMs = 1_797_984_000_000
/** Rate at which a new cluster's first index grows with the clock. No cluster appends faster on average. */
const entriesPerMs = 150
/** The random part of a new cluster's first index equals this much time. */
const spreadMs = 100
/**
 * Latest time that a correct clock can show: 1 January 2052. A cluster's first index must stay below 2^47, the limit of
 * 0.4. That index is 10 × 1.798e12 + 150 × (t − 1.798e12) at Unix time t in ms. It reaches 2^47 at the end of 2052.
 */
const latestMs = 2_587_680_000_000
/**
 * Gap between an earlier cluster's last entry and a new log, used when a wrong clock has put that entry ahead of the
 * clock-based start. At 150 entries per ms, the index gap covers a week of writes.
 */
const step: EntryId = { index: 100_000_000_000, term: 1_000_000 }

/**
 * Returns the entry after which a new cluster's log begins. Its first leader has a later term. `last` is the last known
 * entry of earlier clusters, or {0, 0}. Those clusters may have gone further, and a backup may be restored twice. So
 * index and term grow with the clock, faster than in any cluster. Terms allow for one election per second.
 */
export function beginningAfter(last: EntryId, unixMs: number): EntryId {
  const ms = isPossible(unixMs) ? unixMs : releaseMs
  const index = 10 * releaseMs + Math.floor(entriesPerMs * (ms - releaseMs))
  const term = Math.floor(ms / 1000)
  return {
    index: index > last.index ? index : stepAfter(last.index, unixMs),
    // With a source from the previous second, `isEmptyBeginning` could take a restored log for an empty one.
    term: term > last.term + 1 ? term : last.term + step.term,
  }
}

/**
 * Returns an index one to two steps after `index`, chosen by the clock, which moves even when it is wrong. With a fixed
 * step, two restores of one backup would begin at the same index. An application's position would then be valid in
 * both.
 */
function stepAfter(index: number, unixMs: number): number {
  const earliest = index + step.index
  // `|| 0` covers a clock that gives NaN.
  const phase = (Math.floor(entriesPerMs * unixMs) - earliest) % step.index || 0
  return earliest + (phase < 0 ? phase + step.index : phase)
}

/**
 * The Unix time at which a cluster began, computed from the entry before its log. The result is a week or more too late
 * if the index came from `stepAfter`.
 */
export function timeOfBeginning({ index }: EntryId): number {
  return releaseMs + Math.floor((index - 10 * releaseMs) / entriesPerMs)
}

/**
 * Whether a log that begins after this entry began empty, judged by the entry and the term of the first leader. An
 * empty log begins after an index and a term of the same moment. A restored one keeps the last term of its source.
 */
export function isEmptyBeginning(base: EntryId, firstTerm: number): boolean {
  const ms = timeOfBeginning(base)
  const isOfOneMoment = base.term >= Math.floor((ms - spreadMs) / 1000) && base.term <= Math.floor(ms / 1000)
  return isOfOneMoment && firstTerm - base.term < step.term
}

/**
 * Adds a random offset to the index, so that clusters that begin in the same millisecond differ. `random` is in [0, 1).
 */
export function spread({ index, term }: EntryId, random: number): EntryId {
  return { index: index + Math.floor(random * spreadMs * entriesPerMs), term }
}

/** Returns the higher index and the higher term of the two entries. */
export function latestOf(a: EntryId, b: EntryId): EntryId {
  return { index: Math.max(a.index, b.index), term: Math.max(a.term, b.term) }
}

/**
 * The time that a majority of these clocks confirms, so that one wrong clock of three moves nothing. Impossible times
 * do not count. Of two clocks, the later one counts, because a machine that lost its time begins in the past.
 */
export function agreedUnixMs(clocks: readonly number[]): number {
  const possible = clocks.filter(isPossible).sort((a, b) => a - b)
  return possible[possible.length >> 1] ?? releaseMs
}

/** Whether a correct clock can show this time. */
function isPossible(unixMs: number): boolean {
  return unixMs >= releaseMs && unixMs <= latestMs
}

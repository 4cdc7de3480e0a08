// Where the log of a new cluster begins: after every index and term that an earlier cluster can have used. A position
// of an application, a watch or a follower of the log is only a number. Because no number repeats, a position never
// counts in another cluster.

import type { EntryId } from '../raft/entry.ts'

/** The release of 0.4. A clock that shows an earlier time is wrong. */
const releaseMs = Date.UTC(2026, 11, 23)
/** More than a cluster appends on average over its life. */
const entriesPerMs = 150
/**
 * 0.4 began restored clusters after 10 × Unix time in ms, and accepts indexes up to 2^47. From its release on, the
 * beginning moves by 150 per ms: 10 × 1.798e12 + 150 × (t − 1.798e12) reaches 2^47 at the end of 2052. A clock that
 * shows a later time than this one is wrong, too.
 */
const latestMs = Date.UTC(2052, 0)
/**
 * Used when the earlier cluster is ahead of the clock, because one of them was wrong. At 150 entries per ms, the step
 * lasts for a week.
 */
const step: EntryId = { index: 100_000_000_000, term: 1_000_000 }

/**
 * The new log begins after this entry, and its first leader has a later term. `last` is the last entry that is known of
 * earlier clusters, or {0, 0}. How far they really came is unknown, and a backup may be restored twice. So index and
 * term follow the clock, faster than any cluster. Terms allow for one election per second.
 */
export function beginningAfter(last: EntryId, unixMs: number): EntryId {
  const ms = isPossible(unixMs) ? unixMs : releaseMs
  const index = 10 * releaseMs + Math.floor(entriesPerMs * (ms - releaseMs))
  const term = Math.floor(ms / 1000)
  return {
    index: index > last.index ? index : stepAfter(last.index, unixMs),
    term: term > last.term ? term : last.term + step.term,
  }
}

/**
 * An index one to two steps ahead that follows the clock, because a wrong clock still moves. With a fixed step, two
 * restores of one backup would begin at the same index. The position of an application would then count in both.
 */
function stepAfter(index: number, unixMs: number): number {
  const earliest = index + step.index
  // A clock that gives NaN has no phase.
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

/** Two clusters may begin in the same millisecond, but should not begin after the same entry. `random` is in [0, 1). */
export function spread({ index, term }: EntryId, random: number): EntryId {
  return { index: index + Math.floor(random * 100 * entriesPerMs), term }
}

/** An entry that is not before either of them, in index or in term. */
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

function isPossible(unixMs: number): boolean {
  return unixMs >= releaseMs && unixMs <= latestMs
}

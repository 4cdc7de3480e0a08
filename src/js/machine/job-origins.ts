// Finds where an outbox continues after an instance with other jobs has moved its mark. The origin of a job is the
// index of its command, and the key lists the origins of the newest moved jobs. A job counts as moved only if a job of
// the same command was moved in its place.
//
// Example: the outbox has jobs of the commands 10, 12 and 13, and the key lists 10, 11 and 12. The outbox continues
// with 13. If the key lists only 12, no mark is right: it would either lose 10, or repeat 12.

import type { Mark, Outbox, OutboxJob } from './outbox.ts'

type Origin = readonly [index: number, jobs: number]

/** The value of the key. */
export interface TracedMark extends Mark {
  /** Oldest first, without a gap, up to the mark. A mark that release 0.6 has stored has none. */
  readonly origins?: readonly Origin[]
}

/** Each transaction writes the whole list. */
const maxOrigins = 128

/** The mark after these jobs, which follow `before`. */
export function markAfter(before: TracedMark, jobs: readonly OutboxJob[]): TracedMark {
  let origins = [...originsIn(before)]
  for (const { origin } of jobs) {
    const last = origins.at(-1)
    if (origin === null) origins = []
    else if (last?.[0] === origin) origins[origins.length - 1] = [origin, last[1] + 1]
    else origins.push([origin, 1])
  }
  return { count: before.count + jobs.length, hash: (jobs.at(-1) ?? before).hash, origins: origins.slice(-maxOrigins) }
}

/** The mark in this outbox that stands for the `foreign` one. Null when any choice could lose or repeat a job. */
export function settledMark({ start, jobs }: Outbox, foreign: unknown): TracedMark | null {
  const origins = originsIn(foreign)
  const listed = origins.reduce((sum, [, count]) => sum + count, 0)
  let uncounted = Object(foreign).count - start.count
  if (!(uncounted > 0 && uncounted <= listed)) return null
  const moved = new Map<number, number>()
  for (const [index, count] of origins.toReversed()) {
    moved.set(index, Math.min(count, uncounted))
    uncounted -= Math.min(count, uncounted)
  }
  let offset = 0
  for (const [at, { origin }] of jobs.entries()) {
    if (origin === null) return null
    const count = moved.get(origin) ?? 0
    if (count === 0) continue
    if (at > offset) return null
    moved.set(origin, count - 1)
    offset++
  }
  return markAfter(start, jobs.slice(0, offset))
}

/** Any program can write the key. */
function originsIn(value: unknown): readonly Origin[] {
  const { origins } = Object(value)
  const isOrigin = (each: unknown) =>
    Array.isArray(each) && each.length === 2 && each.every((number) => Number.isSafeInteger(number) && number > 0)
  return Array.isArray(origins) && origins.every(isOrigin) ? origins : []
}

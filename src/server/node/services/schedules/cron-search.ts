// Finds the next time of a cron expression. The library reads the expression and says which days match. Its own search
// is not used, because it tries each day of each year, and asks the time zone about each second that the clocks skip.
// For `* * 2 * 3 SUNL` in Berlin, that takes a minute. This search does bounded work for every expression.
//
// A local time is what the clocks of the zone show, counted as if it were UTC.

import { CronDate, CronPattern } from 'croner'

/**
 * Options for the cron parser. `sloppyRanges` accepts steps such as 0/15. With `no-wildcard`, a list of hours such as
 * 2,14 counts as fixed times, each of which runs exactly once on a day with a clock change.
 */
const syntax = { sloppyRanges: true, fixedTimeRule: 'no-wildcard' } as const
const dayMs = 86_400_000
/** From this year on, every zone follows one rule. Two years with the same weekdays then have the same due times. */
const firstRegularYear = 2100

/**
 * Returns the next time after `afterMs` that matches the cron expression, or null. Throws for an invalid expression or
 * time zone.
 */
export function nextOfCron(cron: string, timezone: string, afterMs: number): number | null {
  const pattern = new CronPattern(cron, timezone, syntax)
  const fromMs = Math.floor(afterMs / 1000) * 1000 + 1000
  for (const midnightMs of matchingDays(pattern, afterMs + offsetAt(afterMs, timezone))) {
    const dueMs = dueOnDay(pattern, timezone, midnightMs, fromMs)
    if (dueMs !== null) return dueMs
  }
  return null
}

/**
 * Yields the local midnight of each day that matches the pattern, from the day of `localMs` on. From `firstRegularYear`
 * on, it skips a year whose calendar equals that of a year already searched.
 */
function* matchingDays(pattern: CronPattern, localMs: number): Generator<number, void, undefined> {
  const daysByMonthKind = new Map<number, readonly number[]>()
  const passedYearKinds = new Set<number>()
  const firstYear = new Date(localMs).getUTCFullYear()
  for (let year = firstYear; year < pattern.year.length; year++) {
    if (!pattern.year[year]) continue
    if (year > firstYear && year >= firstRegularYear) {
      const kind = kindOfMonth(year, 1)
      if (passedYearKinds.has(kind)) continue
      passedYearKinds.add(kind)
    }
    for (let month = 0; month < 12; month++) {
      if (!pattern.month[month] || Date.UTC(year, month + 1) <= localMs) continue
      const kind = kindOfMonth(year, month)
      const days = daysByMonthKind.getOrInsertComputed(kind, () => daysOfMonth(pattern, year, month))
      for (const day of days) if (Date.UTC(year, month, day + 1) > localMs) yield Date.UTC(year, month, day)
    }
  }
}

/**
 * Returns a key that is equal for months with the same length and weekdays. February's key also identifies the calendar
 * of the whole year.
 */
function kindOfMonth(year: number, month: number): number {
  const last = new Date(Date.UTC(year, month + 1, 0))
  return last.getUTCDate() * 7 + last.getUTCDay()
}

function daysOfMonth(pattern: CronPattern, year: number, month: number): readonly number[] {
  const date = new CronDate(new Date(Date.UTC(year, month) + (timeFrom(pattern, 0) ?? 0)), 0)
  const days: number[] = []
  for (const length = new Date(Date.UTC(year, month + 1, 0)).getUTCDate(); date.day <= length; date.day++)
    if (date.match(pattern, {})) days.push(date.day)
  return days
}

/**
 * Returns a local day's first due time that is not before `fromMs`. A fixed time that a clock change skips runs at the
 * change. A fixed time that occurs twice runs only the first time. An interval runs whenever the local time matches.
 */
function dueOnDay(pattern: CronPattern, timezone: string, midnightMs: number, fromMs: number): number | null {
  const firstWith = (offsetMs: number, earliestMs: number) => {
    const timeMs = timeFrom(pattern, earliestMs + offsetMs - midnightMs)
    return timeMs === null ? null : midnightMs + timeMs - offsetMs
  }
  // In every time zone, the local day lies between `beginMs` and `endMs`.
  const [beginMs, endMs] = [midnightMs - dayMs, midnightMs + 2 * dayMs]
  const [oldMs, newMs] = [offsetAt(beginMs, timezone), offsetAt(endMs, timezone)]
  const unchangedMs = firstWith(oldMs, fromMs)
  if (oldMs === newMs) return unchangedMs
  const changeMs = clockChangeBetween(beginMs, endMs, timezone)
  if (unchangedMs !== null && unchangedMs < changeMs) return unchangedMs
  if (!pattern.isFixedTime) return firstWith(newMs, Math.max(fromMs, changeMs))
  const isSkipped = unchangedMs !== null && unchangedMs < changeMs + newMs - oldMs
  if (isSkipped && fromMs <= changeMs) return changeMs
  return firstWith(newMs, Math.max(fromMs, changeMs, changeMs + oldMs - newMs))
}

/** Returns the pattern's first time of day from `earliestMs` on, or null. Both are milliseconds since midnight. */
function timeFrom({ hour, minute, second }: CronPattern, earliestMs: number): number | null {
  for (let atS = Math.max(earliestMs / 1000, 0); atS < dayMs / 1000;) {
    if (!hour[Math.floor(atS / 3600)]) atS += 3600 - (atS % 3600)
    else if (!minute[Math.floor(atS / 60) % 60]) atS += 60 - (atS % 60)
    else if (!second[atS % 60]) atS++
    else return atS * 1000
  }
  return null
}

/** Finds when the clocks change: the first second whose UTC offset differs from the offset at `beginMs`. */
function clockChangeBetween(beginMs: number, endMs: number, timezone: string): number {
  const oldMs = offsetAt(beginMs, timezone)
  let [beforeMs, afterMs] = [beginMs, endMs]
  while (afterMs - beforeMs > 1000) {
    const middleMs = beforeMs + Math.floor((afterMs - beforeMs) / 2000) * 1000
    if (offsetAt(middleMs, timezone) === oldMs) beforeMs = middleMs
    else afterMs = middleMs
  }
  return afterMs
}

/** By how much the clocks of the zone are ahead of UTC. */
function offsetAt(unixMs: number, timezone: string): number {
  const { year, month, day, hour, minute, second, ms } = new CronDate(new Date(unixMs), timezone)
  return Date.UTC(year, month, day, hour, minute, second, ms) - Math.trunc(unixMs)
}

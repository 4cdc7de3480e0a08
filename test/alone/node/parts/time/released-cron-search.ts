// How release 0.8 has found the next time of a cron expression. Its schedules must keep their due times.

import { Cron, CronDate, CronPattern } from 'croner'

const syntax = { sloppyRanges: true, fixedTimeRule: 'no-wildcard' } as const
const dayMs = 86_400_000

export function releasedNextOfCron(cron: string, timezone: string, afterMs: number): number | null {
  const nextMs = new Cron(cron, { timezone, ...syntax }).nextRun(new Date(afterMs))?.getTime() ?? null
  return midnightAfterGap(cron, timezone, afterMs) ?? nextMs
}

/**
 * The library drops a skipped time when the gap ends on the next day, as in Greenland, where 23:00 becomes 00:00.
 * Returns that midnight if the next time of the expression lies in such a gap.
 */
function midnightAfterGap(cron: string, timezone: string, afterMs: number): number | null {
  const { isFixedTime, hour } = new CronPattern(cron, timezone, syntax)
  if (!isFixedTime || !hour[23]) return null
  const wantedMs = new Cron(cron, { utcOffset: 0, ...syntax }).nextRun(new Date(localMs(afterMs, timezone)))?.getTime()
  if (wantedMs === undefined) return null
  const nextDay = new Date(wantedMs + dayMs).toISOString().replace(/T.*/, '')
  const midnightMs = new CronDate(`${nextDay}T00:00:00`, timezone).getTime()
  return localMs(midnightMs - 1000, timezone) < wantedMs ? midnightMs : null
}

/** What the clocks of the zone show, as if it were UTC. */
function localMs(unixMs: number, timezone: string): number {
  const { year, month, day, hour, minute, second } = new CronDate(new Date(unixMs), timezone)
  return Date.UTC(year, month, day, hour, minute, second)
}

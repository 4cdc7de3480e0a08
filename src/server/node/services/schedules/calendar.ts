// The due times of a schedule. Only the leader acts on them, so machines with different rules for a time zone never
// disagree.

import { Cron, CronDate, CronPattern } from 'croner'
import { messageOf } from '../../../base/errors.ts'
import type { Timing } from '../../../store/commands/schedule-commands.ts'
import type { Schedule } from '../../../store/schedules.ts'
import { cronRemedy } from './cron-dialects.ts'

/** `sloppyRanges` reads 0/15. With `no-wildcard`, each time in a list such as 2,14 runs once when the clocks change. */
const syntax = { sloppyRanges: true, fixedTimeRule: 'no-wildcard' } as const
const dayMs = 86_400_000

/** The first due time after `afterMs`. Null when there is none, or when this machine cannot read the timing. */
export function nextDueMs({ timing, startMs }: Pick<Schedule, 'timing' | 'startMs'>, afterMs: number): number | null {
  switch (timing.kind) {
    case 'at':
      return timing.atMs > afterMs ? timing.atMs : null
    case 'every':
      return startMs + (Math.floor((afterMs - startMs) / timing.everyMs) + 1) * timing.everyMs
    case 'cron':
      try {
        return nextOfCron(timing.cron, timing.timezone, afterMs)
      } catch {
        return null
      }
    default:
      return timing satisfies never
  }
}

/** Says why this machine cannot follow the timing, as a sentence without its full stop. Null when it can. */
export function timingProblem(timing: Timing, unixMs: number): string | null {
  if (timing.kind !== 'cron') return null
  const { cron, timezone } = timing
  try {
    new Intl.DateTimeFormat('en', { timeZone: timezone })
  } catch {
    return `The time zone ${JSON.stringify(timezone)} is unknown: give a name such as "Europe/Berlin"`
  }
  const subject = `The cron expression ${JSON.stringify(cron)}`
  // The library would read this as a date.
  if (cron.includes(':')) return `${subject} contains a colon: ${cronRemedy(cron, '')}`
  try {
    return nextOfCron(cron, timezone, unixMs) === null ? `${subject} matches no future date` : null
  } catch (error) {
    const cause = messageOf(error).replace(/^CronPattern: |\.$/g, '')
    return `${subject} is not valid (${cause}): ${cronRemedy(cron, cause)}`
  }
}

function nextOfCron(cron: string, timezone: string, afterMs: number): number | null {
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

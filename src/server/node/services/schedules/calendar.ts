// Computes the due times of a schedule. Only the leader acts on them, so it is harmless if machines have different
// rules for a time zone.

import { messageOf } from '../../../base/errors.ts'
import type { Timing } from '../../../store/commands/schedule-commands.ts'
import type { Schedule } from '../../../store/schedules.ts'
import { cronRemedy } from './cron-dialects.ts'
import { nextOfCron } from './cron-search.ts'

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
  if (cron.includes(':')) return `${subject} contains a colon: ${cronRemedy(cron, '')}`
  try {
    return nextOfCron(cron, timezone, unixMs) === null ? `${subject} matches no future date` : null
  } catch (error) {
    const cause = messageOf(error).replace(/^CronPattern: |\.$/g, '')
    return `${subject} is not valid (${cause}): ${cronRemedy(cron, cause)}`
  }
}

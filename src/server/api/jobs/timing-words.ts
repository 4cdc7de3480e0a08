// The timing of a schedule in English.

import cronstrue from 'cronstrue'
import { exactDuration } from '../../../common/duration.ts'
import type { Timing } from '../../store/commands/schedule-commands.ts'
import { timeText } from '../http/fields.ts'

export function timingWords(timing: Timing): string {
  if (timing.kind === 'at') return `Once, at ${timeText(timing.atMs)}`
  if (timing.kind === 'every') return `Every ${exactDuration(timing.everyMs)}`
  const { cron, timezone } = timing
  try {
    // The package does not know the `+` with which day and weekday must both match.
    if (!cron.includes('+')) return `${cronstrue.toString(cron, { use24HourTimeFormat: true })} (${timezone})`
  } catch {
    // The expression itself is still true.
  }
  return `${cron} (${timezone})`
}

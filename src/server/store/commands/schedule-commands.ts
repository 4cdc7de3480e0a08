// The commands for schedules.

import { either, integer, object, oneOf, orNull, type ValueOf } from '../shape.ts'
import { isPlainName, jsonText, name, unixMs } from './fields.ts'
import { JobTarget } from './job-changes.ts'
import { limits } from './limits.ts'

const Timing = either(
  object({ kind: oneOf('at'), atMs: unixMs }),
  object({ kind: oneOf('every'), everyMs: integer(1, limits.durationMs) }),
  object({ kind: oneOf('cron'), cron: name, timezone: name }),
)
export type Timing = ValueOf<typeof Timing>

export const scheduleFields = {
  name: isPlainName,
  timing: Timing,
  missed: oneOf('run-once', 'skip'),
  /** The job that the schedule adds. Null when the schedule proposes a command of the application instead. */
  job: orNull(JobTarget),
}

export const ScheduleCommand = either(
  /** `json` is the command, or the data of the job. */
  object({ op: oneOf('schedule'), ...scheduleFields, json: jsonText }),
  object({ op: oneOf('unschedule'), name: isPlainName }),
  /** The pause lasts until a `resume` names the schedule. */
  object({ op: oneOf('pause-schedule'), name: isPlainName }),
  /** Advances a schedule past all its due times through `throughMs`. Adds its job for `dueMs`, unless that is null. */
  object({ op: oneOf('due'), name: isPlainName, dueMs: orNull(unixMs), throughMs: unixMs }),
)

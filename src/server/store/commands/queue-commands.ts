// The commands for a whole queue: its workers, its settings, and changes of many of its jobs.

import { type Setting, type SomeQueueSettings, settingRows, takesNull } from '../jobs/settings.ts'
import { either, flag, integer, object, oneOf, optional, orNull, type Shape } from '../shape.ts'
import { durationMs, failureTarget, isPlainName, name } from './fields.ts'
import { jobStates } from './job-changes.ts'
import { limits } from './limits.ts'

function shapeOf(row: Setting): Shape<unknown> {
  const { kind, least } = row
  const shape = {
    count: integer(least ?? 1, limits.count),
    duration: integer(least ?? 0, limits.durationMs),
    size: integer(1, Number.MAX_SAFE_INTEGER),
    rate: object({ jobs: integer(1, limits.rate), perMs: integer(1, limits.durationMs) }),
    flag,
    target: failureTarget,
  }[kind] as Shape<unknown>
  return optional(takesNull(row) ? orNull(shape) : shape)
}

export const SettingsShape = object(
  Object.fromEntries(settingRows.map(([name, row]) => [name, shapeOf(row)])),
) as Shape<SomeQueueSettings>

export const QueueCommand = either(
  /** The session takes this many jobs of the queue at a time. With 0, it only finishes those that it has. */
  object({ op: oneOf('work'), queue: isPlainName, session: name, slots: integer(0, limits.slots) }),
  /** `pauseForMs`: no job starts for this time. It replaces an earlier such pause. */
  object({ op: oneOf('configure'), queue: isPlainName, settings: SettingsShape, pauseForMs: optional(durationMs) }),
  /** Deletes its jobs, its kept ids and its settings. */
  object({ op: oneOf('delete-queue'), queue: isPlainName }),
  /** Cancels a job that has not ended, and deletes one that has. */
  object({ op: oneOf('remove-job'), queue: isPlainName, id: name }),
  object({ op: oneOf('retry-job'), queue: isPlainName, id: name }),
  /** Each of these four concerns at most the `count` oldest jobs, or kept ids. */
  object({
    op: oneOf('remove-jobs'),
    queue: isPlainName,
    state: oneOf(...jobStates),
    count: integer(0, limits.itemsPerEntry),
  }),
  object({ op: oneOf('retry-jobs'), queue: isPlainName, count: integer(0, limits.itemsPerEntry) }),
  object({ op: oneOf('free-ids'), queue: isPlainName, count: integer(0, limits.itemsPerEntry) }),
  object({ op: oneOf('end-pauses'), queue: isPlainName, count: integer(0, limits.itemsPerEntry) }),
)

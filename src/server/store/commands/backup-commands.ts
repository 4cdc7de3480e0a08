// The commands for reports of backups, and for the pause after a restore.

import { isIndex } from '../../json/json.ts'
import { either, flag, integer, object, oneOf, optional, orNull, type ValueOf } from '../shape.ts'
import { failureText, isPlainName, name } from './fields.ts'
import { limits } from './limits.ts'

const BackupReport = object({
  op: oneOf('backup'),
  member: name,
  /**
   * The age at which the newest backup is overdue. Only regular backups report it. Null: no further backups are
   * expected.
   */
  maxAgeMs: optional(orNull(integer(1, limits.durationMs))),
  /** The index of this member's oldest remaining regular backup, and whether older ones were just deleted. */
  kept: optional(object({ oldestIndex: isIndex, hasDeleted: flag })),
  outcome: either(
    object({ kind: oneOf('saved'), index: isIndex, sizeBytes: isIndex, isComplete: flag }),
    object({ kind: oneOf('failed'), reason: failureText }),
  ),
})
export type BackupReport = ValueOf<typeof BackupReport>

export const BackupCommand = either(
  BackupReport,
  /** The member's backups were copied to another machine. */
  object({ op: oneOf('backup-copied'), member: name }),
  /** Pauses all queues and schedules, for a restore. See restore-pause.ts. */
  object({ op: oneOf('pause-all') }),
  /** Resumes the named schedule. With null, resumes all queues and schedules that a restore has paused. */
  object({ op: oneOf('resume'), schedule: orNull(isPlainName) }),
)

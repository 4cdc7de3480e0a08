// The checks of a snapshot's rows. They check structure, but no limit of the API or of a command. The store may hold
// more than one command can add, or data that an earlier release allowed. Refusing such data would stop the node's next
// start, and spoil every backup.
//
// For example, a finish lists at most 2,000 waits, and the row of a job may have any number. Each check here is derived
// from the shape of its table, without the limits. So a new limit never makes a snapshot unreadable.

import { isIndex } from '../json/json.ts'
import { ApplicationRecord } from './application.ts'
import { AuditLine } from './audit/audit.ts'
import { Backups } from './backups.ts'
import { isPlainName, name, priority, unixMs } from './commands/fields.ts'
import { jobStates } from './commands/job-changes.ts'
import { Family, SavedLink } from './jobs/families.ts'
import { GroupRecord } from './jobs/groups.ts'
import { Runs, SavedDetails } from './jobs/job.ts'
import { KeptId } from './jobs/kept-ids.ts'
import { QueueHead } from './jobs/queue.ts'
import { RefusedAttempt } from './jobs/refused.ts'
import { RoomHead } from './jobs/room.ts'
import { StoppingAttempt } from './jobs/stopping.ts'
import { ListenerRecord } from './listeners.ts'
import { Claim } from './locks.ts'
import { RosterRecord } from './roster.ts'
import { ScheduleHead } from './schedules.ts'
import { Session } from './sessions.ts'
import { flag, integer, oneOf, orNull, type Shape, text, tuple, withoutLimits } from './shape.ts'

/** A name has at most 65,535 characters, because a kept id stores its length in one UTF-16 character. */
const anyName = text(1, 0xffff)
/** A Unix time up to the end of the year 9999, where the store's clock stops too. */
const anyDate = integer(0, 253_402_300_799_999)

function needsNoEscape(value: unknown): value is string {
  return anyName(value) && /^\w[\w.:-]*$/.test(value)
}

const structureOf = withoutLimits(
  new Map<Shape<unknown>, Shape<unknown>>([
    [isIndex, isIndex],
    [name, anyName],
    [isPlainName, needsNoEscape],
    [unixMs, anyDate],
  ]),
)

function shapesWithoutLimits<All extends Readonly<Record<string, Shape<unknown>>>>(shapes: All): All {
  return Object.fromEntries(Object.entries(shapes).map(([kind, shape]) => [kind, structureOf(shape)])) as All
}

const identity = [name, flag, isIndex, orNull(name), priority] as const

export const rowShapes = shapesWithoutLimits({
  name,
  unixMs,
  lifetime: tuple(orNull(isIndex), orNull(name), integer(1, Number.MAX_SAFE_INTEGER)),
  numbered: tuple(name, isIndex, isIndex),
  session: Session,
  claim: Claim,
  schedule: ScheduleHead,
  family: Family,
  link: SavedLink,
  queue: QueueHead,
  details: SavedDetails,
  job: tuple(...identity, oneOf(...jobStates), isIndex, orNull(Runs)),
  shortJob: tuple(...identity),
  stopping: StoppingAttempt,
  keptId: KeptId,
  group: GroupRecord,
  backups: Backups,
  audit: AuditLine,
  room: RoomHead,
  refused: RefusedAttempt,
  application: ApplicationRecord,
  listeners: ListenerRecord,
  roster: RosterRecord,
})

// What the cluster knows about its backups. Only the program that saved a file knows whether it is good, so that
// program reports the outcome. The reports are in the log, so every node has them, also after a restart.

import { since } from '../../common/cluster-version.ts'
import { isIndex } from '../json/json.ts'
import type { BackupReport } from './commands/backup-commands.ts'
import { failureText, name, unixMs } from './commands/fields.ts'
import { limits } from './commands/limits.ts'
import type { Now } from './entry-context.ts'
import { flag, integer, listOf, object, optional, orNull, type ValueOf } from './shape.ts'

/** Most members whose backups are tracked. A cluster has at most 200, but an autoscaler keeps bringing new names. */
const maxMembers = 200
/** Limit of the list of existing backups. It is enough for two days of hourly backups on twenty machines. */
const maxKept = 1000

const Kept = object({ atMs: unixMs, member: name, index: isIndex })
type Kept = ValueOf<typeof Kept>

const Failure = object({ atMs: unixMs, member: name, reason: failureText })

export const Backups = object({
  newest: orNull(object({ atMs: unixMs, member: name, index: isIndex, sizeBytes: isIndex, isComplete: flag })),
  lastFailure: orNull(Failure),
  /** The last failure of each member whose regular backup has not succeeded since, oldest first. */
  failing: listOf(Failure, maxMembers),
  /**
   * Age at which the newest backup is overdue. Null when no regular backups are expected, so that a single backup
   * before a migration causes no warning a day later.
   */
  maxAgeMs: orNull(integer(1, limits.durationMs)),
  /** The complete regular backups that still exist according to the reports, oldest first. */
  kept: optional(listOf(Kept, maxKept)),
  /** When each member has last copied its backups elsewhere, oldest first. Release 0.9 stored names instead of ids. */
  copies: optional(listOf(object({ atMs: unixMs, member: name }), maxMembers)),
})
export type Backups = ValueOf<typeof Backups>

export const noBackups: Backups = { newest: null, lastFailure: null, failing: [], maxAgeMs: null }

/** Returns the record of backups after a report that one backup has succeeded or failed. */
export function withReport(before: Backups, report: BackupReport, now: Now, version: number): Backups {
  const after = withOutcome(before, report, now)
  if (version < since.pastSegments || report.maxAgeMs === undefined) return after
  // The fields keep the order of `loadBackups`, so that a node writes the same snapshot after a restart.
  const { copies, ...others } = after
  return { ...others, kept: keptAfter(before.kept ?? [], report, now), ...(copies && { copies }) }
}

/** Returns the record of backups after a report that this member's backups were copied to another machine. */
export function withCopy(before: Backups, member: string, { timestampMs: atMs }: Now): Backups {
  const others = (before.copies ?? []).filter((each) => each.member !== member)
  return { ...before, copies: [...others, { atMs, member }].slice(-maxMembers) }
}

/** Returns the backups that still exist after this report. In doubt, a backup counts as deleted. */
function keptAfter(before: readonly Kept[], report: BackupReport, { timestampMs: atMs }: Now): readonly Kept[] {
  const { member, outcome, maxAgeMs } = report
  if (maxAgeMs === null) return []
  const saved = outcome.kind === 'saved' ? outcome : null
  // If the report does not say which backups are kept, assume that each backup overwrites the previous one.
  const { oldestIndex, hasDeleted } = report.kept ?? { oldestIndex: saved?.index ?? 0, hasDeleted: true }
  // If this member has deleted backups, drop the other members' older backups too, because they may share a directory.
  const kept = before.filter((each) => each.index >= oldestIndex || (each.member !== member && !hasDeleted))
  if (saved?.isComplete) kept.push({ atMs, member, index: saved.index })
  return kept.slice(-maxKept)
}

/** Returns the record of backups with this report's success or failure. Does not update the list `kept`. */
function withOutcome(before: Backups, report: BackupReport, { timestampMs: atMs }: Now): Backups {
  const { member, outcome, maxAgeMs = before.maxAgeMs } = report
  const isRegular = report.maxAgeMs !== undefined
  // Only a regular backup shows whether the regular backups of its member work.
  const failing = maxAgeMs === null ? [] : before.failing.filter((each) => !isRegular || each.member !== member)
  if (outcome.kind === 'saved') {
    const { index, sizeBytes, isComplete } = outcome
    return { ...before, newest: { atMs, member, index, sizeBytes, isComplete }, failing, maxAgeMs }
  }
  const lastFailure = { atMs, member, reason: outcome.reason }
  if (isRegular && maxAgeMs !== null) failing.push(lastFailure)
  return { ...before, lastFailure, failing: failing.slice(-maxMembers), maxAgeMs }
}

/** Copies the record of backups from a snapshot, without the unknown fields that a snapshot from elsewhere may have. */
export function loadBackups({ newest, lastFailure, failing, maxAgeMs, kept, copies }: Backups): Backups {
  const failureOf = ({ atMs, member, reason }: ValueOf<typeof Failure>) => ({ atMs, member, reason })
  return {
    newest: newest && {
      atMs: newest.atMs,
      member: newest.member,
      index: newest.index,
      sizeBytes: newest.sizeBytes,
      isComplete: newest.isComplete,
    },
    lastFailure: lastFailure && failureOf(lastFailure),
    failing: failing.map(failureOf),
    maxAgeMs,
    ...(kept && { kept: kept.map(({ atMs, member, index }) => ({ atMs, member, index })) }),
    ...(copies && { copies: copies.map(({ atMs, member }) => ({ atMs, member })) }),
  }
}

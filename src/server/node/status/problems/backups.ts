// Backups that have stopped or fail, the pause after a restore, and failed jobs that were lost. These problems are
// warnings and fail no check of /readyz.

import { durationInWords } from '../../../../common/duration.ts'
import { manualEntry } from '../../../../common/problem-names.ts'
import type { StoreStatus } from '../../contract.ts'
import { alsoFor, type FoundProblem, list, plural, sentence, some, warning } from '../../shared/problem.ts'

const droppedReportMs = 24 * 60 * 60 * 1000

/**
 * Returns warnings about overdue and failed backups. Call this only when the store has caught up, because a replaying
 * store holds old backup reports.
 */
export function backupProblems({ backups }: StoreStatus): readonly FoundProblem[] {
  const { newest, lastFailure, failing, maxAgeMs } = backups
  if (maxAgeMs === null) return []
  const problems: FoundProblem[] = []
  const overdueMs = ((newest ?? lastFailure)?.ageMs ?? 0) - maxAgeMs
  if (overdueMs > 0) {
    const found =
      newest === null ? 'No backup has succeeded' : `The newest good backup is ${durationInWords(newest.ageMs)} old`
    const what = `${found}, but one is expected at least every ${durationInWords(maxAgeMs).replace(/^1 /, '')}.`
    const next =
      'Run `systemctl status raft-sidecar-backup@NAME`, or check your own timer. To expect backups less often, give `snapshot` another --max-age.'
    problems.push({ ...warning('backup-overdue', what, next), ageMs: overdueMs })
  }
  const saves = failing.filter(({ isCopy }) => !isCopy)
  const copies = failing.filter(({ isCopy }) => isCopy)
  const latest = saves[0] ?? copies[0]
  if (latest !== undefined) {
    const what = [
      ...describeFailures(saves, (member) => `The last backup through ${member} has failed:`),
      ...describeFailures(copies, (member) => `The last copy of the backups of ${member} has failed.`),
    ].join(' ')
    const end = latest.isCopy ? 'The next good copy ends' : 'Only a whole backup ends'
    const next = `Fix the cause, and run \`systemctl start raft-sidecar-backup@NAME\` there, or your own command. ${end} this warning.`
    problems.push({ ...warning('backup-failed', what, next), ageMs: latest.ageMs })
  }
  if (backups.logLackedRoom) {
    const what =
      'A lack of disk space has removed the log after the newest backup, so `restore --until` cannot use this node.'
    const next =
      'Free a fifth of its disk, for example by moving the backups to another disk. Then take a regular backup.'
    problems.push(warning('past-log-removed', what, next))
  }
  return problems
}

function describeFailures([latest, ...others]: StoreStatus['backups']['failing'], opening: (member: string) => string) {
  if (latest === undefined) return []
  const more = others.length === 0 ? [] : [alsoFor(some(others.map(({ member }) => member)))]
  return [opening(latest.member), sentence(latest.reason), ...more]
}

/** Returns a warning if the cluster began empty beside earlier backups. `seen` is one that this node can read. */
export function emptyBeginningProblems({ backups: { earlier } }: StoreStatus, seen: string | null): FoundProblem[] {
  const file = seen ?? (earlier && `${earlier.file}, found by a backup through ${earlier.member}`)
  if (file === undefined) return []
  const what = `This cluster began empty, but there are backups of an earlier one, up to ${file}.`
  const next = `If that data was lost by mistake, restore it as ${manualEntry('began-empty')} describes. To keep this cluster instead, move all files of that directory into a subdirectory, and take a regular backup.`
  return [warning('began-empty', what, next)]
}

/**
 * Advice for queues that a restore has paused. Simply resuming them could run jobs twice, and time out waits whose
 * messages were lost.
 */
export const beforeResuming = `Before you resume a restored queue, follow ${manualEntry('paused-by-restore')}.`

export const beforeRetrying =
  'A job that is failed in the backup may have succeeded since. Before you retry or delete one, check your own records.'

/** Returns a warning if queues or schedules are still paused after a restore. */
export function restoreProblems({ pausedByRestore: { queues, schedules } }: StoreStatus): readonly FoundProblem[] {
  if (queues + schedules === 0) return []
  const paused = [
    ...(queues === 0 ? [] : [plural(queues, 'queue')]),
    ...(schedules === 0 ? [] : [plural(schedules, 'schedule')]),
  ]
  const what = `${list(paused)} ${queues + schedules === 1 ? 'is' : 'are'} paused since a restore.`
  const next = `To list them, run \`raft-sidecar resume\`. ${beforeResuming} Then run \`raft-sidecar resume --all\`.`
  return [warning('paused-by-restore', what, next)]
}

/** Returns a warning if a queue has deleted failed jobs within the last day because it exceeded `maxFailed`. */
export function droppedJobProblems({ queues }: StoreStatus): readonly FoundProblem[] {
  const [first, ...others] = queues.filter(({ droppedFailed }) => (droppedFailed?.ageMs ?? Infinity) < droppedReportMs)
  if (first === undefined) return []
  const more = others.length === 0 ? '' : ` ${alsoFor(some(others.map(({ name }) => name)))}`
  const jobs = plural(first.droppedFailed?.count ?? 0, 'failed job')
  const what = `The queue ${first.name} has deleted ${jobs} so far, because it had more than maxFailed.${more}`
  const next = `To keep more, run \`raft-sidecar queue ${first.name} --max-failed COUNT\`, where \`none\` keeps all. This warning ends a day after the last deletion.`
  return [warning('failed-jobs-dropped', what, next)]
}

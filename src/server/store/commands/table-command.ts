// Every command that changes the tables of the store (../tables.ts), and the cluster version that each needs. A command
// is one line of JSON, except in the form of ../transaction-lines.ts.

import { since } from '../../../common/cluster-version.ts'
import { isIndex } from '../../json/json.ts'
import { versionOfSettings } from '../jobs/settings.ts'
import { either, flag, listOf, object, oneOf, optional, type ValueOf } from '../shape.ts'
import { BackupCommand } from './backup-commands.ts'
import { name } from './fields.ts'
import { limits } from './limits.ts'
import { QueueCommand } from './queue-commands.ts'
import { ScheduleCommand } from './schedule-commands.ts'
import { SessionCommand } from './session-commands.ts'
import { Transaction, type TransactionChange } from './transaction.ts'

export const TableCommand = either(
  /**
   * Independent transactions, applied in order. No two of them change the same key or job. `digest` is set only if an
   * earlier release's `recover` rewrote the command, and identifies the original. See `Renumbered` in ../command.ts.
   */
  object({ op: oneOf('transactions'), list: listOf(Transaction, limits.transactionsPerEntry), digest: optional(name) }),
  /** Tells the store the time, and lets it do what is due. */
  object({ op: oneOf('sweep') }),
  object({ op: oneOf('limit-bytes'), maxBytes: isIndex }),
  /**
   * Reports whether the leader's disk is full. Workers may then be unable to save results, so `maxRun` times out no
   * job.
   */
  object({ op: oneOf('disk-full'), isFull: flag }),
  SessionCommand,
  QueueCommand,
  ScheduleCommand,
  BackupCommand,
  /**
   * Changes only the audit record, which lists the actions of operators. `isAction` marks an action outside the store,
   * such as a change of members.
   */
  object({ op: oneOf('note'), isAction: flag }),
)
export type TableCommand = ValueOf<typeof TableCommand>

const laterOps: Partial<Record<TableCommand['op'], number>> = {
  'disk-full': since.fullDisks,
  silence: since.silentSessions,
  'delete-queue': since.deletingQueues,
  'free-ids': since.keptIds,
  'end-pauses': since.timedPauses,
  backup: since.backupReports,
  'backup-copied': since.backupCopies,
  'pause-all': since.pausedRestores,
  resume: since.pausedRestores,
  'pause-schedule': since.pausedSchedules,
  note: since.audit,
}

/** The cluster version that a command needs. Below that version, every node treats the command as invalid. */
export function versionOf(command: TableCommand): number {
  return command.op === 'configure' ? versionOfSettings(command.settings) : (laterOps[command.op] ?? since.tables)
}

/**
 * Whether the command needs cluster version `since.jobTransactions`. In a log of an earlier version,
 * such a command is invalid on every node.
 */
export function needsJobTransactions(command: TableCommand): boolean {
  if (command.op === 'remove-jobs') return command.state === 'blocked'
  const isLater = (change: TransactionChange) =>
    change.op === 'finish'
      ? change.outcome === 'snoozed' || change.outcome === 'blocked' || change.outcome === 'lost'
      : change.op === 'take' || change.op === 'draw-number' || change.op === 'publish' || change.op.endsWith('-job')
  return (
    command.op === 'transactions' &&
    command.list.some(({ conditions, changes }) => conditions?.some(({ op }) => op === 'job') || changes.some(isLater))
  )
}

/** Whether the command sends a message to a job, which needs cluster version `since.messages`. */
export function needsMessages(command: TableCommand): boolean {
  return command.op === 'transactions' && command.list.some(({ changes }) => changes.some(({ op }) => op === 'send'))
}

// Logs each line of the audit record of operators once on each node. A start replays the Raft log, so a small file
// keeps the index of the last printed line. A node that was down prints the lines that it has missed.

import { constants, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { AuditLine } from '../store/audit/audit.ts'
import type { Logger } from './logger.ts'

/** The words that describe each audited action. `describeAction` appends the subject, such as a queue's name. */
export const actions = {
  'cancel-jobs': 'Cancel jobs of the queue',
  'remove-jobs': 'Cancel or delete jobs of the queue',
  'retry-jobs': 'Retry jobs of the queue',
  'run-jobs': 'Run delayed jobs of the queue',
  'configure-queue': 'Change settings of the queue',
  'delete-queue': 'Delete the queue',
  'set-schedule': 'Set the schedule',
  'delete-schedule': 'Delete the schedule',
  'run-schedule': 'Run the schedule',
  'pause-schedule': 'Pause the schedule',
  'resume-schedule': 'Resume the schedule',
  'resume-all': 'Resume all that a restore has paused',
  'delete-prefix': 'Delete the keys that begin with',
  'revoke-lock': 'Revoke the lock',
  'add-member': 'Add the member at',
  'remove-member': 'Remove the member',
  'promote-member': 'Promote the member',
  'demote-member': 'Demote the member',
  'set-voters': 'Limit the voters to',
  'transfer-leadership': 'Transfer leadership to',
  'skip-command': 'Skip the command',
  'redeliver-commands': 'Redeliver the commands after',
  'repair-instance': 'Repair the application of',
  'accept-answers': 'Accept the new answers of',
  'compare-instances': 'Compare the states of the application',
  erase: 'Erase deleted data',
  'take-snapshot': 'Take a snapshot',
  'download-backup': 'Download a backup',
} as const
export type ActionName = keyof typeof actions

type Told = Omit<AuditLine, 'index' | 'clusterTimeMs'>

export function describeAction({ action, subject, detail }: Told): string {
  const what = Object.hasOwn(actions, action) ? actions[action as ActionName] : action
  return [what, subject, detail === null ? null : `(${detail})`].filter((part) => part !== null).join(' ')
}

/** Logs one audit line. `index` is null for a line that is not in the Raft log, which only this node prints. */
export function printLine(logger: Logger, line: Told, index: number | null): void {
  const { action, subject, detail, count, by, node, state, atMs } = line
  const counted = count === null ? '' : `: ${count} changed`
  const doubt = count === null ? 'its outcome is unknown' : 'it was interrupted'
  const sentence = `${describeAction(line)}${counted}, by ${by} through ${node}${state === 'done' ? '' : `; ${doubt}`}`
  // The field `node` names the node that prints the line.
  const fields = { action, subject, detail, count, by, through: node, state, at: new Date(atMs).toISOString(), index }
  logger.info({ event: 'audit', ...fields }, sentence)
}

const positionName = 'audit-position'
const digits = 16

/**
 * Returns a function that logs the audit lines that it has not logged yet. A file keeps the last logged index. If that
 * file is missing, as after a restore, the lines through `lastIndex` count as logged.
 */
export function openAuditJournal(logger: Logger, directory: string, lastIndex: number) {
  const path = join(directory, positionName)

  function save(index: number): void {
    try {
      // Overwrite the file in place, so that a crash or a full disk leaves the earlier number, and never an empty file.
      const flag = constants.O_WRONLY | constants.O_CREAT
      writeFileSync(path, `${String(index).padStart(digits, '0')}\n`, { flag: flag as never, mode: 0o640 })
    } catch (error) {
      logger.warn({ error }, `Cannot write ${path}, so the next start may repeat or omit lines of the record here`)
    }
  }

  const saved = readPosition(path)
  let position = saved ?? lastIndex
  if (saved === null) save(position)

  return (lines: readonly AuditLine[]): void => {
    const fresh = lines.filter(({ index }) => index > position)
    for (const line of fresh) {
      printLine(logger, line, line.index)
      position = line.index
    }
    if (fresh.length > 0) save(position)
  }
}

function readPosition(path: string): number | null {
  try {
    const text = readFileSync(path, 'latin1').trim()
    return text.length === digits && /^\d+$/.test(text) ? Number(text) : null
  } catch {
    return null
  }
}

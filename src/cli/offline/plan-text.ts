// The plan of a restore in words for a tired person: what is kept, what is lost, and what to do with the listeners.

import { dirname } from 'node:path'
import { plural } from '../../common/words.ts'
import { otherDatabases, whichDumpsFit } from '../../server/base/dump-advice.ts'
import { describeHistory } from '../../server/recovery/backups/histories.ts'
import type { RestoreChoice } from '../../server/recovery/choice.ts'
import { describeMoment } from '../../server/recovery/plan.ts'

export interface PlanSummary {
  readonly keeps: string
  readonly loses: string
  readonly listeners: string | null
  /** The histories and files that were given and are left out. These lines are always shown. */
  readonly notUsed: readonly string[]
  /** The lines that only --verbose shows. */
  readonly details: readonly string[]
}

/** `listenerAt` is the position of the operator's dump, which the plan has accepted. */
export function summarizePlan(plan: RestoreChoice, listenerAt?: number): PlanSummary {
  const { members } = plan.backup.verified.metadata.configuration.configuration
  const cluster = ` of the cluster on ${members.map(({ peerAddress }) => peerAddress).join(', ')}`
  return {
    keeps: `Keeps every write${plan.otherHistories.length > 0 ? cluster : ''} through ${describeMoment(plan.last)}.`,
    loses: `Loses every later write${extentOfLoss(plan)}. ${consequences}`,
    listeners: plan.hasListeners ? aboutDumps(plan, listenerAt) : null,
    notUsed: notUsed(plan).map((line) => `Not used: ${line}`),
    details: details(plan),
  }
}

export function describeSummary({ keeps, loses, listeners, notUsed, details }: PlanSummary, verbose: boolean): string {
  return [keeps, loses, ...(listeners === null ? [] : [listeners]), ...notUsed, ...(verbose ? details : [])].join('\n')
}

/** The oldest position of a dump that is known to fit, with `--listener-at` if necessary. */
export function oldestPositionOf(plan: RestoreChoice): number {
  return (plan.kind === 'saved-log' ? plan.oldestPosition : null) ?? plan.positions?.first ?? 0
}

const consequences = 'Jobs that have finished since then run again, and a repeated request applies again.'

function extentOfLoss({ kind, last, end, losesCurrent, unusedFiles }: RestoreChoice): string {
  const current = losesCurrent ? ", also those in this node's current files" : ''
  if (end !== null && end.index > last.index) {
    const count = end.index - last.index
    return `${current}: at least ${plural(count, 'log entry', 'log entries')}, through ${new Date(end.timestampMs).toISOString()}`
  }
  const isUnknown = kind === 'saved-log' && unusedFiles.length === 0 && !losesCurrent
  return isUnknown ? '. These files do not show whether there were any' : current
}

function notUsed(plan: RestoreChoice): readonly string[] {
  const [file, ...others] = plan.unusedFiles
  const files =
    others.length === 0 ? `${file}, which seems` : `${file} and ${others.length} more (see --verbose), which seem`
  return [
    ...(plan.kind === 'backup' && plan.end !== null
      ? [`the log beside this backup. To keep its writes, restore the directory ${dirname(plan.backup.path)} instead.`]
      : []),
    ...plan.otherHistories.map((name) => `another history. To restore ${describeHistory(name)}`),
    ...(file === undefined ? [] : [`${files} to reach further.`]),
    ...plan.unusable.map((path) => `${path}, which cannot be loaded. An earlier backup and its log replace it.`),
  ]
}

function details(plan: RestoreChoice): readonly string[] {
  const { path, verified } = plan.backup
  const backup = `The backup is ${path}.`
  if (plan.kind === 'backup') return [backup]
  const { kept, skipped, lost } = plan.commands
  const entries = plan.last.index - verified.metadata.lastIncluded.index
  const place = plan.kind === 'node-log' ? plan.directory : dirname(path)
  return [
    backup,
    `The log in ${place} continues it, and is known to be committed through ${describeMoment(plan.end)}.`,
    `Entries replayed: ${entries}. Commands for the application: ${kept} kept, ${skipped} left out as skipped, ${lost} lost.`,
    ...(kept > 0 && plan.hasState
      ? ['Each instance of the application gets the state of the backup, and then the kept commands.']
      : []),
    ...plan.unusedFiles.slice(1).map((each) => `Not used: ${each}`),
  ]
}

function aboutDumps(plan: RestoreChoice, listenerAt: number | undefined): string {
  const fitting = `Listeners: ${whichDumpsFit(plan.positions ?? { first: 0, last: 0 })}.`
  return `${fitting}${listenerAt === undefined ? earlierDumps(plan) : ''} ${otherDatabases}.`
}

function earlierDumps(plan: RestoreChoice): string {
  const first = plan.positions?.first ?? 0
  if (first === 0) return ''
  if (plan.kind === 'node-log') return ' For an earlier dump, add --listener-at with its position.'
  const oldest = oldestPositionOf(plan)
  return oldest < first ? ` With --listener-at, a dump fits from position ${oldest} on.` : ''
}

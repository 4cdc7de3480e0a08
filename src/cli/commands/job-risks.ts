// What a command does before it forgets or repeats a job's work: a person at a terminal must agree, and a script gets
// a warning on standard error and continues.

import { maxJobsForWarning, owingStates, removalRiskOfMany, unknownRemovalRisk } from '../../common/begun-work.ts'
import { type ChangeJobsOptions, type JobInfo, type Queue, SidecarError } from '../../js/client/client.ts'
import type { CliEnvironment } from '../environment.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import { toJson } from '../number-text.ts'
import type { OutputOptions } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'

/**
 * Most characters of JSON that are read for a warning, for each state. Jobs come with their data, so 1,000 large ones
 * would take minutes. This is well within the node's first page.
 */
const maxLengthForWarning = 2 * 1024 * 1024

export type RiskOptions = OutputOptions & Pick<CliEnvironment, 'confirm' | 'stderr'>

/** Asks or warns, unless `risk` is null. Throws if the person declines. `advice` says how to avoid the risk. */
export async function agreeTo(
  risk: string | null,
  { confirm, stderr, json }: RiskOptions,
  advice?: string,
): Promise<void> {
  if (risk === null) return
  if (confirm === null) {
    const warning = advice === undefined ? risk : `${risk} ${advice}`
    stderr(`${json ? JSON.stringify({ warning: oneLine(warning) }) : `Warning: ${oneLine(warning)}`}\n`)
  } else if (!(await confirm(`${oneLine(advice === undefined ? risk : `${risk} ${advice}.`)} Continue?`))) {
    throw notConfirmed(advice === undefined ? 'Nothing was changed' : `Nothing was changed. ${advice}`)
  }
}

export function notConfirmed(message: string): CliFailure {
  return new CliFailure(cliExitCodes.refused, 'not-confirmed', message)
}

/**
 * Returns the warning before the matching jobs are cancelled or deleted, and how many unfinished jobs among them have
 * finished a step. Cancelling concerns no failed job.
 */
export async function surveyRemoval(queue: Queue, change: 'cancel' | 'delete', filter: ChangeJobsOptions) {
  const states = owingStates.filter((state) => (filter.state ?? state) === state)
  const seen: JobInfo[] = []
  const finished = { open: 0, failed: 0 }
  let isPartial = false
  let hasFailed = false
  try {
    for (const state of states.filter((each) => change === 'delete' || each !== 'failed')) {
      finished[state === 'failed' ? state : 'open'] += await queue.count({ ...filter, state, hasFinishedSteps: true })
      let read = 0
      let length = 0
      for await (const job of queue.list({ ...filter, state, pageSize: maxJobsForWarning })) {
        seen.push(job)
        length += toJson(job).length
        if (++read < maxJobsForWarning && length < maxLengthForWarning) continue
        isPartial = true
        break
      }
    }
  } catch (error) {
    // A node that cannot search in time must still cancel, because that may be how the operator relieves it.
    if (!(error instanceof SidecarError && ['too-many-streams', 'no-answer'].includes(error.code))) throw error
    isPartial = hasFailed = true
  }
  const risk = removalRiskOfMany({ change, seen, isPartial, withFinishedSteps: finished.open + finished.failed })
  return { risk: risk ?? (hasFailed ? unknownRemovalRisk(change) : null), withFinishedSteps: finished.open }
}

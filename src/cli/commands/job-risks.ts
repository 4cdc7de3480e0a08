// What a command does before it forgets or repeats a job's work: a person at a terminal must agree, and a script gets
// a warning on standard error and continues.

import { maxJobsForWarning, owingStates, removalRiskOfMany } from '../../common/begun-work.ts'
import { type ChangeJobsOptions, type JobInfo, type Queue, SidecarError } from '../../js/client/client.ts'
import type { CliEnvironment } from '../environment.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import type { OutputOptions } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import { lacksFilter } from './job-filters.ts'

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
  } else if (!(await confirm(`${oneLine(risk)} Continue?`))) {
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
  for (const state of states.filter((each) => change === 'delete' || each !== 'failed')) {
    let read = 0
    try {
      for await (const job of queue.list({ ...filter, state, pageSize: maxJobsForWarning })) {
        seen.push({ ...job, data: undefined })
        if (++read === maxJobsForWarning) break
      }
      isPartial ||= read === maxJobsForWarning
      finished[state === 'failed' ? state : 'open'] += await queue.count({ ...filter, state, hasFinishedSteps: true })
    } catch (error) {
      // A node that cannot search must still cancel.
      const isBusy = error instanceof SidecarError && error.code === 'too-many-streams'
      if (!isBusy && !lacksFilter(error, 'hasFinishedSteps')) throw error
      isPartial ||= isBusy
    }
  }
  const risk = removalRiskOfMany({ change, seen, isPartial, withFinishedSteps: finished.open + finished.failed })
  return { risk, withFinishedSteps: finished.open }
}

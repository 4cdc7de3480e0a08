// What a command does before it forgets or repeats a job's work: a person at a terminal must agree. A script gets a
// warning if the command names what happens, and is refused if a flag must make a choice.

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

/** Asks or warns, unless `risk` is null. Throws if the person declines. */
export async function agreeTo(risk: string | null, { confirm, stderr, json }: RiskOptions): Promise<void> {
  if (risk === null) return
  if (confirm === null) stderr(`${json ? JSON.stringify({ warning: oneLine(risk) }) : `Warning: ${oneLine(risk)}`}\n`)
  else if (!(await confirm(`${oneLine(risk)} Continue?`))) throw notConfirmed('Nothing was changed')
}

/** A choice that the node needs before it repeats work. */
export interface Choice {
  /** The code with which the node refuses a change that lacks the choice. */
  readonly code: string
  /** Names the flags that make the choice. */
  readonly advice: string
}

/** Resolves if a person accepts the risk. Otherwise it throws, also in a script. */
export async function requireConsent(risk: string, { code, advice }: Choice, confirm: RiskOptions['confirm']) {
  if (confirm === null)
    throw new CliFailure(cliExitCodes.refused, code, `Nothing was changed. ${oneLine(risk)} ${advice}`)
  if (!(await confirm(`${oneLine(risk)} Continue?`))) throw notConfirmed(`Nothing was changed. ${advice}`)
}

/** Rethrows the error. The node may find a risk that the command has not seen, and its refusal names no flags. */
export function throwWithFlags(error: unknown, { code, advice }: Choice): never {
  if (!(error instanceof SidecarError) || error.code !== code) throw error
  throw new CliFailure(cliExitCodes.refused, code, `Nothing was changed, because work may be repeated. ${advice}`)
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

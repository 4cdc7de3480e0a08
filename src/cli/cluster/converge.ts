// The loop of every changing command: observe, plan, ask, and carry out, until the plan is empty.

import { messageOf } from '../../server/base/errors.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import { carriesSecrets, withKeepWords } from './kept-secrets.ts'
import type { Sightings } from './observe/report.ts'
import {
  type CommandPlan,
  type DataSource,
  type PlannedLoss,
  PlanRefusal,
  type PlanStep,
  refusePlan,
  type SourceTrial,
  type SourceTrials,
  type TrialOutcome,
} from './plan/plan.ts'
import { describeSudoLogs } from './sudo-log.ts'

export interface MachineAccess {
  observe(): Promise<Sightings>
  tryOut(trial: SourceTrial): Promise<TrialOutcome>
  /** Names those of these machines whose sudo may log what travels, with the line for sudoers. */
  sudoLogs(ids: readonly string[]): Promise<readonly string[]>
  /** The machines that `fetchSecrets` would ask. */
  sourcesOf(value: unknown, receivers: readonly string[]): readonly string[]
  /** Fetches the secrets for which `value` has only placeholders, from the `receivers` if they have them. */
  fetchSecrets(value: unknown, receivers: readonly string[]): Promise<unknown>
  carryOut(step: PlanStep): Promise<void>
}

export interface Convergence {
  readonly machines: MachineAccess
  /** `isRepeat`: a whole plan has run, so flags such as --restart have done their work. */
  plan(seen: Sightings, known: { readonly trials: SourceTrials; readonly isRepeat: boolean }): CommandPlan | SourceTrial
  /** Null for a dry run. */
  readonly agrees: (() => Promise<boolean>) | null
  readonly allowsSudoLog: boolean
  say(line: string): void
  /** Waits about a second. */
  pause(): Promise<void>
}

/** No command needs more than five plans, unless something else changes the machines. */
const maxPlans = 8
/** How often the command looks again while it waits for an election. */
const maxLooks = 20

/** Resolves with the last view of the machines. */
export async function converge(options: Convergence): Promise<Sightings> {
  const { machines, agrees, say } = options
  const trials: SourceTrials[number][] = []
  const shown = new Set<string>()
  let isRepeat = false
  let count = 0
  let agreed: PlannedLoss | undefined
  for (let plans = 0; plans < maxPlans; plans++) {
    const { seen, plan } = await observeAndPlan(options, { trials, isRepeat, count })
    const steps = plan.stages.flat()
    // Waiting and backups harm nothing, so they need no second consent.
    const isNews = (step: PlanStep) => !shown.has(linesOf(step)) && !['wait', 'back-up'].includes(step.action.type)
    const hasNews = steps.length > 0 && (plans === 0 || steps.some(isNews))
    const { loss } = plan
    // The operator has agreed to lose the writes until the nodes stop. A question now would only prolong the outage.
    const isAgreed = loss !== undefined && loss.scope === agreed?.scope
    const asks = hasNews || (loss !== undefined && !isAgreed)
    if (hasNews) say(`${plans === 0 ? 'Plan' : '\nFurther steps'}:\n${steps.map(linesOf).join('\n')}\n`)
    for (const note of plan.notes)
      if (isAgreed && note === loss.note) {
        if (loss.entries !== agreed?.entries)
          say(`The nodes have stopped, and the count of lost entries is now ${loss.entries}.`)
      } else if (!shown.has(note) && (asks || !isRepeat)) say(note)
    agreed = loss
    for (const line of [...steps.map(linesOf), ...plan.notes]) shown.add(line)
    const receivers = steps.filter(({ action }) => carriesSecrets(action)).map(({ on }) => on)
    // The forecast counts too, so that the refusal comes before the first step.
    const sources = machines.sourcesOf(actionsOf(steps), receivers)
    const restorers = steps.flatMap(({ on, action }) =>
      action.type === 'begin' ? backupReceiver(on, action.source) : [],
    )
    const refusal = await whyNotThrough([...receivers, ...sources, ...restorers], options)
    if (refusal !== null && agrees === null) say(`Without --dry-run, the command would refuse:\n${refusal}`)
    else if (refusal !== null) refusePlan(`${refusal}\n${outcomeAfter(count)}`)
    if (steps.length === 0 || agrees === null) {
      say(steps.length > 0 ? 'This was a dry run, so nothing was changed.' : count > 0 ? 'Done.' : 'Nothing to do.')
      return seen
    }
    if (asks && !(await agrees())) refusePlan(outcomeAfter(count))
    const stages = plan.stages.slice(0, plan.certainStages)
    // An early step may replace a secret that a later one needs.
    await machines.fetchSecrets(actionsOf(stages.flat()), receivers)
    for (const stage of stages) {
      for (const { on, what } of stage) say(`${++count}. ${on}: ${what}`)
      await carryOutAll(machines, stage)
    }
    isRepeat ||= plan.certainStages === undefined
  }
  return refusePlan('The machines keep differing from the file. Run `raft-sidecar cluster status` to see why.')
}

function outcomeAfter(steps: number): string {
  return steps === 0 ? 'Nothing was changed.' : 'The work is unfinished. Run `raft-sidecar cluster status`.'
}

/** Returns null if secrets and backups may travel through the root shells of these machines. */
async function whyNotThrough(ids: readonly string[], { machines, allowsSudoLog }: Convergence): Promise<string | null> {
  const findings = allowsSudoLog ? [] : await machines.sudoLogs(ids)
  return findings.length > 0 ? describeSudoLogs(findings) : null
}

/** The machine that is sent the files of `--backup`, if any. */
function backupReceiver(on: string | null, source: DataSource): readonly string[] {
  return on !== null && source.kind === 'restore' && source.backup !== null ? [on] : []
}

/** `count` is the number of steps that have run. */
async function observeAndPlan(
  options: Convergence,
  { trials, isRepeat, count }: { trials: SourceTrials[number][]; isRepeat: boolean; count: number },
) {
  const { machines, plan, say, pause } = options
  let seen = await machines.observe()
  for (let looks = 1; ;) {
    try {
      const planned = plan(seen, { trials, isRepeat })
      if ('stages' in planned) return { seen, plan: withoutHeldSecrets(planned, seen) }
      const refusal = await whyNotThrough(backupReceiver(planned.on, planned.source), options)
      if (refusal !== null) refusePlan(`${refusal}\n${outcomeAfter(count)}`)
      say(planned.on ? `Checking what ${planned.on} can ${planned.source.kind}.` : 'Checking the files of --backup.')
      trials.push({ ...planned, outcome: await machines.tryOut(planned) })
    } catch (error) {
      if (!(error instanceof PlanRefusal && error.mayPass) || looks++ >= maxLooks) throw error
      if (looks === 3) say('Waiting for the nodes to settle.')
      await pause()
      seen = await machines.observe()
    }
  }
}

function withoutHeldSecrets(plan: CommandPlan, seen: Sightings): CommandPlan {
  const shortened = (step: PlanStep) => ({ ...step, action: withKeepWords(step.action, seen.get(step.on)) })
  return { ...plan, stages: plan.stages.map((stage) => stage.map(shortened)) }
}

/** The details of a step may have placeholders too, but those are only printed. */
function actionsOf(steps: readonly PlanStep[]) {
  return steps.map(({ action }) => action)
}

/** Lets every step of the stage end, so that one bad machine does not keep the others from starting. */
async function carryOutAll(machines: MachineAccess, stage: readonly PlanStep[]): Promise<void> {
  const failures: string[] = []
  const run = (step: PlanStep) =>
    machines.carryOut(step).catch((error) => failures.push(`Failed on ${step.on} (${step.what}): ${messageOf(error)}`))
  await Promise.all(stage.map(run))
  if (failures.length === 0) return
  const next =
    'If the file has a mistake, correct it. Otherwise fix the cause on that machine. Then run the same command again, which continues where it has stopped.'
  throw new CliFailure(cliExitCodes.refused, 'step-failed', `${failures.join('\n')}\n${next}`)
}

function linesOf({ on, what, details = [] }: PlanStep): string {
  return [`  ${on}: ${what}`, ...details].join('\n        ')
}

// One attempt of a job: what its handler sees, and how its outcome reaches the cluster. This code never asks for
// another attempt after a handler has succeeded. It resends the result until the cluster accepts it, or fails the job
// permanently.

import type { SessionEvents } from '../../../server/api/sessions/session-stream.ts'
import type { OnError } from '../calls/reports.ts'
import { jsonOf } from '../calls/request.ts'
import type { TransactionChange } from '../changes.ts'
import { failedWith, ownError, type SidecarError } from '../error.ts'
import { exactJson } from '../exact-json.ts'
import type { Transactions } from '../transactions.ts'
import type { JobContext, JobHandler, WaitOptions } from './context.ts'
import { errorTextOf, stepErrorOf } from './error-text.ts'
import {
  type FailedOutcome,
  FinishChanges,
  failureOf,
  finishJson,
  isFinal,
  type JobToken,
  type RunResult,
  replacementOf,
  unstorable,
} from './outcomes.ts'
import { Resends } from './resends.ts'
import { hasTracer, inTrace, type SpanError } from './trace.ts'
import { forNewerWorker } from './workflow/hold.ts'
import type { StopPoint } from './workflow/missing-calls.ts'
import type { WorkerParts } from './workflow/owner.ts'
import { hasSaved, hasSavedAny, jobVersionOf } from './workflow/version.ts'
import { Workflow } from './workflow/workflow.ts'

/** A handler throws this error to release its job when its worker is stopping. That costs no attempt. */
export class GiveBack extends Error {}

/** Wraps what a handler has thrown, because the thrown value may be undefined. */
interface Thrown {
  readonly error: unknown
}

/**
 * One attempt of a job in this process. It runs the handler, serves as the handler's context, and sends the outcome.
 */
export class RunningAttempt implements JobContext {
  readonly job: SessionEvents['job']
  /**
   * The state of the attempt. `open`: the handler runs. `aborted`: the worker is stopping, and releases the job when
   * the handler has returned. `finishing`: the outcome is being sent. `cancelled`: the cluster wants no outcome, but
   * the job blocks its group until `freePlace`. `over`: nothing is left to send.
   */
  state: 'open' | 'aborted' | 'finishing' | 'cancelled' | 'over' = 'open'
  version = 1
  readonly #text: string
  #parts: WorkerParts | undefined
  #hasReturned = false
  /** The error that has failed the attempt. */
  #error: unknown
  #changes: FinishChanges | undefined
  #workflow: Workflow | undefined
  #abort: AbortController | undefined

  constructor(job: SessionEvents['job'], text: string) {
    this.job = job
    this.#text = text
  }

  /**
   * The attempt's abort signal. It is created on first use, because that is expensive and most handlers never read it.
   */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController()
    return this.#abort.signal
  }

  /** Returns the handler's function `saved`, which says whether an earlier run has saved a step or begun a wait. */
  get saved(): JobContext['saved'] {
    return (name) => hasSaved(this.job, name)
  }

  /** Returns the handler's function `onFinish`, which adds changes to the transaction that saves the job or step. */
  get onFinish(): JobContext['onFinish'] {
    return this.#addChanges.bind(this)
  }

  /** Returns the handler's function `progress`, which sets the job's progress. */
  get progress(): JobContext['progress'] {
    return (value) => handled(this.#ownWorkflow().progress(value))
  }

  /** Returns the handler's function `snooze`, which ends the attempt and runs the job again later. */
  get snooze(): JobContext['snooze'] {
    return (duration) => handled(this.#ownWorkflow().snooze(duration))
  }

  /** Returns the handler's function `step`, which runs work and saves its result for later attempts. */
  get step(): JobContext['step'] {
    return (name, work, options) => handled(this.#ownWorkflow().step(name, work, options)) as Promise<never>
  }

  /** Returns the handler's function `sleep`, which suspends the job for a time. */
  get sleep(): JobContext['sleep'] {
    return (name, duration) => handled(this.#ownWorkflow().sleep(name, duration))
  }

  /** Returns the handler's function `waitFor`, which suspends the job until a message arrives or a timeout. */
  get waitFor(): JobContext['waitFor'] {
    return (name, options) => handled(this.#ownWorkflow().waitFor(name, options)) as Promise<never>
  }

  /** Returns the handler's function `waitForAny`, which waits for the first of several messages. */
  get waitForAny(): JobContext['waitForAny'] {
    return (name: string, messages: readonly string[], options: WaitOptions) =>
      handled(this.#ownWorkflow().waitForAny(name, messages, options)) as Promise<never>
  }

  /** Returns the handler's function `children`, which adds child jobs and waits for their results. */
  get children(): JobContext['children'] {
    return (name, jobs) => handled(this.#ownWorkflow().children(name, jobs)) as Promise<never>
  }

  /** Returns the handler's function `together`, which runs branches in parallel until all have ended. */
  get together(): JobContext['together'] {
    return (...branches) => handled(this.#ownWorkflow().together(branches)) as Promise<never>
  }

  /** Whether the application's code has ended, so that the attempt waits only for the cluster. */
  get hasWorkEnded(): boolean {
    return this.#workflow?.hasEnded ?? this.#hasReturned
  }

  /** Aborts the handler's signal with this reason. */
  abort(reason: SidecarError): void {
    this.#abort ??= new AbortController()
    this.#abort.abort(reason)
  }

  /** Tells the workflow that the application's handler has returned. Its `around` wrapper may still be running. */
  handlerReturned(): void {
    this.#workflow?.handlerReturned()
  }

  /**
   * Runs the handler and resolves with its outcome, or with null when the handler gives the job back. Never rejects.
   */
  run(handler: JobHandler, parts: WorkerParts): Promise<RunResult | null> {
    this.#parts = parts
    const ofWorker = parts.version
    this.version = jobVersionOf(this.job, ofWorker)
    const hold =
      this.version > ofWorker ? forNewerWorker({ ofJob: this.version, ofWorker }) : parts.spoiledJobs.holdOf(this.#text)
    if (hold !== undefined) return Promise.resolve(hold)
    if (!hasTracer()) return this.#run(handler, parts)
    const errorOf = (outcome: RunResult | null) => this.#spanErrorOf(outcome)
    return inTrace(this.job, () => this.#run(handler, parts), errorOf)
  }

  /**
   * Returns the error for the attempt's tracing span. A timeout counts as an error, although the handler's outcome is
   * ignored then.
   */
  #spanErrorOf(outcome: RunResult | null): SpanError | undefined {
    const reason: SidecarError | undefined = this.#abort?.signal.reason
    if (reason?.code === 'job-timed-out') return { type: reason.code, message: reason.message }
    if (outcome?.kind !== 'failed') return undefined
    const { code, name } = stepErrorOf(this.#error)
    return { type: String(code ?? name), message: outcome.error }
  }

  /** Runs the handler, waits for its remaining steps, and resolves with the outcome. Null if there is none to send. */
  async #run(handler: JobHandler, parts: WorkerParts): Promise<RunResult | null> {
    const { json } = parts.caller
    let result: unknown
    let thrown: Thrown | undefined
    try {
      if (json !== exactJson) {
        const { data, meta } = json.parse(this.#text) as SessionEvents['job']
        Object.assign(this.job, { data }, meta && { meta })
      }
      result = await handler(this.job, this)
    } catch (error) {
      thrown = { error }
    }
    // If earlier runs have saved steps, check for skipped steps even when this run has made no call.
    const workflow = this.#workflow ?? (hasSavedAny(this.job) ? this.#ownWorkflow() : undefined)
    this.#hasReturned = true
    if (workflow?.interruption !== undefined) thrown ??= { error: workflow.interruption }
    if (workflow !== undefined) await workflow.close(this.#endOf(workflow, thrown))
    if (workflow?.hasSpoiledWork && workflow.suspension) parts.spoiledJobs.add(this.#text, workflow.suspension)
    if (this.state !== 'open') return null
    return this.#outcomeOf(result, thrown, parts)
  }

  /**
   * Describes how the handler has ended, if that would end the job. Returns undefined if the job continues in any case.
   */
  #endOf(workflow: Workflow, thrown: Thrown | undefined): StopPoint | undefined {
    if (thrown === undefined) return { action: 'returned' }
    if (workflow.suspension !== null || thrown.error instanceof GiveBack) return undefined
    const { retryIn, error } = workflow.failureOf(thrown.error)
    return retryIn === 'never' || this.job.lastAttempt ? { action: 'failed', detail: ` (${error})` } : undefined
  }

  /**
   * Turns what the handler has returned or thrown into the attempt's outcome. Null if the handler gives the job back.
   */
  #outcomeOf(result: unknown, thrown: Thrown | undefined, { caller: { json }, report }: WorkerParts): RunResult | null {
    const forced = this.#workflow?.forcedFailure
    if (forced !== undefined) {
      this.#error = forced.error
      report(forced.error, this.job)
      return forced.outcome
    }
    if (this.#workflow?.suspension) return this.#workflow.suspension
    if (thrown !== undefined) {
      if (thrown.error instanceof GiveBack) return null
      this.#error = thrown.error
      report(thrown.error, this.job)
      return this.#workflow?.failureOf(thrown.error) ?? failureOf(thrown.error)
    }
    try {
      const fields = result === undefined ? '' : `,"result":${jsonOf(json, result)}`
      return { kind: 'done', line: finishJson(this.job, fields, this.#changes?.text(json)) }
    } catch (error) {
      const failure = unstorable(`its result or a change of onFinish is not JSON: ${errorTextOf(error).error}`)
      this.#error = new TypeError(failure.error, { cause: error })
      report(this.#error, this.job)
      return failure
    }
  }

  /** Returns this attempt's workflow, and creates it on first use. */
  #ownWorkflow(): Workflow {
    if (this.#workflow !== undefined) return this.#workflow
    this.#workflow = new Workflow(this, this.#parts as WorkerParts)
    if (this.#hasReturned) void this.#workflow.close()
    return this.#workflow
  }

  /** Sends the outcome until the cluster has it, or no longer wants it. Never rejects. */
  async finish(transactions: Transactions, report: OnError, outcome: RunResult = { kind: 'released' }): Promise<void> {
    this.state = 'finishing'
    const resends = new Resends('the outcome', (error) => report(error, this.job))
    // Whether a send has failed on a full store. The cluster may then take the job away, which is not reported as a
    // further error.
    let lacksRoom = false
    while (this.state === 'finishing') {
      try {
        await transactions.sendForAttempt(this.#transactionOf(outcome))
        return this.#accepted(outcome, report)
      } catch (error) {
        if (outcome.kind === 'done' && this.#mayBeAboutOtherJob(error)) {
          // The refusal may be about another job, which a change from `onFinish` finishes. So fail this job, without
          // those changes. If the refusal was about this job after all, the failure is refused too.
          outcome = replacementOf(outcome, error) as FailedOutcome
          continue
        }
        // An earlier copy of this finish has reached the cluster.
        if (failedWith(error, 'job-finished')) return this.#accepted(outcome, report)
        if (failedWith(error, 'job-passed-on') || failedWith(error, 'client-closed')) {
          if (failedWith(error, 'job-passed-on') && outcome.kind !== 'released' && !lacksRoom) report(error, this.job)
          this.state = 'over'
          return
        }
        const replacement = isFinal(error) ? replacementOf(outcome, error) : null
        if (replacement !== null) {
          report(error, this.job)
          outcome = replacement
          continue
        }
        lacksRoom ||= failedWith(error, 'store-full')
        await resends.pauseAfter(error)
      }
    }
  }

  /**
   * Ends the attempt once the cluster has its outcome, and warns of a follow-up job dropped for having this job's id.
   */
  #accepted({ kind }: RunResult, report: OnError): void {
    this.state = 'over'
    const { queue, id } = this.job
    if (kind !== 'done' || !this.#changes?.list.some((one) => 'addJob' in one && one.addJob === queue && one.id === id))
      return
    const message = 'The follow-up job was not added, because it has the id of this job: give it another id, or none'
    report(ownError('follow-up-dropped', message), this.job)
  }

  /** Whether the refusal may concern another job, because a change from `onFinish` finishes a job too. */
  #mayBeAboutOtherJob(error: unknown): boolean {
    const isAboutJob = failedWith(error, 'job-finished') || failedWith(error, 'job-passed-on')
    return isAboutJob && this.#changes?.list.some((change) => 'finishJob' in change) === true
  }

  /** Implements `onFinish`: collects changes for the step whose work is calling, or otherwise for the job's finish. */
  #addChanges(...changes: readonly TransactionChange[]): void {
    const ofStep = this.#workflow?.changesOfStep
    if (ofStep === undefined && this.#hasReturned && !this.signal.aborted)
      throw new TypeError('Cannot add changes to a job that is finished: call onFinish before the handler returns')
    this.#changes ??= new FinishChanges()
    const collected = ofStep ?? this.#changes
    collected.add(changes)
  }

  /** Returns the JSON of the transaction that ends the attempt with this outcome. */
  #transactionOf(outcome: RunResult): string {
    if (outcome.kind === 'done') return outcome.line
    if (outcome.kind === 'released') return finishJson(this.job, releaseField)
    if (outcome.kind === 'suspended') return finishJson(this.job, `,${JSON.stringify(outcome.fields).slice(1, -1)}`)
    const { error, stack, retryIn, step, failedStep, workDone, undone = [] } = outcome
    const deleteMeta = undone.length > 0 ? undone : undefined
    const fields = { error, stack, retryIn, step, failedStep, workDone, deleteMeta }
    return finishJson(this.job, `,${JSON.stringify(fields).slice(1, -1)}`)
  }
}

const releaseField = ',"release":true'

/**
 * Tells the cluster that the handler of a cancelled attempt has stopped, so that the next job of its group may start.
 * The cluster always answers with an error, which is ignored. Without this call, the group waits for 10 s.
 */
export async function freePlace(transactions: Transactions, job: JobToken): Promise<void> {
  await transactions.sendForAttempt(finishJson(job, releaseField)).catch(() => {})
}

/**
 * Keeps the promise's rejection from ending the process. A handler may never await it, because another promise has
 * rejected first.
 */
function handled<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => {})
  return promise
}

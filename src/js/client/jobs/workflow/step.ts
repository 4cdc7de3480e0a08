// One call of `step`: it replays the saved outcome, or runs the work once and saves what came of it.
// The first run gets its result or error from the record too, so the handler cannot tell the runs apart.

import { prefixes, type StepError } from '../../../../common/workflow.ts'
import { jsonOf } from '../../calls/request.ts'
import { failedWith, JobError } from '../../error.ts'
import type { StepContext } from '../context.ts'
import { errorTextOf, stepErrorOf } from '../error-text.ts'
import { shortErrorLength } from '../outcomes.ts'
import { numberOf, ResultSaveError, SaveError } from './records.ts'
import type { CallSite, HandlerRun } from './run.ts'
import { stepBackoffMs, type Tries } from './tries.ts'
import { isOpen, type Next } from './waits.ts'
import { StepWork } from './work.ts'

export interface StepCall extends CallSite {
  /** The name under which the step's records are saved. */
  readonly name: string
  readonly act: (context: StepContext) => unknown
  readonly tries: Tries | null
  /** Whether every later run of the same code makes this call too. */
  readonly isSure: boolean
}

/** What a step's saved record says about all its attempts so far. */
interface Tried {
  readonly ms: readonly [startMs: number, endMs: number]
  readonly attempts: number
}

/** One call of `step` in one run of the handler. */
export class Step {
  readonly #run: HandlerRun
  readonly #call: StepCall
  readonly #what: string

  constructor(run: HandlerRun, call: StepCall) {
    this.#run = run
    this.#call = call
    this.#what = `the step ${JSON.stringify(call.name)}`
  }

  /** Replays the step's saved outcome, or runs its work. Resolves with the result, or with a backoff to wait for. */
  async next(): Promise<Next<unknown>> {
    const { records, order, owner, parts } = this.#run
    const { name } = this.#call
    const success = records.get('success', name)
    if (success !== undefined) return { value: await order.add(numberOf(success), Promise.resolve(success.result)) }
    const failure = records.get('failure', name)
    if (failure !== undefined) throw this.#final(await order.add(numberOf(failure), Promise.resolve(failure.error)))
    // Another wait has woken the job during this step's backoff. The store knows when the backoff ends, and ignores the
    // duration.
    if (isOpen(owner.job, 'backoff', name)) return { wait: { kind: 'backoff', name, durationMs: 0 } }
    const admission = this.#call.admit()
    if (admission !== undefined) await admission
    // Without a confirmed session, the job may have been cancelled or passed on long ago. The node sends such news
    // before the next confirmation.
    while (!parts.session.isValid) {
      await parts.session.nextConfirmation(owner.signal)
      owner.signal.throwIfAborted()
    }
    return await this.#try()
  }

  /** Runs the step's work once, and saves its result. Resolves with that result, or with a backoff after a failure. */
  async #try(): Promise<Next<unknown>> {
    const { records, order, owner } = this.#run
    const { name, act, tries, scope } = this.#call
    const earlier = records.get('tries', name)
    const startMs = Number(earlier?.ms?.[0] ?? Date.now())
    const attempts = Number(earlier?.attempts ?? 0) + 1
    const tried = (): Tried => ({ ms: [startMs, Date.now()], attempts })
    const work = new StepWork(owner, name, tries === null ? scope.unsaved.isLastTry : attempts >= tries.count)
    let result: unknown
    try {
      result = await work.run(act)
      if (work.interruption !== undefined) throw work.interruption
    } catch (error) {
      const cause = work.refusedFallback === undefined ? error : work.refusedFallback.error
      if (work.holdError === undefined) return await this.#handleWorkError(cause, work, tried())
    }
    if (work.holdError !== undefined) {
      scope.holdError = work.holdError
      throw work.holdError
    }
    return { value: await order.addNew((n) => this.#saveResult(n, result, work, tried())) }
  }

  /**
   * Saves the work's error as a final failure or a failed attempt, or rethrows it unsaved. May resolve with a backoff.
   */
  async #handleWorkError(error: unknown, work: StepWork, tried: Tried): Promise<Next<never>> {
    const { order, owner, errors } = this.#run
    const { name, tries, scope, branch } = this.#call
    // The end of the attempt has stopped the work, so the error says nothing about the step.
    if (owner.signal.aborted || failedWith(error, 'job-suspended')) throw error
    const origins = errors.originsOf(error)
    if (error instanceof SaveError || origins.some(({ kind }) => kind === 'mistake')) throw error
    const isFinal =
      (error instanceof JobError && error.retryIn === 'never') ||
      origins.some((origin) => origin.kind === 'final' && origin.scope === work) ||
      (tries !== null && tried.attempts >= tries.count)
    const save = () => {
      // A retry of this step must also run the nested steps again whose failures have made it fail.
      const deleteMeta = [...this.#triesEntriesToDelete, ...work.undoableEntries]
      return order.addNew((n) => this.#saveError('failure', { n, ...tried, sure: this.#sure }, error, deleteMeta))
    }
    if (isFinal) throw this.#final(await save())
    if (tries !== null) {
      await this.#saveError('tries', { ...tried, sure: this.#sure }, error, [])
      return { wait: { kind: 'backoff', name, durationMs: stepBackoffMs(tries, tried.attempts, error) } }
    }
    await order.addNew(async () => {})
    scope.unsaved.all.push({ step: name, error, save })
    branch.hasUnsavedError = true
    throw errors.note(error, { kind: 'unsaved', step: name })
  }

  /** Saves the step's result, and resolves with it in the form that later runs will get. */
  async #saveResult(n: number, result: unknown, work: StepWork, { ms, attempts }: Tried): Promise<unknown> {
    const { json } = this.#run.parts.caller
    const { name } = this.#call
    const head = JSON.stringify({ n, ms, attempts: attempts > 1 ? attempts : undefined, sure: this.#sure })
    let text: string
    let changes: string
    let saved: unknown
    try {
      text = result === undefined ? head : `${head.slice(0, -1)},"result":${jsonOf(json, result)}}`
      saved = Object(json.parse(text)).result
      changes = work.changes.text(json)
    } catch (cause) {
      throw new ResultSaveError(
        this.#what,
        `its result or a change of onFinish is not JSON: ${errorTextOf(cause).error}`,
      )
    }
    const deleteMeta = this.#triesEntriesToDelete
    await this.#run.records.write({ what: this.#what, kind: 'success', name, text, deleteMeta, changes })
    return saved
  }

  /** Saves the step's error, and resolves with it in the form that later runs will get. */
  async #saveError(kind: 'failure' | 'tries', head: object, thrown: unknown, deleteMeta: string[]): Promise<StepError> {
    const write = async (error: StepError) => {
      const text = JSON.stringify({ ...head, error })
      await this.#run.records.write({ what: this.#what, kind, name: this.#call.name, text, deleteMeta })
      return error
    }
    const { stack, ...error } = stepErrorOf(thrown)
    try {
      return await write(stack === undefined ? error : { ...error, stack })
    } catch (refusal) {
      if (!(refusal instanceof SaveError)) throw refusal
      return await write({ ...error, message: error.message.slice(0, shortErrorLength) })
    }
  }

  /**
   * The record's flag that every later run must make this call too. It is undefined instead of false, so JSON omits it.
   */
  get #sure(): true | undefined {
    return this.#call.isSure || undefined
  }

  /**
   * The meta entry with this step's failed attempts, if there is one. It is deleted when the step's outcome is saved.
   */
  get #triesEntriesToDelete(): string[] {
    const { name } = this.#call
    return this.#run.records.get('tries', name) === undefined ? [] : [prefixes.tries + name]
  }

  /**
   * Builds the JobError for a saved failure, and notes that a retry of the job may run the step again. Call it at the
   * moment when the handler gets the failure.
   */
  #final(saved: StepError): JobError {
    const { name: step, scope } = this.#call
    const { name = 'JobError', message, code, stack }: Partial<StepError> = Object(saved)
    const error = Object.assign(new JobError(String(message), { retryIn: 'never', code }), { name })
    if (stack !== undefined) error.stack = stack
    scope.undoable.add(step)
    return this.#run.errors.note(error, { kind: 'final', step, scope, stack })
  }
}

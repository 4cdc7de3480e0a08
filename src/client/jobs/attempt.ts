// One attempt of a job: what its handler sees, and how its outcome reaches the cluster. A handler that has succeeded
// never gets another attempt from here: its outcome is kept until it is accepted, or it fails the job for good.

import type { SessionEvents } from '../../api/sessions/session-stream.ts'
import type { Job } from '../answers.ts'
import type { OnError } from '../calls/reports.ts'
import { jsonOf } from '../calls/request.ts'
import { pause } from '../calls/waiting.ts'
import { hasCode, JobError, ownError, SidecarError } from '../error.ts'
import { exactJson, type Json } from '../exact-json.ts'
import { changeOf, durationText, type TransactionChange, type Transactions } from '../transactions.ts'
import { type ErrorText, errorTextOf, maxErrorLength } from './error-text.ts'

export interface JobContext {
  /** Aborts when the job is cancelled, has timed out, or goes to another worker. Its outcome no longer counts then. */
  readonly signal: AbortSignal
  /** Adds changes that take effect in one step with the result, and not at all if the attempt fails. */
  readonly onFinish: (...changes: readonly TransactionChange[]) => void
}

export type JobHandler<Data = unknown, Result = unknown> = (
  job: Job<Data>,
  context: JobContext,
) => Result | Promise<Result>

/** The handler of a worker that is stopping throws it to release its job, which costs no attempt. */
export class GiveBack extends Error {}

type Failure = ErrorText & { readonly kind: 'failed'; readonly retryIn: string | undefined }
/** `line` is the transaction. */
type Outcome = { readonly kind: 'done'; readonly line: string } | Failure | { readonly kind: 'released' }

/** The cluster version whose nodes take the field `stack`. */
const stackVersion = 9
const firstPauseMs = 250
/** A refusal by the store is an entry in the log, so repeats slow down. */
const longestPauseMs = 2000
/** For a sidecar whose MAX_COMMAND_BYTES is too small for a whole error. */
const shortErrorLength = 100

/** Refusals that no repeat of the same outcome can change. */
const finalCodes: ReadonlySet<string> = new Set([
  'invalid-command',
  'invalid-parameter',
  'key-not-found',
  'session-ended',
  // A queue may become free, but `maxRun` would run the job again meanwhile.
  'too-many-queues',
  'job-ambiguous',
])

export class Attempt implements JobContext {
  readonly job: SessionEvents['job']
  /**
   * `aborted`: the worker stops, and releases the job when the handler has returned. `finishing`: the outcome is on its
   * way. `cancelled`: the cluster wants no outcome, but keeps the place of the job until `freePlace`. `over`: nothing
   * is left to send.
   */
  state: 'open' | 'aborted' | 'finishing' | 'cancelled' | 'over' = 'open'
  readonly #text: string
  readonly #changes: TransactionChange[] = []
  #abort: AbortController | undefined

  constructor(job: SessionEvents['job'], text: string) {
    this.job = job
    this.#text = text
  }

  /** Creating a signal costs more than all else that a job needs, and most handlers do not read it. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController()
    return this.#abort.signal
  }

  get onFinish(): JobContext['onFinish'] {
    return this.#addChanges.bind(this)
  }

  abort(reason: SidecarError): void {
    this.#abort ??= new AbortController()
    this.#abort.abort(reason)
  }

  /** Resolves with null when the handler gives the job back. Never rejects. */
  async run(handler: JobHandler, json: Json, report: OnError): Promise<Outcome | null> {
    let result: unknown
    try {
      if (json !== exactJson) this.job.data = (json.parse(this.#text) as Job).data
      result = await handler(this.job, this)
    } catch (error) {
      if (this.state !== 'open' || error instanceof GiveBack) return null
      report(error, this.job)
      return { kind: 'failed', ...errorTextOf(error), retryIn: retryInOf(error) }
    }
    if (this.state !== 'open') return null
    try {
      const fields = result === undefined ? '' : `,"result":${jsonOf(json, result)}`
      const changes = this.#changes.map((change) => `,${jsonOf(json, changeOf(change))}`).join('')
      return { kind: 'done', line: lineOf(this.job, fields, changes) }
    } catch (error) {
      const failure = unstorable(`its result or a change of onFinish is not JSON: ${errorTextOf(error).error}`)
      report(new TypeError(failure.error, { cause: error }), this.job)
      return failure
    }
  }

  /** Sends the outcome until the cluster has it, or no longer wants it. Never rejects. */
  async finish(transactions: Transactions, report: OnError, outcome: Outcome = { kind: 'released' }): Promise<void> {
    this.state = 'finishing'
    let isReported = false
    for (let pauseMs = firstPauseMs; this.state === 'finishing'; pauseMs = Math.min(2 * pauseMs, longestPauseMs)) {
      try {
        await transactions.send(outcome.kind === 'done' ? outcome.line : await this.#lineOf(outcome, transactions))
        return this.#accepted(outcome, report)
      } catch (error) {
        if (outcome.kind === 'done' && this.#mayBeAboutOtherJob(error)) {
          // The failure is refused too if the refusal was about this job.
          outcome = replacementOf(outcome, error) as Failure
          continue
        }
        // An earlier copy has arrived.
        if (hasCode(error, 'job-finished')) return this.#accepted(outcome, report)
        if (hasCode(error, 'job-passed-on') || hasCode(error, 'client-closed')) {
          if (hasCode(error, 'job-passed-on') && outcome.kind !== 'released') report(error, this.job)
          this.state = 'over'
          return
        }
        const replacement = isFinal(error) ? replacementOf(outcome, error) : null
        if (replacement !== null) {
          report(error, this.job)
          outcome = replacement
          continue
        }
        if (!isReported) report(keptBecause(error), this.job)
        isReported = true
        await pause(pauseMs)
      }
    }
  }

  #accepted({ kind }: Outcome, report: OnError): void {
    this.state = 'over'
    const { queue, id } = this.job
    if (kind !== 'done' || !this.#changes.some((one) => 'addJob' in one && one.addJob === queue && one.id === id))
      return
    const message = 'The follow-up job was not added, because it has the id of this job: give it another id, or none'
    report(ownError('follow-up-dropped', message), this.job)
  }

  #mayBeAboutOtherJob(error: unknown): boolean {
    const isAboutJob = hasCode(error, 'job-finished') || hasCode(error, 'job-passed-on')
    return isAboutJob && this.#changes.some((change) => 'finishJob' in change)
  }

  #addChanges(...changes: readonly TransactionChange[]): void {
    if (this.state !== 'open' && !this.signal.aborted)
      throw new TypeError('Cannot add changes to a job that is finished: call onFinish before the handler returns')
    this.#changes.push(...changes)
  }

  async #lineOf(outcome: Exclude<Outcome, { readonly kind: 'done' }>, transactions: Transactions): Promise<string> {
    if (outcome.kind === 'released') return lineOf(this.job, releaseField)
    const { error, retryIn } = outcome
    const stack =
      outcome.stack !== undefined && (await transactions.hasVersion(stackVersion)) ? outcome.stack : undefined
    return lineOf(this.job, `,${JSON.stringify({ error, stack, retryIn }).slice(1, -1)}`)
  }
}

type JobToken = Pick<Job, 'id' | 'queue' | 'token'>

const releaseField = ',"release":true'

/**
 * Tells the cluster that the work of a cancelled attempt has stopped, so that the next job of its group may start. The
 * answer is always a refusal. Without this call, the cluster frees the place after 10 s.
 */
export async function freePlace(transactions: Transactions, job: JobToken): Promise<void> {
  await transactions.send(lineOf(job, releaseField)).catch(() => {})
}

/** The finish comes first, so that a repeat is refused with `job-finished`, whatever else has changed. */
function lineOf({ id, queue, token }: JobToken, fields: string, changes = ''): string {
  return `{"then":[{"finishJob":${JSON.stringify(id)},"queue":"${queue}","token":${token}${fields}}${changes}]}`
}

/** The sidecar checks the text. */
function retryInOf(error: unknown): string | undefined {
  const retryIn = error instanceof JobError ? (error.retryIn ?? undefined) : undefined
  if (retryIn === undefined) return undefined
  return typeof retryIn === 'number' ? durationText(retryIn) : errorTextOf(retryIn).error
}

/** A proxy also answers with 413. */
function isFinal(error: unknown): boolean {
  return error instanceof SidecarError && (finalCodes.has(error.code) || error.status === 413)
}

/** What to send instead of an outcome that the sidecar will never accept. Null when nothing simpler exists. */
function replacementOf(outcome: Outcome, refusal: unknown): Failure | null {
  const { message } = refusal as SidecarError
  if (outcome.kind === 'released') return null
  if (outcome.kind === 'done') return unstorable(`the sidecar refused its outcome (change 1 is the result): ${message}`)
  if (outcome.retryIn !== undefined && message.includes('`retryIn`')) {
    const note = `\nThe pause that the handler asked for was ignored: ${message}`.slice(0, maxErrorLength / 2)
    return { ...outcome, error: outcome.error.slice(0, maxErrorLength - note.length) + note, retryIn: undefined }
  }
  if (outcome.stack !== undefined) return { ...outcome, stack: undefined }
  return outcome.error.length > shortErrorLength
    ? { ...outcome, error: outcome.error.slice(0, shortErrorLength) }
    : null
}

/** Another attempt would repeat work that has succeeded, and most likely end the same way. */
function unstorable(reason: string): Failure {
  const error = `The handler has succeeded, but ${reason}`.slice(0, maxErrorLength)
  return { kind: 'failed', error, stack: undefined, retryIn: 'never' }
}

function keptBecause(error: unknown): unknown {
  if (!(error instanceof SidecarError)) return error
  const message = `The worker keeps the outcome, and sends it until it is accepted. ${error.message}`
  return new SidecarError(message, { ...error, cause: error.cause })
}

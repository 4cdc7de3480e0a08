// The outcomes that an attempt sends to the cluster, and the simpler outcomes to send if the sidecar refuses one.

import type { Job } from '../answers.ts'
import { jsonOf } from '../calls/request.ts'
import { changeOf, durationText, type TransactionChange } from '../changes.ts'
import { JobError, SidecarError } from '../error.ts'
import type { Json } from '../exact-json.ts'
import { type ErrorText, errorTextOf, maxErrorLength } from './error-text.ts'
import { currentTrace, type Trace } from './trace.ts'

export type JobToken = Pick<Job, 'id' | 'queue' | 'token'>

export type FailedOutcome = ErrorText & {
  readonly kind: 'failed'
  readonly retryIn: string | undefined
  /** The step whose error has failed the attempt. */
  readonly step?: string | undefined
  /** The step or `children` call that has failed the job finally. An operator's retry runs it again. */
  readonly failedStep?: string | undefined
  /** The meta entries of other saved step failures. They are deleted, so that a retry runs those steps again too. */
  readonly undone?: readonly string[]
  /** Set if the work has succeeded, and only its result was refused. An operator's retry then counts as risky. */
  readonly workDone?: true | undefined
}

/**
 * An outcome that pauses the job for a wait, a snooze or a hold, without using up an attempt. `fields` go into the
 * `finishJob` change, and `what` names the cause in messages.
 */
export interface Suspension {
  readonly kind: 'suspended'
  readonly what: string
  readonly fields: object
  /** A simpler outcome to send if the sidecar refuses `fields`. Without `plain`, the job fails. */
  readonly plain?: Suspension
}

/** The outcome of an attempt. For `done`, `line` is the JSON of the transaction that finishes the job. */
export type RunResult =
  { readonly kind: 'done'; readonly line: string } | FailedOutcome | Suspension | { readonly kind: 'released' }

/** Length to which an error is cut when the sidecar's MAX_COMMAND_BYTES is too small for the whole error. */
export const shortErrorLength = 100

/** Refusals that no repeat of the same transaction can change. */
const finalCodes: ReadonlySet<string> = new Set([
  'invalid-command',
  'invalid-parameter',
  'key-not-found',
  'session-ended',
  'meta-too-large',
  // The following refusals may be temporary, but the worker does not resend after them. A long wait would make the job
  // exceed `maxRun` and run again.
  'too-many-queues',
  'job-ambiguous',
  'job-not-found',
  'job-not-failed',
  'job-not-waiting',
  'job-running',
  'job-ended',
  'job-has-steps',
  'unique-in-use',
])

/** The changes that `onFinish` has collected for a job or a step. */
export class FinishChanges {
  readonly list: TransactionChange[] = []
  /** For each change: the trace in which it was made. */
  readonly #traces: (Trace | undefined)[] = []

  /** Collects the changes. For each added job, it remembers the current trace, which that job continues. */
  add(changes: readonly TransactionChange[]): void {
    const trace = currentTrace()
    for (const change of changes) {
      this.list.push(change)
      this.#traces.push('addJob' in Object(change) ? trace : undefined)
    }
  }

  /** Returns the changes as JSON, each preceded by a comma. */
  text(json: Json): string {
    return this.list.map((change, at) => `,${jsonOf(json, changeOf(change, this.#traces[at]))}`).join('')
  }
}

/**
 * Returns the transaction that finishes a job. The finish is its first change, so a repeat is refused with
 * `job-finished`, whatever else has changed.
 */
export function finishJson({ id, queue, token }: JobToken, fields: string, changes = ''): string {
  return `{"then":[{"finishJob":${JSON.stringify(id)},"queue":"${queue}","token":${token}${fields}}${changes}]}`
}

/** Returns the JSON of the transaction condition that this attempt still owns the job. */
export function runningText({ id, queue, token }: JobToken): string {
  return JSON.stringify({ job: id, queue, token })
}

/** Returns the JSON of a transaction that sets one entry of the job's meta, if this attempt still owns the job. */
export function metaLineOf(job: JobToken, name: string, value: string): string {
  const update = `{"updateJob":${JSON.stringify(job.id)},"queue":"${job.queue}","meta":{${JSON.stringify(name)}:${value}}}`
  return `{"if":[${runningText(job)}],"then":[${update}]}`
}

/** Converts a thrown value into a failed outcome, with its message, stack and `retryIn`. */
export function failureOf(error: unknown): FailedOutcome {
  return { kind: 'failed', ...errorTextOf(error), retryIn: retryInOf(error) }
}

/** Returns the `retryIn` of a JobError as text. The sidecar validates that text. */
function retryInOf(error: unknown): string | undefined {
  const retryIn = error instanceof JobError ? (error.retryIn ?? undefined) : undefined
  if (retryIn === undefined) return undefined
  return typeof retryIn === 'number' ? durationText(retryIn) : errorTextOf(retryIn).error
}

/** Whether no repeat can change this refusal. The status 413 is checked too, because it may come from a proxy. */
export function isFinal(error: unknown): error is SidecarError {
  return error instanceof SidecarError && (finalCodes.has(error.code) || error.status === 413)
}

/** What to send instead of an outcome that the sidecar will never accept. Null when nothing simpler exists. */
export function replacementOf(outcome: RunResult, refusal: unknown): FailedOutcome | Suspension | null {
  const { message, field, status } = refusal as SidecarError
  if (outcome.kind === 'released') return null
  if (outcome.kind === 'done') return unstorable(`the sidecar refused its outcome (change 1 is the result): ${message}`)
  if (outcome.kind === 'suspended') return outcome.plain ?? forGood(`The sidecar refused ${outcome.what}: ${message}`)
  if (outcome.retryIn !== undefined && field === 'retryIn') {
    const note = `\nThe pause that the handler asked for was ignored: ${message}`.slice(0, maxErrorLength / 2)
    return { ...outcome, error: outcome.error.slice(0, maxErrorLength - note.length) + note, retryIn: undefined }
  }
  // A node of release 0.12 does not know this field.
  if (outcome.workDone && status !== 413) return { ...outcome, workDone: undefined }
  if (outcome.stack !== undefined) return { ...outcome, stack: undefined }
  if (outcome.undone?.length) return { ...outcome, undone: [] }
  return outcome.error.length > shortErrorLength
    ? { ...outcome, error: outcome.error.slice(0, shortErrorLength) }
    : null
}

/**
 * Returns a final failure for a handler whose result cannot be stored. Another attempt would repeat successful work,
 * and most likely end the same way.
 */
export function unstorable(reason: string): FailedOutcome {
  return { ...forGood(`The handler has succeeded, but ${reason}`), workDone: true }
}

/** Returns a failure with this message that ends the job without further attempts. */
function forGood(error: string): FailedOutcome {
  return { kind: 'failed', error: error.slice(0, maxErrorLength), stack: undefined, retryIn: 'never' }
}

// Keeps the caught error of a step without `attempts` from leading two ways:
//
//     try { await step('card', payByCard) } catch { await step('invoice', sendInvoice) }
//
// The error is not saved, so a later run would try the card again, and the order could be paid twice. So no new call
// may follow such an error. While attempts are left, the attempt fails instead, and the next one tries the card again.
// In the last attempt, the error is saved as the step's failure. The handler then runs again from the top, and sends
// the invoice. Saving every error at once would be wrong, because a step in a `finally` would make one hiccup fatal.

import { maxErrorLength } from '../error-text.ts'
import { type FailedOutcome, failureOf, type Suspension } from '../outcomes.ts'

export interface UnsavedError {
  readonly step: string
  readonly error: unknown
  /** Saves the error as the final failure of its step. */
  save(): Promise<unknown>
}

/** A new call that was refused, and the error that the calling code had caught. */
export interface RefusedFallback extends UnsavedError {
  readonly call: string
}

/** The errors that the handler, or one step's work, has got from its steps, and that are not saved. */
export class UnsavedErrors {
  readonly all: UnsavedError[] = []
  /** Whether no later attempt would run these steps again. */
  readonly isLastTry: boolean
  /** Whether an earlier run has continued after these errors, as the libraries of release 0.12 did. */
  #areReliedOn = false

  constructor(isLastTry: boolean) {
    this.isLastTry = isLastTry
  }

  /** Decides what becomes of a call that follows the errors. `isSaved`: an earlier run has made this call. */
  verdictOn(isSaved: boolean): 'replay' | 'retry' | 'save' {
    this.#areReliedOn ||= isSaved
    if (isSaved) return 'replay'
    return this.isLastTry || this.#areReliedOn ? 'save' : 'retry'
  }
}

/** The outcome of an attempt that may not take its fallback yet. */
export function failureBeforeFallback({ step, error, call }: RefusedFallback): FailedOutcome {
  const failure = failureOf(error)
  const note =
    `\nThe handler has caught this error, but calls ${JSON.stringify(call)} only when no attempt is left. ` +
    'It then gets a JobError with the same name and code, and not your own class. ' +
    'To call it sooner, give the step `attempts`.'
  return { ...failure, error: failure.error.slice(0, maxErrorLength - note.length) + note, step }
}

/** The outcome that lets the handler run again with the saved failures. A fallback needs attempts of its own. */
export function restartForFallback(isLastAttempt: boolean): Suspension {
  const plain = { kind: 'suspended', what: 'the fallback', fields: { snooze: '0s' } } as const
  return isLastAttempt ? { ...plain, fields: { ...plain.fields, resetAttempts: true }, plain } : plain
}

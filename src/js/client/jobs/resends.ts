// A worker keeps an outcome or a step that the cluster has not accepted, and sends it again. These are the pauses.

import { pause } from '../calls/waiting.ts'
import { SidecarError } from '../error.ts'

const firstPauseMs = 250
/** A refusal by the store is an entry in the log, so repeats slow down. */
const longestPauseMs = 2000

export class Resends {
  readonly #what: string
  readonly #report: (error: unknown) => void
  #pauseMs = firstPauseMs

  /** `what` names the thing that is sent, such as `the outcome`. */
  constructor(what: string, report: (error: unknown) => void) {
    this.#what = what
    this.#report = report
  }

  /** Resolves when it is time to send again. Reports only the first error. */
  async pauseAfter(error: unknown): Promise<void> {
    if (this.#pauseMs === firstPauseMs) this.#report(keptBecause(this.#what, error))
    await pause(this.#pauseMs)
    this.#pauseMs = Math.min(2 * this.#pauseMs, longestPauseMs)
  }
}

function keptBecause(what: string, error: unknown): unknown {
  if (!(error instanceof SidecarError)) return error
  const message = `The worker keeps ${what}, and sends it until it is accepted. ${error.message}`
  return new SidecarError(message, { ...error, cause: error.cause })
}

// The snapshot marker: the log index at which delivery stops to ask the application for its state. If the application
// loses commands before that, the marker stays until delivery reaches it again.

import { messageOf } from '../../base/errors.ts'
import type { KeptResult } from '../../node/ports.ts'
import { encodePart } from '../../storage/snapshots/application-part.ts'
import type { ApplicationHooks, ApplicationState } from '../hooks.ts'

interface Request {
  readonly index: number
  resolve(part: AsyncIterable<Uint8Array> | null): void
  reject(error: Error): void
}

/** Holds the pending request for the application's state at one log index, until delivery reaches that index. */
export class SnapshotMarker {
  /** Why the last captured state of the application may not be restorable, as a sentence. Otherwise null. */
  doubt: string | null = null
  #request: Request | null = null
  #isSecondTry = false

  /** Log index at which the application's state is wanted for a snapshot. Infinity when no snapshot is wanted. */
  get index(): number {
    return this.#request?.index ?? Number.POSITIVE_INFINITY
  }

  /**
   * Requests the application's state at this index, and rejects any earlier request. Resolves with null if the
   * application has no snapshot hook.
   */
  place(index: number): Promise<AsyncIterable<Uint8Array> | null> {
    this.refuse('a newer one is wanted')
    this.#isSecondTry = false
    return new Promise((resolve, reject) => {
      this.#request = { index, resolve, reject }
    })
  }

  /** Rejects the pending request for the application's state, if there is one. */
  refuse(why: string): void {
    this.#request?.reject(new Error(`Cannot take a snapshot of the application at ${this.#request.index}: ${why}`))
    this.#request = null
  }

  /**
   * Asks the application for its state. Call it when the application has reached the marker, with `position` as its
   * last command. False when the state has another position.
   */
  async capture(
    hooks: ApplicationHooks,
    { position, takenBy }: { readonly position: number; readonly takenBy: string },
    resultsThrough: (index: number) => readonly KeptResult[],
  ): Promise<boolean> {
    const request = this.#request as Request
    let state: ApplicationState | null
    try {
      state = await hooks.snapshot()
    } catch (error) {
      if (this.#request === request) this.refuse(messageOf(error))
      return true
    }
    const isAtMarker = state === null || state.position === position
    if (this.#request !== request) {
      discard(state)
    } else if (state === null) {
      request.resolve(null)
      this.#request = null
    } else if (isAtMarker) {
      request.resolve(encodePart({ state, results: resultsThrough(request.index), takenBy }))
      this.doubt = state.doubt ?? null
      this.#request = null
    } else {
      discard(state)
      if (this.#isSecondTry) this.refuse(`it sent its state at ${state.position}, but its position is ${position}`)
      this.#isSecondTry = true
    }
    return isAtMarker
  }
}

/** Ends the transfer of a state that is not used. */
function discard(state: ApplicationState | null): void {
  state?.body[Symbol.asyncIterator]()
    .return?.()
    .catch(() => {})
}

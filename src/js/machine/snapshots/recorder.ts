// The tapes of a replica that still read its state. Invariant: `keep` or `finish` precedes every change of the state.

import type { Mutation } from '../hash/state-hash.ts'
import { Tape, type TapeUse } from './tape.ts'

export class Recorder {
  readonly #tapes: Tape[] = []

  begin(state: object, use: TapeUse): Tape {
    const tape = new Tape(state, use)
    this.#tapes.push(tape)
    return tape
  }

  /** Call it before an atomic command commits these changes. */
  keep(changes: readonly Mutation[]): void {
    for (const tape of this.#tapes) for (const { base, kind } of changes) tape.keep(base, kind)
  }

  /** Call it before code gets the state without drafts. It may take long. */
  finish(): void {
    while (this.#tapes.length > 0) this.#tapes.pop()?.finish()
  }

  /** Like `finish`, but it yields empty portions, so that its caller can pause. */
  *finishInSteps(): Generator<string> {
    while (this.#tapes.length > 0) {
      if (this.#tapes[0]?.step()) yield ''
      else this.#tapes.shift()
    }
  }
}

// The state of an atomic machine. A command changes it as a whole, or not at all.

import { withoutDrafts } from './drafts/copy.ts'
import { Drafts } from './drafts/drafts.ts'
import { guardAll } from './guards.ts'
import { type Mutation, StateHash } from './hash/state-hash.ts'
import type { DraftOwner } from './late-use.ts'
import type { Recorder } from './snapshots/recorder.ts'

export type TryResult<Result> = { readonly result: Result } | { readonly error: unknown }

/** `testMachine` has a second implementation, without drafts. */
export interface AtomicState {
  /** Between commands, this is a tree of plain values. */
  readonly state: object
  /** From 0 to 2 ** 32 - 1. */
  readonly hash: number
  /** An error in the answer means that nothing has changed. If `run` itself throws, the state is damaged. */
  run<Result>(command: (state: object) => Result, owner?: DraftOwner, recorder?: Recorder): TryResult<Result>
}

export class DraftedState implements AtomicState {
  readonly state: object
  hash: number
  readonly #hasher = new StateHash()

  /** The state must come from a snapshot, or from `admitState`. */
  constructor(state: object) {
    this.state = state
    guardAll(state)
    this.hash = this.#hasher.of(state) >>> 0
  }

  run<Result>(command: (state: object) => Result, owner?: DraftOwner, recorder?: Recorder): TryResult<Result> {
    const drafts = new Drafts(this.state, owner)
    let result: Result
    let changes: readonly Mutation[]
    try {
      result = command(drafts.state)
      changes = drafts.review()
    } catch (error) {
      return { error: withoutDrafts(error) }
    } finally {
      drafts.isOver = true
    }
    if (changes.length > 0) {
      recorder?.keep(changes)
      this.#hasher.commit(changes)
      this.hash = this.#hasher.of(this.state) >>> 0
    }
    return { result }
  }
}

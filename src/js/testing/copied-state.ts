// An atomic state without drafts: each command works on a whole copy. It shows what the command does with plain values.

import type { AtomicState, TryResult } from '../machine/atomic-state.ts'
import { copyState } from '../machine/drafts/copy.ts'
import { admitState } from '../machine/drafts/review.ts'
import { StateHash } from '../machine/hash/state-hash.ts'

export class CopiedState implements AtomicState {
  state: object

  constructor(state: object) {
    this.state = state
  }

  get hash(): number {
    return new StateHash().of(this.state) >>> 0
  }

  run<Result>(command: (state: object) => Result): TryResult<Result> {
    const state = copyState(this.state)
    try {
      const result = command(state)
      this.state = admitState(state, 'Cannot keep its changes')
      return { result }
    } catch (error) {
      return { error }
    }
  }
}

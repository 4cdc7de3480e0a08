// The position that delivery reports for an application. It rises with each acknowledgement, and falls only when the
// application has lost state.

import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { CommittedLog } from './committed-log.ts'
import type { Truth } from './truth.ts'

export class Delivery {
  readonly #truth: Truth
  readonly #log: CommittedLog
  readonly #appliedIndexes = new Map<NodeId, number>()

  constructor(truth: Truth, log: CommittedLog) {
    this.#truth = truth
    this.#log = log
  }

  /** A new process, which has not asked its application yet. */
  restarted(id: NodeId): void {
    this.#appliedIndexes.set(id, 0)
  }

  /** `how`: the commands were acknowledged, or a snapshot was restored. */
  advanced(id: NodeId, appliedIndex: number, how: 'applied' | 'restored'): void {
    const before = this.#appliedIndexes.get(id) ?? 0
    if (appliedIndex <= before) this.#violated('appliedIndex rises', `${id} has ${how} ${appliedIndex} after ${before}`)
    if (this.#log.at(appliedIndex) === null)
      this.#violated('state machine safety', `${id} has ${how} ${appliedIndex}, which is not committed`)
    this.#appliedIndexes.set(id, appliedIndex)
  }

  /** The application lost every command after this index. */
  rewound(id: NodeId, appliedIndex: number): void {
    this.#appliedIndexes.set(id, appliedIndex)
  }

  #violated(invariant: string, message: string): void {
    this.#truth.world.violated(invariant, message)
  }
}

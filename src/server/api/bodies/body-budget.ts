// Bounds the memory of requests that are not proposed yet, over all connections: bodies that are arriving, and commands
// that wait for `raft-min-index`. Without it, many slow uploads could fill the memory.

import { Refusal } from '../http/problem.ts'

/**
 * Memory that each chunk takes in addition to its bytes. Without it, a body that arrives byte by byte would exceed the
 * limit.
 */
const chunkOverheadBytes = 256

/** The share of one request. It must be closed. */
export interface BodyLease {
  /** Throws Refusal when there is no room. Bytes that were added before stay reserved until `close`. */
  add(bytes: number): void
  close(): void
}

export class BodyBudget {
  readonly #maxBytes: number
  #usedBytes = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** Throws Refusal when there is no room. */
  hold(bytes: number): BodyLease {
    const lease = this.open()
    lease.add(bytes)
    return lease
  }

  open(): BodyLease {
    let heldBytes = 0
    let isClosed = false
    return {
      add: (bytes) => {
        if (isClosed) return
        const taken = bytes + chunkOverheadBytes
        if (this.#usedBytes + taken > this.#maxBytes) {
          throw new Refusal(
            'too-many-proposals',
            'Too many commands are arriving at once, more than MAX_PENDING_BYTES allows: try again later.',
          )
        }
        this.#usedBytes += taken
        heldBytes += taken
      },
      close: () => {
        this.#usedBytes -= heldBytes
        heldBytes = 0
        isClosed = true
      },
    }
  }
}

// A node whose clock moves on as soon as the node waits for it, so that an election takes no time.

import { setImmediate as turn } from 'node:timers/promises'
import type { FatalError } from '../../../../src/server/base/errors.ts'
import type { RaftNode } from '../../../../src/server/node/node.ts'
import type { Disk } from '../../../../src/server/storage/disk/disk.ts'
import { ManualClock } from '../../../tools/node/fakes.ts'
import { openLoneNode } from '../lone-node.ts'

/** Longer than an election takes. */
const electionMs = 3000

export class TimelessNode {
  readonly node: RaftNode
  readonly failures: readonly FatalError[]
  readonly #clock: ManualClock

  private constructor(node: RaftNode, clock: ManualClock, failures: readonly FatalError[]) {
    this.node = node
    this.#clock = clock
    this.failures = failures
  }

  /** Rejects with FatalError when the directory cannot be used. */
  static async open(disk: Disk): Promise<TimelessNode> {
    const clock = new ManualClock()
    const failures: FatalError[] = []
    const onFatal = (error: FatalError) => void failures.push(error)
    const node = await openLoneNode({ disk, clock, delivery: null, segmentBytes: 4096, maxLogEntries: 5, onFatal })
    return new TimelessNode(node, clock, failures)
  }

  /** Lets time pass until the promise settles or the node fails. False: neither happened within several elections. */
  async settles(promise: Promise<unknown>): Promise<boolean> {
    let isSettled = false
    const settled = () => {
      isSettled = true
    }
    promise.then(settled, settled)
    for (const untilMs = this.#clock.nowMs + 10 * electionMs; this.#clock.nowMs < untilMs;) {
      for (let idle = 0; idle < 3;) {
        await turn()
        idle = this.#clock.turn() ? 0 : idle + 1
        if (isSettled || this.failures.length > 0) return true
      }
      this.#clock.advanceToTimer(untilMs)
    }
    return false
  }
}

// Cuts batches from the entries that were read but not acknowledged. After a failure, the same batch is delivered
// again. A batch that keeps failing, for whatever reason, is delivered one command at a time: then only the command
// that fails waits, and its index is known. A batch ends before a command that the application rejects.

import type { DeliverySource } from '../node/ports.ts'
import { type Entry, isCommand } from '../raft/entry.ts'
import { maxRequestBytes, requestBytesOf } from './apply-request.ts'
import { BatchSize } from './batch-size.ts'
import type { Failure } from './hooks.ts'
import { type FailedAttempt, slowRetryMs } from './obstacle.ts'

export interface Batch {
  readonly type: 'batch'
  /** Commands to deliver, without those that the cluster skips. */
  readonly commands: readonly Entry[]
  /**
   * Index of the last entry that is delivered after this batch. It may be higher than the index of the last command.
   */
  readonly lastIndex: number
}

/** Delivery stops before the next command, although the application answers. */
export interface Stop {
  readonly type: 'stop'
  readonly kind: 'held' | 'rejected'
  readonly reason: string
}

interface Rejection {
  readonly index: number
  readonly reason: string
  /** Monotonic time of the next attempt. The application may have been fixed by then. */
  readonly retryAtMs: number
}

/** A command from `first` through `last` makes batches fail. */
interface Suspects {
  readonly first: number
  readonly last: number
  readonly failures: number
}

/** After this many failures of a batch, its commands are delivered one at a time. */
const maxBatchFailures = 3

export class Batches {
  /** Entries after the applied index, without gaps. */
  #entries: readonly Entry[] = []
  /**
   * Kept until the last of them is delivered, also while the application is at another position. Otherwise a command
   * that makes the application restart without its state would never be found.
   */
  #suspects: Suspects | null = null
  readonly #size = new BatchSize()
  #rejection: Rejection | null = null

  get isEmpty(): boolean {
    return this.#entries.length === 0
  }

  get rejection(): Rejection | null {
    return this.#rejection
  }

  /** Takes the entries after the applied index. */
  add(entries: readonly Entry[]): void {
    this.#entries = entries
  }

  /**
   * Returns the next batch, with entries through at most `through`, or why delivery stops. The first entry must not be
   * after `through`.
   */
  next(through: number, source: Pick<DeliverySource, 'isSkipped' | 'isHeld'>, nowMs: number): Batch | Stop {
    const rejection = this.#rejection
    const { maxCommands } = this.#size
    const commands: Entry[] = []
    let requestBytes = 0
    let lastIndex: number | null = null
    for (const entry of this.#entries) {
      const { index } = entry
      if (index > through) break
      if (isCommand(entry) && !source.isSkipped(index)) {
        const isHeld = source.isHeld(index)
        const isRejected = index === rejection?.index && nowMs < rejection.retryAtMs
        if (lastIndex === null && isHeld) return held(index)
        if (lastIndex === null && isRejected) return rejected(rejection)
        if (isHeld || isRejected || commands.length === maxCommands) break
        if (commands.length > 0 && (this.#isAlone(index) || this.#isAlone(commands[0]?.index ?? 0))) break
        requestBytes += requestBytesOf(entry)
        if (commands.length > 0 && requestBytes > maxRequestBytes) break
        commands.push(entry)
      }
      lastIndex = index
    }
    if (lastIndex === null) throw new Error(`There is no entry to deliver through ${through}`)
    return { type: 'batch', commands, lastIndex }
  }

  /** Commands through this index that the application may have applied without an acknowledgement. */
  unacknowledged(through: number, isSkipped: (index: number) => boolean): readonly Entry[] {
    return this.#entries.filter((entry) => entry.index <= through && isCommand(entry) && !isSkipped(entry.index))
  }

  /** Removes the entries through this index, because they are delivered. */
  advance(appliedIndex: number): void {
    this.#entries = this.#entries.filter(({ index }) => index > appliedIndex)
    if (this.#rejection !== null && this.#rejection.index <= appliedIndex) this.#rejection = null
    if (this.#suspects !== null && this.#suspects.last <= appliedIndex) this.#suspects = null
  }

  /** Removes all entries, because the application is at another position. */
  clear(): void {
    this.#entries = []
    this.#rejection = null
  }

  /** `load`: part of a limit that the batch has used, see BatchSize. */
  answered({ commands }: Batch, load: number): void {
    this.#size.answered(commands.length, load)
  }

  /** Counts a failure of the batch. The result names the command that keeps failing, when it was delivered alone. */
  fail({ commands }: Batch, failure: Failure): FailedAttempt {
    const [{ index: first }, { index: last }] = [commands[0] as Entry, commands.at(-1) as Entry]
    const before = this.#suspects
    const isRepeated = before !== null && first <= before.last && last >= before.first
    const suspects = isRepeated ? { ...before, failures: before.failures + 1 } : { first, last, failures: 1 }
    this.#suspects = suspects
    if (first < last || suspects.failures < maxBatchFailures) return failure
    return {
      ...failure,
      reason: `The application keeps failing command ${first}: ${failure.reason}. ${waysOut(first)}`,
    }
  }

  #isAlone(index: number): boolean {
    const suspects = this.#suspects
    return (
      suspects !== null && suspects.failures >= maxBatchFailures && index >= suspects.first && index <= suspects.last
    )
  }

  reject(index: number, reason: string, nowMs: number): void {
    this.#rejection = { index, reason, retryAtMs: nowMs + slowRetryMs }
  }
}

function held(index: number): Stop {
  const reason = `Delivery waits before command ${index} until the cluster has decided whether to skip it`
  return { type: 'stop', kind: 'held', reason }
}

function rejected({ index, reason }: Rejection): Stop {
  return {
    type: 'stop',
    kind: 'rejected',
    reason: `The application rejects command ${index}: ${reason}. ${waysOut(index)}`,
  }
}

function waysOut(index: number): string {
  return `Fix the application, or run "raft-sidecar skip ${index}" to skip the command on every node`
}

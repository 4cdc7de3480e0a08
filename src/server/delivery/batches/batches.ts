// Groups the log entries that the application has not acknowledged into batches for delivery. A failed batch is
// delivered again, unless suspects.ts splits it to find the failing command. A batch ends before a rejected command.

import type { DeliverySource } from '../../node/ports.ts'
import { type Entry, isCommand } from '../../raft/entry.ts'
import type { Exchange, HookFailure } from '../hooks.ts'
import { hasReached } from '../http/answers.ts'
import { maxRequestBytes, requestBytesOf } from '../http/apply-request.ts'
import { slowRetryMs } from '../shared/obstacle.ts'
import { BatchSize } from './batch-size.ts'
import type { Range, Suspects } from './suspects.ts'

export interface Batch {
  readonly type: 'batch'
  /** Commands to deliver, without those that the cluster skips. */
  readonly commands: readonly Entry[]
  /** Index of the last log entry that this batch covers. It may be higher than the index of the last command. */
  readonly lastIndex: number
}

/** Says why the next command is not delivered: the application rejects it, or its skip is being decided. */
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

/** Holds the log entries that wait for delivery, and cuts them into batches for the application. */
export class Batches {
  /** Entries after the applied index, without gaps. */
  #entries: readonly Entry[] = []
  readonly suspects: Suspects
  readonly #size = new BatchSize()
  #rejection: Rejection | null = null

  constructor(suspects: Suspects) {
    this.suspects = suspects
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0
  }

  /** The command that the application has rejected, with the reason and the time of its retry. Otherwise null. */
  get rejection(): Rejection | null {
    return this.#rejection
  }

  /** Replaces the pending entries with these, which follow the applied index. */
  add(entries: readonly Entry[]): void {
    this.#entries = entries
  }

  /**
   * Returns the next batch, with entries through at most `through`, or why delivery stops. The first entry must not be
   * after `through`.
   */
  next(through: number, source: Pick<DeliverySource, 'isSkipped' | 'isHeld'>, nowMs: number): Batch | Stop {
    const { rejection, suspects } = this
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
        if (commands.length > 0 && (suspects.goesAlone(index) || suspects.goesAlone(commands[0]?.index ?? 0))) break
        requestBytes += requestBytesOf(entry)
        if (commands.length > 0 && requestBytes > maxRequestBytes) break
        commands.push(entry)
      }
      lastIndex = index
    }
    if (lastIndex === null) throw new Error(`There is no entry to deliver through ${through}`)
    return { type: 'batch', commands, lastIndex }
  }

  /** Returns the pending commands through this index, which the application may have applied without acknowledging. */
  unacknowledged(through: number, isSkipped: (index: number) => boolean): readonly Entry[] {
    return this.#entries.filter((entry) => entry.index <= through && isCommand(entry) && !isSkipped(entry.index))
  }

  /** Removes the entries through this index, because they are delivered. */
  advance(appliedIndex: number): void {
    this.#entries = this.#entries.filter(({ index }) => index > appliedIndex)
    if (this.#rejection !== null && this.#rejection.index <= appliedIndex) this.#rejection = null
    this.suspects.passed(appliedIndex)
  }

  /** Forgets the pending entries and any rejection. Call it when delivery jumps to another index of the log. */
  clear(): void {
    this.#entries = []
    this.#rejection = null
  }

  /** Adapts the size of later batches to this batch's `load`: the share of the time or size limit that it used. */
  answered({ commands }: Batch, load: number): void {
    this.#size.answered(commands.length, load)
  }

  /** Counts a failure of the batch, unless its commands cannot be the cause. */
  fail(batch: Batch, { kind, cause, http }: HookFailure & Exchange): void {
    if (cause === 'timeout') this.suspects.hangs(rangeOf(batch))
    else if (cause !== 'refused' && kind !== 'misconfigured') this.suspects.failed(rangeOf(batch), hasReached(http))
    // After a general refusal, the commands still go one at a time, because the batch may only be too large.
    if (cause === 'general' || kind === 'misconfigured') this.suspects.acquit()
  }

  /**
   * Ends the pause before a rejected command is retried. The application was down, so a fixed release may be running.
   */
  retryRejected(): void {
    this.#rejection &&= { ...this.#rejection, retryAtMs: Number.NEGATIVE_INFINITY }
  }

  /** Records that the application has rejected this command. Delivery stops before it until a retry is due. */
  reject(index: number, reason: string, nowMs: number): void {
    this.#rejection = { index, reason, retryAtMs: nowMs + slowRetryMs }
  }
}

/** Returns the indexes of the batch's first and last command. Both are 0 for a batch without commands. */
export function rangeOf({ commands }: Batch): Range {
  return { first: commands[0]?.index ?? 0, last: commands.at(-1)?.index ?? 0 }
}

/** Returns the `Stop` that explains why delivery waits: the cluster is deciding whether to skip this command. */
export function held(index: number): Stop {
  const reason = `Delivery waits before command ${index} until the cluster has decided whether to skip it`
  return { type: 'stop', kind: 'held', reason }
}

/** Returns the `Stop` that explains why delivery waits: the application rejects this command. */
function rejected({ index, reason }: Rejection): Stop {
  return {
    type: 'stop',
    kind: 'rejected',
    reason: `The application rejects command ${index}: ${reason}. ${waysOut(index)}`,
  }
}

/** Returns the advice to the operator about a command on which the application fails: fix it or skip the command. */
export function waysOut(index: number): string {
  return `Fix the application, or run "raft-sidecar skip ${index}" to skip the command on every node`
}

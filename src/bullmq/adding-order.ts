// Redis adds jobs in the order of the calls, even if the program awaits none of them. Two requests could overtake each
// other when one is repeated. So the adds of a queue have one request in progress, and the next ones gather meanwhile.

import type { Caller, CallOptions } from '../client/calls/caller.ts'
import { nextTurn, nowMs } from '../client/clock.ts'
import { Transactions } from '../client/transactions.ts'
import type { Answer } from './plan.ts'

interface Turn {
  /** Infinite for a turn that shares its request with no other. */
  readonly length: number
  readonly deadlineMs: number
  readonly act: (options: CallOptions) => Promise<unknown>
  readonly prepare: ((options: CallOptions) => Promise<void> | undefined) | undefined
  readonly resolve: (value: never) => void
  readonly reject: (error: unknown) => void
}

/** What the client puts into one request. */
const maxLines = 1000
const maxLength = 256 * 1024

export class AddingOrder {
  /** Other calls would take room in the request, and push some adds into a second one. */
  readonly #transactions: Transactions
  readonly #waiting: Turn[] = []
  #isRunning = false

  constructor(caller: Caller) {
    this.#transactions = new Transactions(caller)
  }

  /** Sends the transaction after all earlier ones. `prepare` runs once before each request. */
  send(line: string, options: CallOptions, prepare: Turn['prepare']): Promise<Answer> {
    return this.#enter(line.length, options, (left) => this.#transactions.send(line, left, true), prepare)
  }

  /** For an add that reads first. Later adds wait until it has ended. */
  alone<Result>(act: () => Promise<Result>): Promise<Result> {
    return this.#enter(Number.POSITIVE_INFINITY, {}, act, undefined)
  }

  /** The function of the newest turn, unless that has begun. */
  get lastWaiting(): object | undefined {
    return this.#waiting.at(-1)?.act
  }

  #enter<Result>(length: number, options: CallOptions, act: Turn['act'], prepare: Turn['prepare']): Promise<Result> {
    const deadlineMs = nowMs() + (options.timeoutMs ?? Number.POSITIVE_INFINITY)
    return new Promise((resolve, reject) => {
      this.#waiting.push({ length, deadlineMs, act, prepare, resolve, reject })
      if (!this.#isRunning) void this.#run()
    })
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    while (this.#waiting.length > 0) {
      await nextTurn()
      const turns = this.#next()
      const last = turns.at(-1) as Turn
      // Calls share a request only if they have the same time-out.
      const options = { timeoutMs: Math.max(Math.ceil(last.deadlineMs - nowMs()), 1000) }
      try {
        await last.prepare?.(options)
        await Promise.all(turns.map(({ act, resolve, reject }) => act(options).then(resolve as () => void, reject)))
      } catch (error) {
        for (const { reject } of turns) reject(error)
      }
    }
    this.#isRunning = false
  }

  #next(): readonly Turn[] {
    let length = 0
    const end = this.#waiting.findIndex((turn, at) => {
      length += turn.length
      return at === maxLines || length > maxLength
    })
    return this.#waiting.splice(0, end === -1 ? this.#waiting.length : Math.max(end, 1))
  }
}

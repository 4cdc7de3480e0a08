// Redis adds jobs in the order of the calls, even if the program awaits none of them. Two requests could overtake each
// other when one is repeated. So the adds of a queue have one request in progress, and the next ones gather meanwhile.

import { maxChanges } from '../../common/transaction-limits.ts'
import type { Caller, CallOptions } from '../client/calls/caller.ts'
import { isTransient } from '../client/calls/retries.ts'
import { inBackgroundAfter, nowMs } from '../client/clock.ts'
import { SidecarError } from '../client/error.ts'
import type { Session } from '../client/session/session.ts'
import { Transactions } from '../client/transactions.ts'
import { forProducers, patiently } from './options.ts'
import type { PlanAnswer } from './plan.ts'

interface Parts {
  readonly caller: Caller
  readonly session: Session
  readonly transactions: Transactions
  endOfTurn(): Promise<void>
}

interface Turn {
  /** The changes of an add that reads nothing. */
  readonly changes: readonly string[]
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
/** What one transaction takes. */
const maxJointLength = 64 * 1024

export class AddingOrder {
  /** Other calls would take room in the request, and push some adds into a second one. */
  readonly #transactions: Transactions
  readonly #parts: Parts
  readonly #waiting: Turn[] = []
  #isRunning = false

  constructor(parts: Parts) {
    this.#parts = parts
    this.#transactions = new Transactions(parts.caller)
  }

  /** Sends the transaction after all earlier ones. `prepare` runs once before each request. */
  send(changes: readonly string[], options: CallOptions, prepare: Turn['prepare']): Promise<PlanAnswer> {
    const line = jsonOfChanges(changes)
    return this.#enter(line.length, options, (left) => this.#transactions.send(line, left), prepare, changes)
  }

  /** For an add that reads first. Later adds wait until it has ended. */
  alone<Result>(act: () => Promise<Result>): Promise<Result> {
    return this.#enter(Number.POSITIVE_INFINITY, forProducers, act, undefined)
  }

  get isIdle(): boolean {
    return !this.#isRunning
  }

  /** The function of the newest turn, unless that has begun. */
  get lastWaiting(): object | undefined {
    return this.#waiting.at(-1)?.act
  }

  #enter<Result>(
    length: number,
    options: CallOptions,
    act: Turn['act'],
    prepare: Turn['prepare'],
    changes: readonly string[] = [],
  ): Promise<Result> {
    const deadlineMs = nowMs() + (options.timeoutMs ?? Number.POSITIVE_INFINITY)
    return new Promise((resolve, reject) => {
      this.#waiting.push({ changes, length, deadlineMs, act, prepare, resolve, reject })
      if (!this.#isRunning) void this.#run()
    })
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    while (this.#waiting.length > 0) {
      await this.#parts.endOfTurn()
      const turns = this.#next()
      const last = turns.at(-1) as Turn
      // Calls share a request only if they have the same time-out.
      const options = { timeoutMs: Math.max(Math.ceil(last.deadlineMs - nowMs()), 1000) }
      try {
        await last.prepare?.(options)
        if (await this.#sendJointly(turns, options.timeoutMs)) continue
        await Promise.all(
          turns.map((turn) => turn.act(options).then(turn.resolve as () => void, (error) => this.#fail([turn], error))),
        )
      } catch (error) {
        this.#fail(turns, error)
      }
    }
    this.#isRunning = false
  }

  /** In an outage, each waiting turn would otherwise try for its whole time, one after the other. */
  #fail(turns: readonly Turn[], error: unknown): void {
    for (const { reject } of turns) reject(error)
    if (!(error instanceof SidecarError && isTransient(error))) return
    while ((this.#waiting[0]?.deadlineMs ?? Number.POSITIVE_INFINITY) <= nowMs()) this.#waiting.shift()?.reject(error)
  }

  /**
   * In a process with workers, adds share the request of the finishes, which saves entries in the log. As one
   * transaction they cannot be split between two requests. False if they had no effect.
   */
  async #sendJointly(turns: readonly Turn[], timeoutMs: number): Promise<boolean> {
    const changes = turns.flatMap((turn) => turn.changes)
    const length = turns.reduce((sum, turn) => sum + turn.length, 0)
    if (!this.#parts.session.isValid || changes.length > maxChanges || length > maxJointLength) return false
    // The request of the finishes never gives up, so a signal ends the wait.
    const abort = new AbortController()
    const cancel = inBackgroundAfter(timeoutMs, () => abort.abort(noAnswer()))
    try {
      const answer = await this.#parts.transactions.send(jsonOfChanges(changes), { ...patiently, signal: abort.signal })
      const results = [...answer.results]
      for (const turn of turns) turn.resolve({ ...answer, results: results.splice(0, turn.changes.length) } as never)
      return true
    } catch (error) {
      if (error instanceof SidecarError && isRefusal(error)) return false
      throw error
    } finally {
      cancel()
    }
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

function noAnswer(): SidecarError {
  const message = 'The cluster did not confirm the add in time. The job may still be added.'
  return new SidecarError(message, { code: 'no-answer', outcome: 'unknown', status: 0 })
}

function jsonOfChanges(changes: readonly string[]): string {
  return `{"then":[${changes.join()}]}`
}

/** Such as one invalid add, or one id twice. The store refuses a transaction as a whole. */
function isRefusal({ code, outcome }: SidecarError): boolean {
  return outcome === 'not_applied' || ['queue-full', 'store-full', 'meta-too-large', 'too-many-queues'].includes(code)
}

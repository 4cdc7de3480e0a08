// The one client that all queues and workers of a process share. It closes with the last of them.

import { Caller, type CallOptions } from '../client/calls/caller.ts'
import { inBackgroundAfter, nextTurn } from '../client/clock.ts'
import { createKeyValue, type KeyValue } from '../client/key-value.ts'
import { Session } from '../client/session/session.ts'
import { Transactions } from '../client/transactions.ts'
import { AddingOrder } from './adding-order.ts'
import { forgetUnused } from './forget-unused.ts'
import type { SidecarOptions } from './options.ts'
import { QueueLimits } from './queue-limits.ts'
import { Holds } from './workers/holds.ts'
import { ManualTakes } from './workers/takes.ts'

export class SidecarConnection {
  readonly caller: Caller
  readonly transactions: Transactions
  readonly session: Session
  readonly kv: KeyValue
  readonly limits: QueueLimits
  readonly holds: Holds
  readonly #takes = new Map<string, ManualTakes>()
  readonly #orders = new Map<string, AddingOrder>()
  #wasReached = false
  #turn: Promise<void> | null = null

  constructor(options: SidecarOptions) {
    // BullMQ rounds large integers, as JSON does.
    this.caller = new Caller({ ...options, json: JSON })
    this.transactions = new Transactions(this.caller)
    this.session = new Session(this.caller, options, this.caller.report)
    this.kv = createKeyValue(this.caller, this.transactions, this.session)
    this.limits = new QueueLimits(this.caller)
    this.holds = new Holds(this, (hold) => this.takesOf(hold.job.queue).arrive(hold))
  }

  /** Adds, takes and finishes wait for this, so that they leave in one request. That halves the log entries. */
  endOfTurn(): Promise<void> {
    this.#turn ??= nextTurn().then(() => {
      this.#turn = null
    })
    return this.#turn
  }

  takesOf(storeName: string): ManualTakes {
    if (!this.#takes.has(storeName)) forgetUnused(this.#takes, (takes) => takes.closeIfUnused())
    return this.#takes.getOrInsertComputed(storeName, () => new ManualTakes(this, storeName))
  }

  orderOf(storeName: string): AddingOrder {
    if (!this.#orders.has(storeName)) forgetUnused(this.#orders, ({ isIdle }) => isIdle)
    return this.#orders.getOrInsertComputed(storeName, () => new AddingOrder(this))
  }

  /** Resolves when the sidecar answers. Rejects if it refuses this client. */
  async reach(options: CallOptions): Promise<void> {
    if (this.#wasReached) return
    const ask = (attemptMs: number) => this.caller.callOnce('caller', 'GET /v1/caller', {}, attemptMs)
    await this.caller.repeat(options, ask)
    this.#wasReached = true
  }

  /** After `worker.close(true)`, processors may still run. Their jobs then stay here until their locks are over. */
  async close(): Promise<void> {
    const { lockedForMs } = this.holds
    if (lockedForMs > 0) inBackgroundAfter(lockedForMs, () => void this.#closeNow())
    else await this.#closeNow()
  }

  async #closeNow(): Promise<void> {
    this.holds.abortAll()
    await this.session.close()
    this.caller.close()
  }
}

export class SharedConnection {
  readonly #options: SidecarOptions
  #current: SidecarConnection | null = null
  #users = 0

  constructor(options: SidecarOptions) {
    this.#options = options
  }

  enter(): SidecarConnection {
    this.#current ??= new SidecarConnection(this.#options)
    this.#users++
    return this.#current
  }

  async leave(): Promise<void> {
    if (--this.#users > 0) return
    const last = this.#current
    this.#current = null
    await last?.close()
  }
}

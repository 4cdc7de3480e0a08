// One queue as one object of BullMQ sees it: its names, its options, and the calls that every subject needs.

import type { IQueueBackend, WorkerOptions } from 'bullmq'
import type { QueueResponse } from '../../server/api/jobs/queues.ts'
import type { CallOptions } from '../client/calls/caller.ts'
import { retried } from '../client/calls/request.ts'
import { backoffMs } from '../client/calls/retries.ts'
import { after } from '../client/clock.ts'
import { failedWith } from '../client/error.ts'
import type { SidecarConnection } from './connection.ts'
import { splitLast, storeNameOf } from './names.ts'
import { forProducers, patiently } from './options.ts'
import { type ApiFields, type Plan, type PlanAnswer, type PlanResult, transactionJson } from './plan.ts'
import type { JobRecord } from './records.ts'

/** Methods of BullMQ's backend, each with its queue as the first argument. backend.ts joins those of all subjects. */
export type Methods = {
  readonly [Name in keyof IQueueBackend]?: IQueueBackend[Name] extends (...all: infer Given) => Promise<infer Result>
    ? (queue: SidecarQueue, ...all: Given) => Promise<Result>
    : never
}

export class SidecarQueue {
  readonly connection: SidecarConnection
  readonly prefix: string
  readonly name: string
  /** `PREFIX:NAME` */
  readonly qualifiedName: string
  /** Its name in the store. It needs no escapes in a path. */
  readonly storeName: string
  readonly options: Partial<WorkerOptions>
  readonly isWorker: boolean
  readonly callOptions: CallOptions
  /** What the backend does when it closes, before it leaves the connection. */
  readonly atClose: (() => void | Promise<void>)[] = []

  constructor(connection: SidecarConnection, prefix: string, name: string, options: object, isWorker: boolean) {
    this.connection = connection
    this.prefix = prefix
    this.name = name
    this.qualifiedName = `${prefix}:${name}`
    this.storeName = storeNameOf(this.qualifiedName)
    this.options = options
    this.isWorker = isWorker
    this.callOptions = isWorker ? patiently : forProducers
  }

  /** Another queue on the same connection. */
  sibling(qualifiedName: string): SidecarQueue {
    if (qualifiedName === this.qualifiedName) return this
    return new SidecarQueue(this.connection, ...splitLast(qualifiedName), this.options, this.isWorker)
  }

  /** The name of one of this queue's keys in the store. With an empty `rest`, their common prefix. */
  key(rest: string): string {
    return `bullmq/${this.storeName}/${rest}`
  }

  /** `target` is a method and a path, without a query. It proposes nothing. */
  read<Result>(target: string, query: Readonly<Record<string, string>> = {}, body?: object): Promise<Result> {
    const [method = '', path = ''] = target.split(' ')
    const headers = body === undefined ? {} : { 'content-type': 'application/json' }
    const request = { method, path, query, headers, body: body && JSON.stringify(body) }
    return this.connection.caller.callRequest(request, this.callOptions)
  }

  /** Like `read`, for a request that takes effect once. */
  write<Result>(target: string, query: Readonly<Record<string, string>> = {}, body?: object): Promise<Result> {
    const [method = '', path = ''] = target.split(' ')
    const headers = body === undefined ? {} : { 'content-type': 'application/json' }
    const request = { method, path, query, headers, body: body && JSON.stringify(body) }
    return this.connection.caller.writeRequest(request, this.callOptions)
  }

  async job(id: string): Promise<JobRecord | null> {
    // No job has such an id, and a path could not hold it.
    if (id === '' || id === '.' || id === '..' || id.length > 200) return null
    try {
      return await this.read(`GET /v1/jobs/${this.storeName}/${encodeURIComponent(id)}`)
    } catch (error) {
      if (failedWith(error, 'job-not-found')) return null
      throw error
    }
  }

  info(): Promise<QueueResponse> {
    return this.connection.caller.call('info', `GET /v1/queues/${this.storeName}`, this.callOptions, retried)
  }

  configure(settings: ApiFields): Promise<QueueResponse> {
    return this.write(`PUT /v1/queues/${this.storeName}`, {}, settings)
  }

  /** The change that sends an event to every `QueueEvents` of this queue. */
  event(event: string, data: ApiFields): ApiFields {
    return { publish: this.storeName, event, data }
  }

  /** Sends one transaction. The queues to which it adds jobs get their limits first. */
  async transact(plan: Partial<Plan>): Promise<PlanAnswer> {
    const { limits, transactions } = this.connection
    for (const { addJob } of plan.changes ?? []) {
      if (addJob !== undefined) await limits.lift(addJob as string, this.callOptions)
    }
    return await transactions.send(transactionJson(plan), this.callOptions)
  }

  async change(...changes: ApiFields[]): Promise<readonly PlanResult[]> {
    return (await this.transact({ changes })).results
  }

  /**
   * `decide` reads, and fills the plan with changes and with the conditions under which they are right. It runs again
   * while a condition fails. A plan without changes is not sent. `round` counts from 0.
   */
  async optimistically<Value>(
    decide: (plan: Plan, round: number) => Value | Promise<Value>,
    send = (plan: Plan) => this.transact(plan),
  ): Promise<{ readonly value: Value; readonly results: readonly PlanResult[] }> {
    for (let round = 0; ; round++) {
      const plan: Plan = { if: [], changes: [] }
      const value = await decide(plan, round)
      if (plan.changes.length === 0) return { value, results: [] }
      const { succeeded, results } = await send(plan)
      if (succeeded) return { value, results }
      await yieldToRivals(round)
    }
  }
}

/** Calls that keep undoing each other's conditions wait for a random time. */
export async function yieldToRivals(round: number): Promise<void> {
  if (round < 2) return
  await new Promise<void>((resolve) => after(backoffMs(round - 2, null, Math.random()) / 10, resolve))
}

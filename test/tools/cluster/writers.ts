// Clients that send one write at a time, each with its own idempotency key. They repeat a failed write under the same
// key until it is acknowledged, and remember the answers.

import { setTimeout as delay } from 'node:timers/promises'
import { request } from 'undici'
import { until } from '../../../scripts/harness/until.ts'
import type { Write, WriteResult } from './application/journal.ts'
import type { Machine, Machines } from './machines.ts'

/** Content of an answer with status 200. */
export interface Answered {
  readonly index: number
  readonly term: number
  /** Null when the command was applied but no node knows its result any more. */
  readonly result: WriteResult | null
  readonly duplicate: boolean
  /** Name of the application that proposed the write, if one did. */
  readonly by: string | null
}

export interface Acknowledged extends Answered {
  readonly write: Write
  /** Number of the client. Each client has one write in progress at a time. */
  readonly client: number
  readonly attempts: number
}

/** Sends a write once. Returns an error code when the write should be repeated. */
export type Attempt = (write: Write) => Promise<Answered | string>

/** All clients write at multiples of this time, because the nodes save writes that arrive together with one sync. */
const intervalMs = 25

export class Writers {
  readonly acknowledged: Acknowledged[] = []
  /** All proposed writes by key, acknowledged or not. */
  readonly proposed = new Map<string, Write>()
  /** Attempts that failed, by code. */
  readonly failures = new Map<string, number>()
  readonly #machines: Machines
  readonly #name: string
  readonly #attempt: Attempt
  /** Error that stopped the clients, or null. */
  failure: unknown = null
  #isStopping = false
  #running: Promise<unknown> = Promise.resolve()

  /** `name` is the prefix of every key. The clients stop when the machines are closed. */
  constructor(machines: Machines, name: string, attempt: Attempt) {
    this.#machines = machines
    this.#name = name
    this.#attempt = attempt
  }

  start(clients: number): this {
    this.#running = Promise.all(Array.from({ length: clients }, (_, client) => this.#write(client)))
    this.#running.catch((error) => {
      this.failure = error
    })
    return this
  }

  /** Waits for `more` acknowledged writes from now on. */
  async acknowledges(more: number): Promise<void> {
    const goal = this.acknowledged.length + more
    const reached = async () => (this.acknowledged.length >= goal || this.#isStopping ? true : null)
    try {
      await Promise.race([this.#running, until(`${more} more acknowledged writes`, reached)])
    } catch (cause) {
      throw new Error(`${this.acknowledged.length} writes were acknowledged; failures: ${this.failureText}`, { cause })
    }
  }

  /**
   * Waits until twenty writes in a row were proposed by the application beside the leader, and returns that machine.
   */
  async followTheLeader(): Promise<Machine> {
    return await until('twenty writes in a row through the application of the leader', async () => {
      if (this.failure !== null) throw this.failure
      const leader = await this.#machines.leader()
      const last = this.acknowledged.slice(-20)
      return last.length === 20 && last.every(({ by }) => by === leader.id) ? leader : null
    })
  }

  /** Waits for the writes in progress. Rejects when an attempt threw an error. */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#running
  }

  get failureText(): string {
    return [...this.failures].map(([code, count]) => `${count} × ${code}`).join(', ') || 'none'
  }

  async #write(client: number): Promise<void> {
    for (let number = 1; !this.#isStopping; number++) {
      const write: Write = { key: `${this.#name}-${client}-${number}`, value: { client, number } }
      this.proposed.set(write.key, write)
      await this.#insist(write, client)
      await nextTurn()
    }
  }

  async #insist(write: Write, client: number): Promise<void> {
    const deadlineMs = performance.now() + 60_000
    for (let attempts = 1; performance.now() < deadlineMs && !this.#machines.processes.isClosed; attempts++) {
      const answer = await this.#attempt(write)
      if (typeof answer !== 'string') {
        this.acknowledged.push({ ...answer, write, client, attempts })
        return
      }
      this.failures.set(answer, (this.failures.get(answer) ?? 0) + 1)
      await nextTurn()
    }
    throw new Error(`${write.key} was not acknowledged, within a minute or before the end (${this.failureText})`)
  }
}

function nextTurn(): Promise<void> {
  return delay(intervalMs - (performance.now() % intervalMs))
}

/** Status codes of requests that would fail again when repeated. */
const hopeless: ReadonlySet<number> = new Set([400, 401, 403, 404, 405, 413, 415, 422])

/** POSTs a write to a sidecar or an application. Throws when another attempt cannot succeed. */
export async function post(url: string, write: Write, timeoutMs = 10_000): Promise<Answered | string> {
  // A request costs less than `fetch`.
  const answer = await request(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'idempotency-key': write.key },
    body: JSON.stringify(write),
    signal: AbortSignal.timeout(timeoutMs),
  })
    .then(async ({ statusCode, body }) => ({ status: statusCode, text: await body.text() }))
    .catch(() => null)
  if (answer === null) return 'no answer'
  const { status, text } = answer
  const body = text.startsWith('{') ? (JSON.parse(text) as Partial<Answered> & { readonly code?: string }) : {}
  const { index, term, result, code, duplicate = false, by = null } = body
  const isPlaced = index !== undefined && term !== undefined
  if (status === 200 && isPlaced && result !== undefined) return { index, term, result, duplicate, by }
  // The command was applied once, but every process that knew its result was killed.
  if (code === 'result-unknown' && isPlaced) return { index, term, result: null, duplicate: true, by }
  if (status === 200 || hopeless.has(status)) throw new Error(`${write.key} was answered with ${status} ${text}`)
  return `${status} ${code ?? text.slice(0, 40)}`
}

// Clients that write distinct keys to a cluster of sidecars until they are told to stop, and remember what was
// acknowledged.

import { setTimeout as delay } from 'node:timers/promises'
import { request } from 'undici'
import type { ClusterProcesses } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'

export interface Acknowledged {
  readonly key: string
  readonly value: number
  readonly index: number
}

/**
 * Pause of a client after a failed write, and while no test waits for writes. Otherwise there is none: the nodes save
 * writes that arrive together with one sync, which takes a third of the CPU time.
 */
const pauseMs = 500
const clients = 16

export class Workload {
  readonly acknowledged: Acknowledged[] = []
  /** Answers that were not 200, by status, code and outcome. */
  readonly failures = new Map<string, number>()
  #stopped = false
  #running: Promise<unknown> = Promise.resolve()
  readonly #cluster: ClusterProcesses
  readonly #name: string
  #next = 0
  /** Number of acknowledged writes that a test waits for. */
  #goal = 0

  /** `name` is the prefix of every key, so that workloads do not share keys. */
  constructor(cluster: ClusterProcesses, name: string) {
    this.#cluster = cluster
    this.#name = name
  }

  /** Starts clients that write to the nodes of `through` in turn. */
  start(through: readonly string[] = this.#cluster.sidecars.map(({ id }) => id)): this {
    this.#running = Promise.all(Array.from({ length: clients }, (_, i) => this.#client(i, through)))
    return this
  }

  /** Waits for `more` acknowledged writes from now on. */
  async acknowledges(more: number): Promise<void> {
    const goal = this.acknowledged.length + more
    this.#goal = goal
    await until(`${more} more acknowledged writes`, () => this.acknowledged.length >= goal)
  }

  async stop(): Promise<void> {
    this.#stopped = true
    await this.#running
  }

  /** One write through the given node; null when it was not acknowledged. */
  async write(id: string): Promise<Acknowledged | null> {
    const value = this.#next++
    const key = `${this.#name}/${value}`
    try {
      const response = await request(`${this.#cluster.get(id).apiUrl}/v1/kv/${key}?timeout=5s`, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(value),
        signal: AbortSignal.timeout(10_000),
      })
      const body = (await response.body.json()) as { modifiedIndex: number; code?: string; outcome?: string }
      if (response.statusCode !== 200) {
        this.#failed(`${response.statusCode} ${body.code} ${body.outcome}`)
        return null
      }
      const acknowledged = { key, value, index: body.modifiedIndex }
      this.acknowledged.push(acknowledged)
      return acknowledged
    } catch (error) {
      const { cause = error } = error as Error
      this.#failed(`no answer: ${cause}`)
      return null
    }
  }

  async #client(number: number, through: readonly string[]): Promise<void> {
    for (let i = number; !this.#stopped && !this.#cluster.isClosed; i++) {
      const id = through[i % through.length] as string
      const written = this.#cluster.get(id).child === null ? null : await this.write(id)
      await delay(written !== null && this.acknowledged.length < this.#goal ? 0 : pauseMs)
    }
  }

  #failed(what: string): void {
    this.failures.set(what, (this.failures.get(what) ?? 0) + 1)
  }
}

interface Item {
  readonly key: string
  readonly value: unknown
  readonly createdIndex: number
  readonly modifiedIndex: number
}

/** Keys that the given node does not hold, holds with another value, or that were written twice. */
export async function missingOn(
  cluster: ClusterProcesses,
  id: string,
  acknowledged: readonly Acknowledged[],
  consistency: 'linearizable' | 'local',
): Promise<string[]> {
  const items = await itemsOn(cluster.get(id).apiUrl, consistency)
  const isHeld = ({ key, value, index }: Acknowledged) => {
    const item = items.get(key)
    return item?.value === value && item.createdIndex === index && item.modifiedIndex === index
  }
  return acknowledged.filter((write) => !isHeld(write)).map(({ key }) => key)
}

async function itemsOn(apiUrl: string, consistency: 'linearizable' | 'local'): Promise<ReadonlyMap<string, Item>> {
  const items = new Map<string, Item>()
  for (let after: string | null = ''; after !== null;) {
    const query: string = new URLSearchParams({
      consistency,
      limit: '1000',
      ...(after === '' ? {} : { after }),
    }).toString()
    const response = await fetch(`${apiUrl}/v1/kv?${query}`)
    if (response.status !== 200) throw new Error(`Cannot list the keys: ${response.status} ${await response.text()}`)
    const page = (await response.json()) as { readonly items: readonly Item[]; readonly next: string | null }
    for (const item of page.items) items.set(item.key, item)
    after = page.next
  }
  return items
}

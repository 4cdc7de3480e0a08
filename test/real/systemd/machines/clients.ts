// Clients that write through HAProxy. They repeat a failed request with the same key, and count the failures.

import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'

const url = 'http://10.0.0.254:8200/writes'
/** Fewer clients leave more of a small computer to the machines. */
const clients = Number(process.env.CLIENTS ?? 8)
const pauseMs = 50
/** No client waits longer for an answer. A write has failed if it takes longer, with all its retries. */
const timeoutMs = 10_000

export class Clients {
  /** Keys and indexes of all acknowledged writes that must not be lost. */
  readonly acknowledged = new Map<string, number>()
  /** Number of acknowledged writes of each client. */
  readonly #written: number[] = Array(clients).fill(0)
  /** Number of requests that a sidecar has refused because of the application's token. */
  lockedOut = 0
  /** Number of writes since the last report that took longer than a client would wait, or got no result. */
  failedWrites = 0
  #requests = 0
  #failures = new Map<string, number>()
  #longestMs = 0
  #isStopping = false
  #done: Promise<unknown> = Promise.resolve()

  start(): void {
    this.#done = Promise.all(Array.from({ length: clients }, (_, client) => this.#write(client)))
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#done
  }

  /** Resolves after this many more acknowledged writes of each client. */
  async write(more: number): Promise<void> {
    const goals = this.#written.map((count) => count + more)
    await until(`${more} more writes of each client`, () =>
      goals.every((goal, client) => Number(this.#written[client]) >= goal),
    )
  }

  /** Number of failed requests since the last report. */
  get failed(): number {
    return [...this.#failures.values()].reduce((sum, count) => sum + count, 0)
  }

  /** Longest wait for a write since the last report. */
  get longestMs(): number {
    return this.#longestMs
  }

  /**
   * What the clients have seen since the last report. A write is waited for from its first attempt to its
   * acknowledgement.
   */
  report(): string {
    if (this.#requests === 0) return ''
    const reasons = [...this.#failures].map(([reason, count]) => `${count} × ${reason}`).join(', ')
    const figures = `${this.failedWrites} failed writes, ${this.failed} of ${this.#requests} requests retried, longest wait ${Math.round(this.#longestMs)} ms`
    this.failedWrites = 0
    this.#requests = 0
    this.#failures = new Map()
    this.#longestMs = 0
    return reasons === '' ? figures : `${figures} (${reasons})`
  }

  /** Writes that a restore or a recovery gives up may be lost. */
  forget(isGivenUp: (key: string, index: number) => boolean): void {
    for (const [key, index] of this.acknowledged) if (isGivenUp(key, index)) this.acknowledged.delete(key)
  }

  async #write(client: number): Promise<void> {
    for (let number = 1; !this.#isStopping; number++) {
      const key = `${client}-${number}`
      const startedMs = performance.now()
      for (;;) {
        const answer = await send(key)
        this.#requests += 1
        this.#longestMs = Math.max(this.#longestMs, performance.now() - startedMs)
        if (typeof answer !== 'string') {
          if (!answer.hasResult || performance.now() - startedMs > timeoutMs) this.failedWrites += 1
          this.acknowledged.set(key, answer.index)
          this.#written[client] = number
          break
        }
        if (/^40[13] /.test(answer)) this.lockedOut += 1
        this.#failures.set(answer, (this.#failures.get(answer) ?? 0) + 1)
        await delay(pauseMs)
        if (this.#isStopping) return
      }
      await delay(pauseMs)
    }
  }
}

interface Applied {
  readonly index: number
  /** False after `result-unknown`, as when all nodes have crashed. No retry helps, but the write must not be lost. */
  readonly hasResult: boolean
}

/** Returns the applied write, or why the request failed. */
async function send(key: string): Promise<Applied | string> {
  try {
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': key },
      body: JSON.stringify({ key, value: key }),
      signal: AbortSignal.timeout(timeoutMs),
    })
    const text = await response.text()
    const code = /"code":"([^"]+)"/.exec(text)?.[1] ?? 'from HAProxy'
    const hasResult = response.status === 200
    const { index }: Partial<Applied> = hasResult || code === 'result-unknown' ? JSON.parse(text) : {}
    return typeof index === 'number' ? { index, hasResult } : `${response.status} ${code}`
  } catch (error) {
    return error instanceof Error && error.name === 'TimeoutError' ? 'no answer in 10 s' : 'no connection'
  }
}

// A closed-loop load: each client sends its next request when the answer to the last one has arrived.

import { Connection } from './connection.ts'
import { percentile } from './statistics.ts'

export interface Served {
  readonly requests: number
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly longestMs: number
}

export class Load {
  #latenciesMs: number[] = []
  #beganMs = performance.now()
  #sent = 0
  #isStopping = false
  readonly #clients: Promise<unknown>

  /**
   * `request` returns the text of request number N, counted from 0. The load ends after `count` requests, or by `stop`.
   */
  constructor(port: number, clients: number, request: (number: number) => string, count = Number.POSITIVE_INFINITY) {
    const run = async () => {
      const connection = new Connection(port)
      try {
        while (!this.#isStopping && this.#sent < count) {
          const sentMs = performance.now()
          await connection.send(request(this.#sent++))
          this.#latenciesMs.push(performance.now() - sentMs)
        }
      } finally {
        connection.close()
      }
    }
    this.#clients = Promise.all(Array.from({ length: clients }, run))
    // end() and stop() report the failure.
    this.#clients.catch(() => {})
  }

  /** Forgets what was served until now. */
  begin(): void {
    this.#latenciesMs = []
    this.#beganMs = performance.now()
  }

  /** What was served since `begin`. */
  served(): Served {
    const elapsedMs = performance.now() - this.#beganMs
    const sorted = Float64Array.from(this.#latenciesMs).sort()
    return {
      requests: sorted.length,
      perSecond: (sorted.length / elapsedMs) * 1000,
      p50Ms: percentile(sorted, 0.5),
      p99Ms: percentile(sorted, 0.99),
      longestMs: percentile(sorted, 1),
    }
  }

  /** Waits until all requests are answered. Rejects when one failed. */
  async end(): Promise<void> {
    await this.#clients
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await this.end()
  }
}

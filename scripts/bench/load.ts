// A closed-loop load: each client sends its next request when the answer to the last one has arrived.

import { setTimeout as pause } from 'node:timers/promises'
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
    return servedOf(this.#latenciesMs, performance.now() - this.#beganMs)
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

export async function loadFor(
  port: number,
  clients: number,
  request: (number: number) => string,
  forMs: number,
): Promise<Served> {
  const load = new Load(port, clients, request)
  await pause(forMs)
  await load.stop()
  return load.served()
}

/** The same load for the calls of a library. `call` gets the number of the call, counted from 0. */
export async function repeatCalls(
  callers: number,
  forMs: number,
  call: (number: number) => Promise<unknown>,
): Promise<Served> {
  const latenciesMs: number[] = []
  const beganMs = performance.now()
  let number = 0
  const run = async () => {
    for (let calledMs = performance.now(); calledMs < beganMs + forMs;) {
      await call(number++)
      const nowMs = performance.now()
      latenciesMs.push(nowMs - calledMs)
      calledMs = nowMs
    }
  }
  await Promise.all(Array.from({ length: callers }, run))
  return servedOf(latenciesMs, performance.now() - beganMs)
}

export interface Pace {
  readonly count: number
  readonly everyMs: number
  /** Time until the first call. The instances have different ones, so that their calls share no disk write. */
  readonly offsetMs: number
}

/** Makes one call at a time, at a low rate. Returns how long each call took. */
export async function paceCalls(
  { count, everyMs, offsetMs }: Pace,
  call: (number: number) => Promise<unknown>,
): Promise<number[]> {
  const beganMs = performance.now()
  const pauseUntil = (sinceMs: number) => pause(Math.max(0, beganMs + sinceMs - performance.now()))
  const callsMs: number[] = []
  for (let number = 0; number < count; number++) {
    await pauseUntil(offsetMs + number * everyMs)
    const calledMs = performance.now()
    await call(number)
    callsMs.push(performance.now() - calledMs)
  }
  await pauseUntil(count * everyMs)
  return callsMs
}

/** What several processes were served at the same time. The latencies are those of the slowest. */
export function together(all: readonly Served[]): Served {
  const sum = (figure: keyof Served) => all.reduce((sum, served) => sum + served[figure], 0)
  const worst = (figure: keyof Served) => Math.max(...all.map((served) => served[figure]))
  return {
    requests: sum('requests'),
    perSecond: sum('perSecond'),
    p50Ms: worst('p50Ms'),
    p99Ms: worst('p99Ms'),
    longestMs: worst('longestMs'),
  }
}

export function servedOf(latenciesMs: readonly number[], elapsedMs: number): Served {
  const sorted = new Float64Array(latenciesMs).sort()
  return {
    requests: sorted.length,
    perSecond: (sorted.length / elapsedMs) * 1000,
    p50Ms: percentile(sorted, 0.5),
    p99Ms: percentile(sorted, 0.99),
    longestMs: percentile(sorted, 1),
  }
}

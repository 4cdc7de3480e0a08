// The chosen ids of one queue that stay in use for a day after the end of their jobs, although the jobs are gone.

import type { Now } from '../../../../src/server/store/entry-context.ts'
import type { Findings } from '../findings.ts'
import { nameBytes } from '../texts.ts'

const dayMs = 24 * 3_600_000

export class ModelKeptIds {
  readonly #findings: Findings
  readonly #now: Now
  /** The last state of each job, and the second of cluster time from which its id may be free. */
  readonly #byId = new Map<string, { readonly state: string; readonly untilS: number }>()

  constructor(findings: Findings, now: Now) {
    this.#findings = findings
    this.#now = now
  }

  get sizeBytes(): number {
    let bytes = 0
    for (const id of this.#byId.keys()) bytes += 56 + nameBytes(id, { isFair: true })
    return bytes
  }

  has(id: string): boolean {
    return this.#byId.has(id)
  }

  keep(id: string, state: string, endedMs: number, keepMs = dayMs): void {
    if (endedMs + keepMs > this.#now.clusterTimeMs)
      this.#byId.set(id, { state, untilS: Math.ceil((endedMs + keepMs) / 1000) })
  }

  /** Returns whether the id was kept. */
  delete(id: string): boolean {
    return this.#byId.delete(id)
  }

  /** Frees the oldest ids, and returns their number. Within a second, shorter ids come first. */
  free(count: number): number {
    const oldest = [...this.#byId]
      .sort(([a, ofA], [b, ofB]) => ofA.untilS - ofB.untilS || a.length - b.length || (a < b ? -1 : 1))
      .slice(0, count)
    for (const [id] of oldest) this.#byId.delete(id)
    if (oldest.length > 0) this.#findings.reached('kept ids freed')
    return oldest.length
  }

  /** `stored` returns the state that the production store keeps for an id. */
  follow(stored: (id: string) => string | undefined): void {
    for (const [id, { state, untilS }] of this.#byId) {
      const found = stored(id)
      if (found === state) continue
      if (found === undefined && this.#now.clusterTimeMs >= untilS * 1000) this.#byId.delete(id)
      else this.#findings.violated('a chosen id stays in use', `${id} is ${found ?? 'free'} instead of ${state}`)
    }
  }
}

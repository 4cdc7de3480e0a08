// Keeps the events and a few measurements of the last minutes in memory. The dashboard and `raft-sidecar why` show
// them.

import type { NodeStatus } from '../node/contract.ts'
import type { NodeEvent } from '../node/ports.ts'

export interface Sample {
  readonly commitsPerSecond: number
  /** Mean time from a proposal on this node to its commit. Null when nothing was proposed here. */
  readonly commitLatencyMs: number | null
  readonly applicationLagMs: number | null
}

export interface ActivityView {
  readonly sampleEveryMs: number
  /** Oldest first. */
  readonly samples: readonly Sample[]
  /** Oldest first. */
  readonly events: readonly { readonly at: string; readonly what: string }[]
}

export const sampleEveryMs = 2_000
/** Five minutes. */
const maxSamples = 150
const maxEvents = 50

export class Activity {
  #samples: readonly Sample[] = []
  #events: ActivityView['events'] = []
  #lastCommitIndex: number | null = null
  #latencyMs = { sum: 0, count: 0 }

  /** Remembers a sentence of the log. */
  tell(what: string): void {
    this.#events = [...this.#events, { at: new Date().toISOString(), what }].slice(-maxEvents)
  }

  observe(event: NodeEvent): void {
    if (event.type !== 'committed') return
    this.#latencyMs.sum += event.latencyMs
    this.#latencyMs.count++
  }

  /** Call this every `sampleEveryMs`. */
  sample({ commitIndex, application, listener }: Pick<NodeStatus, 'commitIndex' | 'application' | 'listener'>): void {
    const { sum, count } = this.#latencyMs
    const commits = commitIndex - (this.#lastCommitIndex ?? commitIndex)
    const index = application?.appliedIndex ?? listener?.deliveredIndex
    const sample = {
      commitsPerSecond: (commits * 1000) / sampleEveryMs,
      commitLatencyMs: count === 0 ? null : sum / count,
      // Without a leader, the state of an application that has applied everything also grows old.
      applicationLagMs: index !== undefined && index >= commitIndex ? 0 : ((application ?? listener)?.lagMs ?? null),
    }
    this.#samples = [...this.#samples, sample].slice(-maxSamples)
    this.#lastCommitIndex = commitIndex
    this.#latencyMs = { sum: 0, count: 0 }
  }

  view(): ActivityView {
    return { sampleEveryMs, samples: this.#samples, events: this.#events }
  }
}

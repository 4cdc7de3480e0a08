// What the first process of a run is told, and where it leaves its records.

import { join } from 'node:path'
import type { Receiver } from './programs/settings.ts'

export interface Order {
  readonly seed: number
  /** Null: until each fault has happened once. */
  readonly minutes: number | null
  readonly receiver: Receiver
  readonly nodes: number
  /** Names of the faults that this machine allows. */
  readonly faults: readonly string[]
  readonly hasDisks: boolean
  /** Path of the sidecar's program. */
  readonly program: string
  /** Path of the application's program. */
  readonly application: string
  /** Path of the worker's program. */
  readonly worker: string
  readonly directory: string
}

export function filesOf(directory: string) {
  return {
    history: join(directory, 'history.jsonl'),
    /** Each line begins with the time of the history, the node and the program. */
    log: join(directory, 'processes.log'),
    report: join(directory, 'report.html'),
  }
}

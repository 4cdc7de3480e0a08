// Which results may be unknown at the end. A killed sidecar knows only the results in its newest snapshot, and asks the
// other nodes for the rest. So a result may be lost only if every machine was killed after it, or was away when the
// command was applied.

import { readdirSync } from 'node:fs'
import { snapshotId } from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import { lastBatches } from '../application/journal.ts'

/** Batches whose results the sidecar may not have received: the one in progress, and some before it. */
const batches = 4

interface Window {
  readonly from: number
  through: number
}

export class Losses {
  readonly #windows = new Map<string, Window[]>()

  /** An application was killed. Call it while the application is down, so that its file is as it was then. */
  applicationKilled(id: string, journal: string): void {
    this.#add(id, lastBatches(journal, batches))
  }

  /**
   * A sidecar was killed. Call it while the sidecar is down, and the returned function once it has caught up through an
   * index.
   */
  sidecarKilled(id: string, dataDir: string): (index: number) => void {
    const window = { from: newestSnapshot(dataDir) + 1, through: Number.POSITIVE_INFINITY }
    this.#add(id, window)
    return (index) => {
      window.through = index
    }
  }

  /** Returns whether the kills explain that no machine knows the result of this command. */
  explain(index: number, ids: readonly string[]): boolean {
    return ids.every((id) => this.#windows.get(id)?.some(({ from, through }) => from <= index && index <= through))
  }

  #add(id: string, window: Window): void {
    this.#windows.set(id, [...(this.#windows.get(id) ?? []), window])
  }
}

/** Index of the last entry in the newest snapshot, or 0 without a snapshot. */
function newestSnapshot(dataDir: string): number {
  return Math.max(0, ...readdirSync(dataDir).map((name) => snapshotId(name)?.index ?? 0))
}

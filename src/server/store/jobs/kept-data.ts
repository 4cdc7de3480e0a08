// The data of the newest done jobs of one queue. It is kept beside the jobs, so that forgetting it changes no job.

import { Ordered } from '../../../common/ordered.ts'
import type { Size } from '../size.ts'
import { type Job, jsonMemoryOf } from './job.ts'

interface Place {
  readonly clusterTimeMs: number
  readonly sequence: number
}

export interface DataOfJob extends Place {
  readonly id: string
  readonly json: string
  readonly bytes: number
}

const overheadBytes = 96

export class KeptData {
  readonly #all = new Ordered<DataOfJob, Place>((a, b) => a.clusterTimeMs - b.clusterTimeMs || a.sequence - b.sequence)
  readonly #total: Size
  #sizeBytes = 0

  constructor(total: Size) {
    this.#total = total
  }

  get size(): number {
    return this.#all.size
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** The data of a done job, if it is still kept. */
  of(job: Job): string | undefined {
    return this.#find(job)?.json
  }

  add({ id, sequence, runs }: Job, data: Pick<Job, 'json'>): void {
    const bytes = overheadBytes + jsonMemoryOf(data)
    this.#all.add({ clusterTimeMs: runs.clusterTimeMs, sequence, id, json: data.json, bytes })
    this.#sizeBytes += this.#total.countFixed(bytes, 1)
  }

  delete(job: Job): void {
    this.#remove(this.#find(job))
  }

  deleteOldest(): void {
    this.#remove(this.#all.first)
  }

  copy(): Iterable<DataOfJob> {
    return this.#all.copy()
  }

  #find({ sequence, runs: { clusterTimeMs } }: Job): DataOfJob | undefined {
    // Most jobs that are deleted are older than all data.
    if (clusterTimeMs < (this.#all.first?.clusterTimeMs ?? Number.POSITIVE_INFINITY)) return undefined
    const data = this.#all.firstFrom({ clusterTimeMs, sequence })
    return data?.sequence === sequence ? data : undefined
  }

  #remove(data: DataOfJob | undefined): void {
    if (data === undefined) return
    this.#all.remove(data)
    this.#sizeBytes -= this.#total.countFixed(data.bytes, -1)
  }
}

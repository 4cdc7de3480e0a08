// The jobs that commands have added to one queue, and that may not have reached the queue yet. job-mover.ts moves them.

import { crc32 } from 'node:zlib'

/** A position in the sequence of all jobs that were ever added to an outbox. */
export interface Mark {
  readonly count: number
  /** Covers all jobs before the position. So an instance with other jobs notices that the mark is not its own. */
  readonly hash: number
}

export interface OutboxJob {
  /** The change `addJob` of a transaction, as JSON. */
  readonly text: string
  readonly sizeBytes: number
  /** The hash of the mark after this job. */
  readonly hash: number
  /** See job-origins.ts. It is not replicated, so it is null for a job from a snapshot. */
  origin: number | null
}

/** With the name of a queue, this is the key that holds the mark of the jobs that have reached that queue. */
export const markPrefix = 'machine/outbox/'

export class Outbox {
  /** The id of the newest command `moving`. */
  movingId: string
  readonly #jobs: OutboxJob[] = []
  #start: Mark
  #isMarked: boolean
  #sizeBytes = 0

  constructor(start: Mark = { count: 0, hash: 0 }, isMarked = false, movingId = '') {
    this.movingId = movingId
    this.#start = start
    this.#isMarked = isMarked
  }

  get jobs(): readonly OutboxJob[] {
    return this.#jobs
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** The position before the first job that is still here. */
  get start(): Mark {
    return this.#start
  }

  /** Whether the key with the mark was created. No job is moved before, so a missing key later means a deleted one. */
  get isMarked(): boolean {
    return this.#isMarked
  }

  add(text: string): void {
    const sizeBytes = Buffer.byteLength(text)
    this.#jobs.push({ text, sizeBytes, hash: crc32(text, (this.#jobs.at(-1) ?? this.#start).hash), origin: null })
    this.#sizeBytes += sizeBytes
  }

  /** How many of `jobs` are before this mark. Null when it is not a position in this outbox. */
  offsetOf(mark: unknown): number | null {
    const { count, hash } = Object(mark)
    const offset = count - this.#start.count
    const before = offset === 0 ? this.#start : this.#jobs[offset - 1]
    return typeof count === 'number' && before !== undefined && before.hash === hash ? offset : null
  }

  /** Drops the jobs before the mark. False when the mark does not fit, and nothing is dropped. */
  emptyTo(mark: Mark): boolean {
    const offset = this.offsetOf(mark)
    if (offset === null) return false
    for (const { sizeBytes } of this.#jobs.splice(0, offset)) this.#sizeBytes -= sizeBytes
    this.#start = { count: mark.count, hash: mark.hash }
    this.#isMarked = true
    return true
  }
}

// Entries, a clock, a log and snapshots for the tests of delivery.

import { setImmediate as nextTurn } from 'node:timers/promises'
import type {
  DeliverySource,
  InstanceRules,
  KeptResult,
  SnapshotFile,
  StoredSnapshot,
} from '../../../src/server/node/ports.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import { encodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { entry } from '../entries.ts'

export const someUnixMs = Date.UTC(2026, 10, 23, 5, 0, 0, 123)

export function jsonEntry(index: number, value: unknown): Entry {
  return entry({ term: 3, index, payload: JSON.stringify(value), timestampMs: someUnixMs })
}

export function setEntry(index: number, key: string, value: unknown): Entry {
  return jsonEntry(index, { op: 'set', key, value })
}

/** The test advances the time and runs the deferred turns of the event loop. */
export class FakeClock {
  #nowMs = 0
  #timers: { readonly dueMs: number; readonly run: () => void }[] = []
  #deferred: (() => void)[] = []

  readonly defer = (run: () => void): void => {
    this.#deferred.push(run)
  }

  readonly after = (delayMs: number, run: () => void): (() => void) => {
    const timer = { dueMs: this.#nowMs + delayMs, run }
    this.#timers.push(timer)
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer)
    }
  }

  readonly monotonicMs = (): number => this.#nowMs
  readonly unixMs = (): number => someUnixMs + this.#nowMs

  /** The time until each timer, in order. */
  get dueInMs(): number[] {
    return this.#timers.map((timer) => timer.dueMs - this.#nowMs).sort((a, b) => a - b)
  }

  /** Lets promises settle, without any deferred turn. */
  async microtasks(): Promise<void> {
    await nextTurn()
  }

  turn(): void {
    const deferred = this.#deferred
    this.#deferred = []
    for (const run of deferred) run()
  }

  /** Runs promises and deferred turns until only timers are left. */
  async settle(): Promise<void> {
    for (let round = 0; round < 10_000; round++) {
      await this.microtasks()
      if (this.#deferred.length === 0) return
      this.turn()
    }
    throw new Error('Deferred work keeps scheduling more deferred work')
  }

  async advance(ms: number): Promise<void> {
    const endMs = this.#nowMs + ms
    await this.settle()
    for (;;) {
      const next = this.#timers.filter((timer) => timer.dueMs <= endMs).sort((a, b) => a.dueMs - b.dueMs)[0]
      if (next === undefined) break
      this.#timers = this.#timers.filter((timer) => timer !== next)
      this.#nowMs = next.dueMs
      next.run()
      await this.settle()
    }
    this.#nowMs = endMs
  }
}

/** The rules of a cluster in which nothing differs, until the test changes them. */
export class FakeRules implements InstanceRules {
  /** Each application version, by the index of the entry that raised it. */
  readonly raises = new Map<number, number>()
  readonly member = 'n1'
  recordCopy: InstanceRules['recordCopy'] = async () => null
  isSetAside = false
  stoppedAt: number | null = null
  digestIndex = 0
  place = 0
  readonly replayedDigest = null
  readonly digested = () => {}
  repair: InstanceRules['repair'] = null
  /** The indexes of the commands whose results were compared. */
  readonly compared: number[] = []
  replacements = 0
  readonly versionAt = (index: number) => [...this.raises].findLast(([at]) => at <= index)?.[1] ?? 1

  compare(commands: readonly Entry[]): number | null {
    this.compared.push(...commands.map(({ index }) => index))
    return this.stoppedAt
  }

  located(position: number): void {
    if (position < (this.stoppedAt ?? 0)) this.stoppedAt = null
  }

  replaced(): void {
    this.stoppedAt = null
    this.replacements++
  }
}

/** A committed log in memory that records its reads, with the newest snapshot. */
export class FakeLog implements DeliverySource {
  readonly kept = null
  readonly entries: Entry[] = []
  readonly rules = new FakeRules()
  readonly reads: { readonly from: number; readonly through: number; readonly maxBytes: number }[] = []
  asynchronous = false
  firstIndex = 1
  readonly store = this
  oldestKeyIndex = 1
  erasureIndex = 0
  keyedIndexes = () => new Set(this.entries.flatMap(({ index, key }) => (key === null ? [] : index)))
  /** The answer of a majority to `confirmCommitted`. */
  confirmed: Promise<number> = Promise.resolve(Number.POSITIVE_INFINITY)
  beginning = { index: 0, isEmpty: true }
  readonly skipped = new Set<number>()
  readonly held = new Set<number>()
  snapshot: FakeSnapshot | Error | null = null
  /** How often the newest snapshot was opened. */
  opened = 0

  append(...entries: Entry[]): void {
    for (const appended of entries) {
      if (appended.index !== this.entries.length + 1) throw new Error(`${appended.index} does not follow the log`)
      this.entries.push(appended)
    }
  }

  /** Removes the entries up to and including `through`. */
  compact(through: number): void {
    this.firstIndex = through + 1
  }

  readonly read = (from: number, through: number, maxBytes: number): readonly Entry[] | Promise<readonly Entry[]> => {
    this.reads.push({ from, through, maxBytes })
    const found: Entry[] = []
    let bytes = 0
    for (const candidate of from < this.firstIndex ? [] : this.entries.slice(from - 1, through)) {
      bytes += candidate.payload.length
      if (found.length > 0 && bytes > maxBytes) break
      found.push(candidate)
    }
    return this.asynchronous ? Promise.resolve(found) : found
  }

  readonly isSkipped = (index: number): boolean => this.skipped.has(index)
  readonly isHeld = (index: number): boolean => this.held.has(index)

  confirmCommitted(): Promise<number> {
    return this.confirmed
  }

  async openSnapshot(): Promise<StoredSnapshot | null> {
    this.opened++
    if (this.snapshot instanceof Error) throw this.snapshot
    return this.snapshot
  }
}

/**
 * A snapshot of an application at `position`, or without an application part if null. An error among the chunks makes
 * the read fail there.
 */
export class FakeSnapshot implements StoredSnapshot {
  readonly file: SnapshotFile
  readonly metadata: SnapshotMetadata
  readonly #position: number | null
  readonly #chunks: readonly (Uint8Array | Error)[]
  results: readonly KeptResult[] = []
  closed = 0

  constructor(lastIndex: number, position: number | null, ...chunks: readonly (Uint8Array | string | Error)[]) {
    const lastIncluded = { index: lastIndex, term: 3 }
    const configuration = { index: 0, configuration: { members: [] } }
    this.file = { lastIncluded, sizeBytes: 0, checksum: 0 }
    this.metadata = { lastIncluded, timestampMs: someUnixMs, clusterTimeMs: 0, configuration }
    this.#position = position
    this.#chunks = chunks.map((chunk) => (typeof chunk === 'string' ? Buffer.from(chunk) : chunk))
  }

  async read(): Promise<number> {
    throw new Error('Delivery does not need the bytes of the file')
  }

  async verify(): Promise<void> {}

  async *store(): AsyncGenerator<Uint8Array> {
    yield* [] as Uint8Array[]
  }

  async *application(): AsyncGenerator<Uint8Array> {
    if (this.#position === null) return
    yield* encodePart({ state: { position: this.#position, body: this.#state() }, results: this.results })
  }

  get applicationBytes(): number {
    const head = { format: 'raft-sidecar-application', version: 1, position: this.#position }
    const lines = [head, ...this.results.map(({ index, resultJson }) => [index, resultJson])]
    const headBytes = Buffer.byteLength(lines.map((line) => `${JSON.stringify(line)}\n`).join('')) + 1
    // An error stands for a part that cannot be read.
    return this.#chunks.reduce((sum, chunk) => sum + (chunk instanceof Error ? 1 : chunk.length), headBytes)
  }

  async *#state(): AsyncGenerator<Uint8Array> {
    for (const chunk of this.#chunks) {
      if (chunk instanceof Error) throw chunk
      yield chunk
    }
  }

  async close(): Promise<void> {
    this.closed++
  }
}

export async function collect(body: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  for await (const chunk of body) chunks.push(chunk)
  return Buffer.concat(chunks)
}

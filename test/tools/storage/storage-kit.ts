// Shared helpers for the tests of the storage: a data directory on a disk in memory, manual timers, entries and
// snapshots.

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { exitCodes, FatalError } from '../../../src/server/base/errors.ts'
import type { SnapshotFile } from '../../../src/server/node/ports.ts'
import type { Configuration } from '../../../src/server/raft/configuration.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { HardState, Save } from '../../../src/server/raft/work.ts'
import type { Disk } from '../../../src/server/storage/disk/disk.ts'
import type { TornTail } from '../../../src/server/storage/log/recover-log.ts'
import { SnapshotEncoder } from '../../../src/server/storage/snapshots/snapshot-file.ts'
import type { DurableStorage, StorageOptions } from '../../../src/server/storage/storage.ts'
import { openStorage } from '../../../src/server/storage/storage.ts'
import { entry } from '../entries.ts'
import type { MemoryDisk, Operation } from './memory-disk.ts'

export const directory = '/data'

export const founding: Configuration = {
  members: [
    { id: 'n1', peerAddress: 'a:1', role: 'voter' },
    { id: 'n2', peerAddress: 'b:1', role: 'voter' },
  ],
}

export function entries(from: number, through: number, term: number, payloadBytes?: number): Entry[] {
  return Array.from({ length: through - from + 1 }, (_, at) =>
    payloadBytes === undefined
      ? entry({ term, index: from + at })
      : entry({ term, index: from + at, kind: 'bytes', payload: Buffer.alloc(payloadBytes, from + at) }),
  )
}

/** Timers that fire only when a test calls `fire`. */
export class ManualTime {
  readonly #timers = new Set<() => void>()

  readonly after = (_delayMs: number, run: () => void): (() => void) => {
    const timer = () => run()
    this.#timers.add(timer)
    return () => this.#timers.delete(timer)
  }

  get pending(): number {
    return this.#timers.size
  }

  /** Fires all pending timers, but not those that they set up. */
  fire(): void {
    for (const timer of [...this.#timers]) {
      this.#timers.delete(timer)
      timer()
    }
  }
}

/** Accepts any store, for tests in which the store does not matter. */
export const acceptsStore = async (): Promise<void> => {}

export interface Opened {
  readonly storage: DurableStorage
  readonly time: ManualTime
  readonly tornTails: TornTail[]
  readonly failures: FatalError[]
  /** Saves with the next save ID. */
  save(entries: readonly Entry[], hardState?: HardState | null, snapshot?: SnapshotMetadata | null): Promise<void>
  /** Lets the log become idle, and waits until it has copied its vote. */
  settle(): Promise<void>
}

export async function open(disk: Disk, overrides: Partial<StorageOptions> = {}): Promise<Opened> {
  const time = new ManualTime()
  const tornTails: TornTail[] = []
  const failures: FatalError[] = []
  const storage = await openStorage({
    disk,
    directory,
    identity: {
      cluster: 'orders',
      nodeId: 'n1',
      newIncarnation: '00112233aabbccdd',
      foundingConfiguration: founding,
    },
    newRunId: '8899aabbccddeeff',
    segmentBytes: 4096,
    after: time.after,
    onTornTail: (tail) => tornTails.push(tail),
    onFailure: (failure) => failures.push(failure),
    ...overrides,
  })
  let id = 0
  const save = (
    list: readonly Entry[],
    hardState: HardState | null = null,
    snapshot: SnapshotMetadata | null = null,
  ) => {
    const numbered: Save = { id: ++id, hardState, snapshot, entries: list }
    return storage.save(numbered)
  }
  const settle = async () => {
    // The log is idle when the timer fires a second time without a write in between.
    for (let times = 0; times < 2; times++) {
      await turn()
      time.fire()
    }
    // This save completes after that copy.
    await turn()
    await save([])
  }
  return { storage, time, tornTails, failures, save, settle }
}

/** Runs the event loop turn by turn, so that work on a disk in memory stops at the same step in every run. */
export async function runTurnsUntil(condition: () => boolean): Promise<void> {
  for (let turns = 0; !condition(); turns++) {
    assert(turns < 10_000, 'the condition was not met within 10,000 turns')
    await turn()
  }
}

/** Delays the chosen operations until `release` lets them continue, one at a time. */
export function hold(
  disk: MemoryDisk,
  chosen: (operation: Operation) => boolean,
): { readonly held: number; release(): void } {
  const waiting: (() => void)[] = []
  disk.turn = (operation) => (chosen(operation) ? new Promise((resolve) => waiting.push(resolve)) : Promise.resolve())
  return {
    get held() {
      return waiting.length
    },
    release: () => waiting.shift()?.(),
  }
}

/** Waits for one turn of the event loop. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

export function snapshotMetadata(
  index: number,
  term: number,
  fields: Partial<SnapshotMetadata> = {},
): SnapshotMetadata {
  return {
    lastIncluded: { index, term },
    timestampMs: 1_000 + index,
    clusterTimeMs: 2_000 + index,
    configuration: { index: 0, configuration: founding },
    ...fields,
  }
}

/** A part of a snapshot. Each piece arrives in a separate turn of the event loop. */
export async function* pieces(...list: readonly (Uint8Array | string)[]): AsyncGenerator<Uint8Array> {
  for (const piece of list) {
    await turn()
    yield Buffer.from(piece)
  }
}

/** A whole snapshot file. */
export function encodeSnapshot(
  metadata: SnapshotMetadata,
  application: readonly Uint8Array[],
  cluster = 'orders',
  store: readonly Uint8Array[] = [],
): Encoded {
  const encoder = new SnapshotEncoder(cluster, metadata)
  const parts = [Buffer.from(encoder.begin())]
  for (const piece of store) for (const chunk of encoder.addStore(piece)) parts.push(Buffer.from(chunk))
  for (const piece of application) for (const chunk of encoder.addApplication(piece)) parts.push(Buffer.from(chunk))
  for (const chunk of encoder.end()) parts.push(Buffer.from(chunk))
  return { metadata, file: encoder.file, bytes: Buffer.concat(parts) }
}

export interface Encoded {
  readonly metadata: SnapshotMetadata
  readonly file: SnapshotFile
  readonly bytes: Buffer
}

/** Receives a snapshot as from a leader, in pieces of this size. */
export async function receive(storage: DurableStorage, { file, bytes }: Encoded, pieceBytes = 100): Promise<void> {
  const incoming = await storage.receiveSnapshot(file)
  for (let from = incoming.sizeBytes; from < bytes.length; from += pieceBytes) {
    await incoming.append(bytes.subarray(from, from + pieceBytes))
  }
  await incoming.finish(acceptsStore)
}

/** The last entry and the application's state of the newest snapshot. Null when there is no snapshot. */
export async function readSnapshot(storage: DurableStorage): Promise<{ id: string; application: string } | null> {
  const snapshot = await storage.openSnapshot()
  if (snapshot === null) return null
  const { term, index } = snapshot.metadata.lastIncluded
  const application = await textOf(snapshot.application())
  await snapshot.close()
  return { id: `${term}/${index}`, application }
}

/** The store in the newest snapshot. Null when there is no snapshot. */
export async function readStore(storage: DurableStorage): Promise<string | null> {
  const snapshot = await storage.openSnapshot()
  if (snapshot === null) return null
  const store = await textOf(snapshot.store())
  await snapshot.close()
  return store
}

async function textOf(parts: AsyncIterable<Uint8Array>): Promise<string> {
  const list: Uint8Array[] = []
  for await (const part of parts) list.push(Buffer.from(part))
  return Buffer.concat(list).toString()
}

/** Every entry that the storage holds. */
export async function readAll(storage: DurableStorage, lastIndex = storage.recovered.lastIndex): Promise<Entry[]> {
  const list: Entry[] = []
  for (let from = storage.recovered.base.index + 1; from <= lastIndex;) {
    const more = await storage.read(from, lastIndex, 10_000)
    if (more.length === 0) break
    list.push(...more)
    from += more.length
  }
  return list
}

export function ids(list: readonly Entry[]): string[] {
  return list.map(({ term, index }) => `${term}/${index}`)
}

/** Whether all bytes around this one are equal, as in unused space. Damage to any of them has the same effect. */
export function isUniform(bytes: Buffer, at: number): boolean {
  return bytes.subarray(Math.max(at - 16, 0), at + 17).every((byte) => byte === bytes[at])
}

export function isDataError(error: unknown): boolean {
  return error instanceof FatalError && error.exitCode === exitCodes.dataError
}

export function isIoError(error: unknown): boolean {
  return error instanceof FatalError && error.exitCode === exitCodes.ioError
}

export async function temporaryDirectory(t: TestContext): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'raft-storage-'))
  t.after(() => rm(path, { recursive: true, force: true }))
  return path
}

/** A sequence of fractions that a seed repeats (mulberry32). */
export function seeded(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), state | 1)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}

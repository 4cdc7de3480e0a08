// A sender and a receiver of snapshots, each with a recorded wire. Tests decide which message arrives when.

import assert from 'node:assert/strict'
import { setImmediate as microtasksDone } from 'node:timers/promises'
import { Installation } from '../../../../../src/server/node/disk/installation.ts'
import { chunkBytes, SnapshotSender } from '../../../../../src/server/node/disk/snapshot-sender.ts'
import type { SnapshotAck, SnapshotChunk, SnapshotOffer } from '../../../../../src/server/node/peer-messages.ts'
import type { SnapshotFile } from '../../../../../src/server/node/ports.ts'
import type { InstallSnapshot } from '../../../../../src/server/raft/messages.ts'
import type { Input } from '../../../../../src/server/raft/work.ts'
import { FakeShelf } from '../../../../tools/node/fake-shelf.ts'
import { ManualClock } from '../../../../tools/node/fakes.ts'
import { founding } from '../../../../tools/raft/kit/entries.ts'
import { some } from '../../some.ts'

export const repeatAfterMs = 1000
export const patienceMs = 20_000

export function metadataAt(index: number, term = 1) {
  return {
    lastIncluded: { index, term },
    timestampMs: index,
    clusterTimeMs: index,
    configuration: founding(['n1', 'n2', 'n3']),
  }
}

/** Bytes that depend on their position and on the seed. */
export function bodyOf(length: number, seed = 1): Buffer {
  const body = Buffer.alloc(length)
  for (let i = 0; i < length; i += 97) body[i] = (i / 97 + seed) % 251
  return body
}

export class SenderBench {
  readonly clock: ManualClock
  readonly shelf = new FakeShelf()
  readonly wire: (SnapshotOffer | SnapshotChunk)[] = []
  readonly failures: unknown[] = []
  readonly sentAfterMs: number[] = []
  readonly bytesPerSecond: number
  /** Number of times that the sender gave up the follower. */
  stuck = 0

  readonly #chunkBytes: number

  constructor(
    options: { readonly clock?: ManualClock; readonly bytesPerSecond?: number; readonly chunkBytes?: number } = {},
  ) {
    this.clock = options.clock ?? new ManualClock()
    this.bytesPerSecond = options.bytesPerSecond ?? Number.POSITIVE_INFINITY
    this.#chunkBytes = options.chunkBytes ?? chunkBytes
  }

  /** Begins to send the newest snapshot of the shelf. */
  async begin({ id = 'n2', to = 'n1', term = 1 } = {}): Promise<SnapshotSender> {
    const snapshot = await this.shelf.openSnapshot()
    assert(snapshot !== null, 'There is a snapshot to send')
    return new SnapshotSender({
      id,
      to,
      term,
      snapshot,
      transport: { send: (message) => this.wire.push(message as SnapshotOffer | SnapshotChunk) },
      clock: this.clock,
      bytesPerSecond: this.bytesPerSecond,
      chunkBytes: this.#chunkBytes,
      repeatAfterMs,
      firstRepeatMs: repeatAfterMs,
      patienceMs,
      onStuck: () => this.stuck++,
      onSent: (durationMs) => this.sentAfterMs.push(durationMs),
      onFailure: (error) => this.failures.push(error),
    })
  }

  get chunks(): SnapshotChunk[] {
    return this.wire.filter((message): message is SnapshotChunk => message.type === 'SnapshotChunk')
  }

  get offers(): SnapshotOffer[] {
    return this.wire.filter((message): message is SnapshotOffer => message.type === 'SnapshotOffer')
  }

  ack(offset: number, changed: Partial<SnapshotAck> = {}): SnapshotAck {
    const file = this.shelf.newestSnapshot as SnapshotFile
    return { type: 'SnapshotAck', from: 'n1', to: 'n2', term: 1, lastIncluded: file.lastIncluded, offset, ...changed }
  }

  async advance(ms: number): Promise<void> {
    await advance(this.clock, ms)
  }
}

export class ReceiverBench {
  readonly shelf = new FakeShelf()
  readonly acks: SnapshotAck[] = []
  readonly received: InstallSnapshot[] = []
  /** Why transfers were interrupted. */
  readonly setbacks: string[] = []
  readonly failures: unknown[] = []
  readonly loop: { state: 'running' | 'stopped' } = { state: 'running' }
  readonly #raft = { currentTerm: 0, leader: '', commitIndex: 0 }
  #installation = this.#newInstallation()

  /** The leader offers a snapshot to this node, which has committed everything through `commitIndex`. */
  offered(offer: SnapshotOffer, commitIndex: number): void {
    Object.assign(this.#raft, { currentTerm: offer.term, leader: offer.from, commitIndex })
    this.#installation.received(offer, null)
  }

  chunk(chunk: SnapshotChunk): void {
    this.#installation.received(chunk, null)
  }

  /** The core declines the complete snapshot. */
  declined(): void {
    this.#installation.dropDeclined()
  }

  /** Only the file on the disk is left. */
  restart(): void {
    this.#installation = this.#newInstallation()
  }

  #newInstallation(): Installation {
    const { loop } = this
    return new Installation(
      some({
        options: {
          id: 'n1',
          storage: this.shelf,
          transport: { send: (message) => this.acks.push(message as SnapshotAck) },
          observer: { event: (event) => event.type === 'snapshotSkipped' && this.setbacks.push(event.reason) },
        },
        raft: this.#raft,
        gate: { orderedSnapshot: null },
        nextTurn: async () => {},
        get state() {
          return loop.state
        },
        enqueue: (input: Input) => {
          if (input.type === 'receive') this.received.push(input.message as InstallSnapshot)
        },
        fail: (error: unknown) => this.failures.push(error),
      }),
      some({}),
    )
  }

  get acknowledged(): number[] {
    return this.acks.map(({ offset }) => offset)
  }
}

interface OutgoingOptions {
  readonly index?: number
  readonly bytes?: number
  readonly seed?: number
  readonly from?: string
  readonly term?: number
  readonly lastTerm?: number
  readonly store?: string
}

/** A snapshot file of a leader, and the messages with which the leader sends it. */
export class Outgoing {
  readonly #shelf = new FakeShelf()
  readonly file: SnapshotFile
  readonly #from: string
  readonly #term: number

  constructor({
    index = 10,
    bytes = 3 * chunkBytes,
    seed = 1,
    from = 'n2',
    term = 1,
    lastTerm = 1,
    store,
  }: OutgoingOptions = {}) {
    this.file = this.#shelf.put(metadataAt(index, lastTerm), bodyOf(bytes, seed), store)
    this.#from = from
    this.#term = term
  }

  get bytes(): Buffer {
    return this.#shelf.bytes
  }

  get offer(): SnapshotOffer {
    return { type: 'SnapshotOffer', from: this.#from, to: 'n1', term: this.#term, file: this.file }
  }

  chunk(offset: number, length = chunkBytes): SnapshotChunk {
    const { lastIncluded } = this.file
    const bytes = this.#shelf.bytes.subarray(offset, offset + length)
    return { type: 'SnapshotChunk', from: this.#from, to: 'n1', term: this.#term, lastIncluded, offset, bytes }
  }

  /** The chunks from `offset` to the end. */
  chunksFrom(offset = 0): SnapshotChunk[] {
    const chunks: SnapshotChunk[] = []
    for (let at = offset; at < this.file.sizeBytes; at += chunkBytes) chunks.push(this.chunk(at))
    return chunks
  }
}

/** Lets promises resolve until only time or an open gate can cause more work. */
export async function settle(): Promise<void> {
  for (let i = 0; i < 3; i++) await microtasksDone()
}

export async function advance(clock: ManualClock, ms: number): Promise<void> {
  const untilMs = clock.nowMs + ms
  await settle()
  while (clock.advanceToTimer(untilMs)) await settle()
}

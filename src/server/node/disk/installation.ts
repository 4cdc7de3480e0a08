// A snapshot from the leader or from the source of the log, from its first bytes until it is installed. After a lost
// connection, the transfer continues where it stopped. When the snapshot is complete and verified, the algorithm
// decides whether to install it. The next snapshot can begin only after that.
//
// An operator can also order a snapshot of another member, to replace the application's state. That snapshot ends
// within the committed log. It replaces no entry, and only becomes the newest snapshot.

import { isDeepStrictEqual } from 'node:util'
import { InvalidSnapshotError, StorageFullError } from '../../base/errors.ts'
import { assert } from '../../raft/assert.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { decodeStore } from '../../store/snapshot.ts'
import type { Tables } from '../../store/tables.ts'
import type { Events } from '../members/events.ts'
import type { SnapshotChunk, SnapshotOffer } from '../peer-messages.ts'
import type { IncomingSnapshot, SnapshotFile } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import { windowBytes } from './snapshot-sender.ts'
import { viewOf } from './snapshots.ts'

type Uses = CoreWith<
  'enqueue' | 'fail' | 'gate' | 'nextTurn' | 'raft' | 'state' | 'store',
  'delivery' | 'observer' | 'storage' | 'transport'
>

interface Transfer {
  readonly from: NodeId
  readonly term: number
  readonly file: SnapshotFile
  readonly sender: 'leader' | 'relay' | 'ordered'
  /** `complete`: the snapshot is verified, and the algorithm decides about it in the next turn. */
  state: 'receiving' | 'verifying' | 'complete' | 'installing'
  /** Null while storage opens the incomplete file. */
  incoming: IncomingSnapshot | null
  /** Number of accepted bytes, written or not. */
  receivedBytes: number
  /** Number of accepted bytes that are not written yet. */
  unwrittenBytes: number
  /** Number of offers of an older snapshot since the last chunk. */
  olderOffers: number
  /** The store that the verification has decoded. It saves decoding the file again for the installation. */
  tables: Tables | null
}

/**
 * More than a sender sends without an acknowledgement. Further bytes are dropped, so that a slow disk does not fill the
 * memory.
 */
const maxUnwrittenBytes = 2 * windowBytes
const maxLateOffers = 3

export class Installation {
  readonly #core: Uses
  readonly #events: Events
  #transfer: Transfer | null = null
  #installed: Pick<Transfer, 'from' | 'file'> | null = null
  /** Disk operations, one after another. */
  #work: Promise<void> = Promise.resolve()

  constructor(core: Uses, events: Events) {
    this.#core = core
    this.#events = events
  }

  /** How much of a snapshot this node has received. Null while it receives none. */
  get percent(): number | null {
    return this.#transfer && Math.floor((100 * this.#transfer.receivedBytes) / this.#transfer.file.sizeBytes)
  }

  /** The member that sent the snapshot through this index. Null unless this process has received it. */
  senderOf(index: number): NodeId | null {
    const received = this.#transfer?.state === 'installing' ? [this.#transfer, this.#installed] : [this.#installed]
    return received.find((each) => each?.file.lastIncluded.index === index)?.from ?? null
  }

  /** `source`: the node from which this one fetches the log. */
  received(message: SnapshotOffer | SnapshotChunk, source: NodeId | null): void {
    const { raft } = this.#core
    // Two senders would replace each other's file again and again, so the leader goes first.
    const sender = source === null || raft.hearsLeader ? raft.leader : source
    if (message.term !== raft.currentTerm) return
    if (message.type === 'SnapshotChunk') {
      if (message.from === sender || this.#transfer?.sender === 'ordered') this.#chunk(message)
    } else if (this.#isOrdered(message)) this.#offeredOnOrder(message)
    else if (message.from === sender)
      this.#offered(message, sender === source && !raft.hearsLeader ? 'relay' : 'leader')
  }

  #isOrdered({ from, file: { lastIncluded } }: SnapshotOffer): boolean {
    const { raft, gate } = this.#core
    const order = gate.orderedSnapshot
    return from === order?.from && lastIncluded.index >= order.index && lastIncluded.index <= raft.commitIndex
  }

  /** The sender repeats an offer that comes too early. */
  #offeredOnOrder(offer: SnapshotOffer): void {
    const { raft, store, gate, options } = this.#core
    const { lastIncluded, sizeBytes } = offer.file
    const hasSnapshot = (options.storage.newestSnapshot?.lastIncluded.index ?? 0) >= (gate.orderedSnapshot?.index ?? 0)
    const isInLog =
      raft.log.matches(lastIncluded) && lastIncluded.index <= Math.min(raft.log.durableIndex, store.appliedIndex)
    // After a crash, the snapshot must not show a commit without the term in which it was learned (raft/fork.ts).
    const isTermDurable = raft.durableTerm === raft.currentTerm
    if (hasSnapshot) this.#acknowledge(offer, sizeBytes)
    else if (gate.admitsOrderedSnapshot && isInLog && isTermDurable) this.#offered(offer, 'ordered')
  }

  /** The algorithm installs the complete snapshot. Returns its store, unless an earlier transfer has verified it. */
  begin(): Tables | null {
    assert(this.#transfer?.state === 'complete', 'Cannot install a snapshot that has not arrived')
    this.#transfer.state = 'installing'
    return this.#transfer.tables
  }

  /** Called in each turn, after the algorithm has decided. Drops a snapshot that the algorithm did not install. */
  dropDeclined(): void {
    if (this.#transfer?.state === 'complete') this.#transfer = null
  }

  /** Ends the transfer of a snapshot from before this entry, because storage is about to remove its file. */
  dropBefore(index: number): void {
    const transfer = this.#transfer
    const isArriving = transfer?.state === 'receiving' || transfer?.state === 'verifying'
    if (isArriving && transfer.file.lastIncluded.index < index) this.#transfer = null
  }

  /** The save that installs the snapshot is durable. */
  end(): void {
    const { options } = this.#core
    assert(this.#transfer?.state === 'installing', 'A snapshot became durable before its installation began')
    const { from, file } = this.#transfer
    this.#installed = { from, file }
    this.#transfer = null
    options.observer.event({ type: 'snapshotInstalled', from, file })
    this.#events.publish({ type: 'snapshot', snapshot: viewOf(file), installedFrom: nodeName(from) })
  }

  #offered(offer: SnapshotOffer, sender: Transfer['sender']): void {
    const { raft, options } = this.#core
    const { file, from, term } = offer
    if (sender !== 'ordered' && file.lastIncluded.index <= raft.commitIndex) {
      // The log is already committed through the snapshot. Acknowledge the whole file. The leader learns from the next
      // heartbeat how far the log reaches.
      this.#acknowledge(offer, file.sizeBytes)
      return
    }
    const current = this.#transfer
    if (current !== null && current.state !== 'receiving') return
    if (current?.from === from && current.term === term) {
      if (isDeepStrictEqual(current.file, file)) {
        // While storage opens or writes the file, do not answer the offer. The acknowledgement after that answers it.
        // An immediate answer would make the leader send a second window of chunks.
        if (current.incoming !== null && current.unwrittenBytes === 0) this.#acknowledge(offer, current.receivedBytes)
        return
      }
      // The offer of an older snapshot has arrived late, unless the sender has turned to the one that it holds.
      if (file.lastIncluded.index < current.file.lastIncluded.index && ++current.olderOffers <= maxLateOffers) return
    }
    const transfer: Transfer = {
      from,
      term,
      file,
      sender,
      state: 'receiving',
      incoming: null,
      receivedBytes: 0,
      unwrittenBytes: 0,
      olderOffers: 0,
      tables: null,
    }
    this.#transfer = transfer
    this.#do(transfer, async () => {
      const incoming = await options.storage.receiveSnapshot(file)
      transfer.incoming = incoming
      transfer.receivedBytes = incoming.sizeBytes
      return incoming
    })
  }

  /**
   * Drops a chunk that does not continue the received bytes. The sender learns the right position from the answer to
   * its next offer.
   */
  #chunk({ from, term, lastIncluded, offset, bytes }: SnapshotChunk): void {
    const transfer = this.#transfer
    if (transfer === null || transfer.incoming === null || transfer.term !== term || transfer.from !== from) return
    const { incoming, file } = transfer
    if (file.lastIncluded.index !== lastIncluded.index || file.lastIncluded.term !== lastIncluded.term) return
    const { length } = bytes
    if (length === 0 || offset !== transfer.receivedBytes || offset + length > file.sizeBytes) return
    if (transfer.unwrittenBytes + length > maxUnwrittenBytes) return
    transfer.olderOffers = 0
    transfer.receivedBytes += length
    transfer.unwrittenBytes += length
    this.#do(transfer, async () => {
      await incoming.append(bytes)
      transfer.unwrittenBytes -= length
      return incoming
    })
  }

  #do(transfer: Transfer, work: () => Promise<IncomingSnapshot>): void {
    // Another snapshot may replace this one at any time. Then this one must not be finished, because storage is about
    // to discard it.
    const isCurrent = () => this.#transfer === transfer && this.#core.state !== 'stopped'
    this.#work = this.#work
      .then(async () => {
        if (!isCurrent()) return
        const incoming = await work()
        if (!isCurrent()) return
        if (incoming.sizeBytes === transfer.file.sizeBytes) {
          transfer.state = 'verifying'
          await this.#verify(transfer, incoming, isCurrent)
        } else this.#acknowledge(transfer, incoming.sizeBytes)
      })
      .catch((error: unknown) => {
        const { options } = this.#core
        if (this.#transfer === transfer) this.#transfer = null
        // The disk is full, or the snapshot is damaged. The next offer continues with the bytes that storage has kept.
        const isSetback = error instanceof StorageFullError || error instanceof InvalidSnapshotError
        if (isSetback) options.observer.event({ type: 'snapshotSkipped', reason: error.message })
        else this.#core.fail(error)
      })
  }

  async #verify(transfer: Transfer, incoming: IncomingSnapshot, isCurrent: () => boolean): Promise<void> {
    const { options } = this.#core
    const snapshot = await incoming.finish(async (chunks, metadata) => {
      transfer.tables = await decodeStore(chunks, metadata, this.#core.nextTurn)
      return transfer.tables
    })
    if (!isCurrent()) return
    if (transfer.sender === 'ordered') return await this.#keep(transfer, snapshot)
    const { from, term, file } = transfer
    const isRelayed = transfer.sender === 'relay'
    transfer.state = 'complete'
    this.#acknowledge(transfer, file.sizeBytes)
    const message = { type: 'InstallSnapshot', from, to: options.id, term, snapshot, isRelayed } as const
    this.#core.enqueue({ type: 'receive', message })
  }

  async #keep(transfer: Transfer, snapshot: SnapshotMetadata): Promise<void> {
    const { raft, options } = this.#core
    const { lastIncluded, configuration } = snapshot
    if (configuration.index !== raft.log.configurationAt(lastIncluded.index).index)
      throw new InvalidSnapshotError(
        'Cannot use the snapshot of the other member: its members are not those of the log',
      )
    transfer.state = 'installing'
    await options.storage.keepSnapshot(lastIncluded)
    if (this.#core.state === 'stopped') return
    this.#acknowledge(transfer, transfer.file.sizeBytes)
    this.#core.enqueue({ type: 'snapshotTaken', snapshot })
    this.end()
    options.delivery?.installed()
  }

  #acknowledge({ from: to, term, file }: Pick<Transfer, 'from' | 'term' | 'file'>, offset: number): void {
    const { id, transport } = this.#core.options
    transport.send({ type: 'SnapshotAck', from: id, to, term, lastIncluded: file.lastIncluded, offset })
  }
}

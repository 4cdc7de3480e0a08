// Sends one snapshot to one follower. It offers the snapshot until the follower answers, and then sends chunks after
// the acknowledged position, at a limited rate. After lost messages, the next offer finds the position again. The
// sender runs until it is stopped, because only the algorithm knows whether the follower has installed the snapshot.

import { exitCodes, FatalError } from '../../base/errors.ts'
import { ChunkBuffers } from '../../base/large-files.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Testimony } from '../../raft/fork.ts'
import type { SnapshotAck } from '../peer-messages.ts'
import type { Clock, SnapshotFile, StoredSnapshot, Transport } from '../ports.ts'

export interface SnapshotSenderOptions {
  readonly id: NodeId
  readonly to: NodeId
  readonly term: number
  readonly snapshot: StoredSnapshot
  readonly transport: Pick<Transport, 'send'>
  readonly clock: Pick<Clock, 'after' | 'monotonicMs'>
  readonly testimony?: Testimony | undefined
  readonly bytesPerSecond: number
  /** Size of the chunks. The constant `chunkBytes` is the default and the maximum. */
  readonly chunkBytes?: number
  /** The snapshot is offered again after this time without an acknowledgement, or later on a slow link. */
  readonly repeatAfterMs: number
  /**
   * This time until the first acknowledgement arrives. It is `repeatMs` of the last snapshot that was sent to this
   * follower.
   */
  readonly firstRepeatMs: number
  /** `onStuck` is called after this time without progress. The leader then no longer keeps the log for the follower. */
  readonly patienceMs: number
  readonly onStuck: () => void
  /** Called once, when the follower has received the whole snapshot. */
  readonly onSent: (durationMs: number) => void
  /** The snapshot could not be read, or is damaged. */
  readonly onFailure: (error: unknown) => void
}

export const chunkBytes = 256 * 1024
const windowChunks = 8
/**
 * Limit for bytes that were sent but not acknowledged, exceeded by less than one chunk. It is half of the transport's
 * queue, so that the transport never drops chunks.
 */
export const windowBytes = windowChunks * chunkBytes

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions
  readonly #startedMs: number
  readonly #chunkBytes: number
  readonly #buffers: ChunkBuffers
  #acknowledged = 0
  #next = 0
  /** Whether an offer has no answer yet. No chunks are sent until then. */
  #isOffered = false
  #isReading = false
  /** Whether the file must be verified before the next chunk. */
  #isSuspect = false
  #verifiedMs = Number.NEGATIVE_INFINITY
  #isComplete = false
  #isStopped = false
  /** Time before which the rate limit does not allow the next chunk. */
  #paidMs: number
  /** Time at which the follower last acknowledged more bytes than before. */
  #advancedMs: number
  #repeatMs: number
  #cancelRepeat: () => void = () => {}
  #cancelPause: (() => void) | null = null

  constructor(options: SnapshotSenderOptions) {
    this.#options = options
    this.#startedMs = options.clock.monotonicMs()
    this.#chunkBytes = Math.min(options.chunkBytes ?? chunkBytes, chunkBytes)
    this.#buffers = new ChunkBuffers(Math.min(this.#chunkBytes, this.file.sizeBytes))
    this.#paidMs = this.#startedMs
    this.#advancedMs = this.#startedMs
    this.#repeatMs = options.firstRepeatMs
    this.offer()
  }

  get file(): SnapshotFile {
    return this.#options.snapshot.file
  }

  /** How much of the file the follower has acknowledged. */
  get percent(): number {
    return Math.floor((100 * this.#acknowledged) / this.file.sizeBytes)
  }

  get term(): number {
    return this.#options.term
  }

  /**
   * Time until the next offer. It grows on slow links, because an offer during the transfer of a chunk makes the leader
   * send that chunk twice.
   */
  get repeatMs(): number {
    return this.#repeatMs
  }

  /** Offers the snapshot. Call this also after a reconnect, because chunks on the old connection may be lost. */
  offer(): void {
    if (this.#isStopped) return
    const { id, to, term, transport, testimony } = this.#options
    this.#isOffered = true
    transport.send({ type: 'SnapshotOffer', from: id, to, term, file: this.file, ...(testimony && { testimony }) })
    this.#repeatLater()
  }

  acknowledged(ack: SnapshotAck): void {
    const { sizeBytes, lastIncluded } = this.file
    const isOurs = ack.term === this.term && ack.lastIncluded.index === lastIncluded.index
    if (this.#isStopped || !isOurs || ack.lastIncluded.term !== lastIncluded.term || ack.offset > sizeBytes) return
    const isSentAgain = this.#isOffered && ack.offset < this.#next
    if (isSentAgain && ack.offset === 0) this.#suspect()
    if (this.#isOffered) {
      this.#isOffered = false
      this.#next = ack.offset
    } else if (ack.offset > this.#acknowledged) {
      // The acknowledgement may be ahead of `#next`, if an older acknowledgement was taken for the answer to the last
      // offer.
      this.#next = Math.max(this.#next, ack.offset)
    } else {
      return
    }
    if (ack.offset > this.#acknowledged) this.#advance()
    else if (isSentAgain) this.#waitFor(2 * this.#repeatMs)
    this.#acknowledged = ack.offset
    this.#repeatLater()
    if (ack.offset === sizeBytes && !this.#isComplete) {
      this.#isComplete = true
      this.#options.onSent(this.#options.clock.monotonicMs() - this.#startedMs)
    }
    this.#pump()
  }

  /**
   * The follower has kept nothing, which is how it refuses a damaged file. A follower with a full disk may do the same
   * again and again, so an intact file is trusted for a while.
   */
  #suspect(): void {
    const { clock, patienceMs } = this.#options
    if (clock.monotonicMs() - this.#verifiedMs >= patienceMs) this.#isSuspect = true
  }

  #advance(): void {
    const nowMs = this.#options.clock.monotonicMs()
    this.#waitFor(2 * (nowMs - this.#advancedMs))
    this.#advancedMs = nowMs
  }

  #waitFor(ms: number): void {
    const { repeatAfterMs, patienceMs } = this.#options
    this.#repeatMs = Math.max(repeatAfterMs, Math.min(ms, patienceMs / 2))
  }

  stop(): void {
    if (this.#isStopped) return
    this.#isStopped = true
    this.#cancelRepeat()
    this.#cancelPause?.()
    if (!this.#isReading) this.#close()
  }

  #pump(): void {
    if (this.#isStopped || this.#isReading || this.#isOffered || this.#cancelPause !== null) return
    if (this.#isSuspect) {
      this.#verify().catch(this.#options.onFailure)
      return
    }
    const isWindowFull = this.#next - this.#acknowledged >= windowChunks * this.#chunkBytes
    if (this.#next >= this.file.sizeBytes || isWindowFull) return
    const { clock, bytesPerSecond } = this.#options
    const nowMs = clock.monotonicMs()
    if (this.#paidMs > nowMs) {
      this.#cancelPause = clock.after(this.#paidMs - nowMs, () => {
        this.#cancelPause = null
        this.#pump()
      })
      return
    }
    const { bytes, release } = this.#buffers.take(this.file.sizeBytes - this.#next)
    this.#paidMs = nowMs + (bytes.length / bytesPerSecond) * 1000
    this.#read(bytes, this.#next, release)
  }

  async #verify(): Promise<void> {
    const { snapshot, clock } = this.#options
    await this.#keepOpen(snapshot.verify())
    this.#isSuspect = false
    this.#verifiedMs = clock.monotonicMs()
    this.#pump()
  }

  /** Keeps the file open until the read has ended. */
  #keepOpen<T>(reading: Promise<T>): Promise<T> {
    this.#isReading = true
    return reading.finally(() => {
      this.#isReading = false
      if (this.#isStopped) this.#close()
    })
  }

  #read(bytes: Buffer, offset: number, release: () => void): void {
    const { snapshot, onFailure } = this.#options
    this.#keepOpen(snapshot.read(bytes, offset))
      .then((count) => {
        if (this.#isStopped) return
        const missing = bytes.length - count
        if (missing > 0) {
          const sentence = `The snapshot file is truncated: ${missing} of its ${this.file.sizeBytes} bytes are missing`
          throw new FatalError(exitCodes.dataError, sentence)
        }
        // Another offer during the read may have changed the position.
        if (!this.#isOffered && this.#next === offset) this.#send(bytes, offset, release)
        this.#pump()
      })
      .catch((error: unknown) => {
        if (!this.#isStopped) onFailure(error)
      })
  }

  #send(bytes: Buffer, offset: number, release: () => void): void {
    const { id, to, term, transport } = this.#options
    const { lastIncluded } = this.file
    transport.send({ type: 'SnapshotChunk', from: id, to, term, lastIncluded, offset, bytes }, release)
    this.#next = offset + bytes.length
  }

  #repeatLater(): void {
    const { clock, patienceMs, onStuck } = this.#options
    this.#cancelRepeat()
    this.#cancelRepeat = clock.after(this.#repeatMs, () => {
      if (clock.monotonicMs() - this.#advancedMs >= patienceMs) onStuck()
      else this.offer()
    })
  }

  #close(): void {
    this.#options.snapshot.close().catch(this.#options.onFailure)
  }
}

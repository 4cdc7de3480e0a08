// Sends frames over one socket, in order. Frames from one turn of the event loop leave in one write. What the socket
// does not accept waits in a queue with a limit in bytes. A full queue drops its oldest or its newest frames.

import type { Socket } from 'node:net'
import type { Frame } from '../wire/frames.ts'
import type { ChannelLimits } from './channel.ts'
import { FrameQueue } from './frame-queue.ts'
import { WriteBuffer, writeBytes } from './write-buffer.ts'

export interface SocketWriterEvents {
  /** The kernel has accepted bytes that had to wait, so the other end still reads. */
  progress(): void
  /** The queue was full. */
  dropped(): void
}

export class SocketWriter {
  readonly #socket: Socket
  readonly #limits: ChannelLimits
  readonly #events: SocketWriterEvents
  readonly #queue = new FrameQueue()
  readonly #buffer = new WriteBuffer()
  /** Frames that may be partly written. They cannot be dropped, because the stream would lose its frame boundaries. */
  #pieces: Uint8Array[] = []
  #pieceBytes = 0
  /** `onLeft` of the frames in `#pieces`. */
  readonly #leaving: (() => void)[] = []
  #urgent: Frame | null = null
  #scheduled = false
  #writes = 0
  /** Number of the write that is still in progress, or 0. */
  #unfinished = 0
  /** Number of the last write that the kernel did not accept immediately. */
  #delayed = 0
  #ending = false
  #stopped = false

  constructor(socket: Socket, limits: ChannelLimits, events: SocketWriterEvents) {
    this.#socket = socket
    this.#limits = limits
    this.#events = events
  }

  push(frame: Frame): void {
    if (this.#stopped) return
    this.#queue.push(frame)
    this.#dropPastBound()
    this.#schedule()
  }

  /** Sends the frame before everything that waits. */
  pushUrgent(frame: Frame): void {
    if (this.#stopped) return
    this.#urgent = frame
    this.#schedule()
  }

  flush(): void {
    while (!this.#stopped && this.#unfinished === 0) {
      if (this.#pieces.length === 0) this.#gather()
      if (this.#pieces.length === 0) {
        if (this.#ending) this.#socket.end()
        return
      }
      this.#write()
    }
  }

  /** Ends the socket after every pushed frame has left. The other end closes the connection once it has read them. */
  end(): void {
    this.#ending = true
    this.flush()
  }

  stop(): void {
    this.#stopped = true
    this.#queue.clear()
    this.#pieces = []
    this.#pieceBytes = 0
  }

  #schedule(): void {
    if (this.#scheduled || this.#unfinished !== 0) return
    this.#scheduled = true
    queueMicrotask(() => {
      this.#scheduled = false
      this.flush()
    })
  }

  #dropPastBound(): void {
    const { maxQueueBytes, dropsPastQueue } = this.#limits
    if (this.#waitingBytes() <= maxQueueBytes) return
    // A burst within one turn drops nothing as long as the socket accepts it.
    this.flush()
    const { length } = this.#queue
    while (this.#queue.length > 1 && this.#waitingBytes() > maxQueueBytes) {
      if (dropsPastQueue === 'oldest') this.#queue.shift()
      else this.#queue.pop()
    }
    if (this.#queue.length < length) this.#events.dropped()
  }

  #waitingBytes(): number {
    return this.#socket.writableLength + this.#pieceBytes + this.#queue.sizeBytes
  }

  #gather(): void {
    let bytes = 0
    if (this.#urgent !== null) {
      this.#buffer.add(this.#urgent)
      bytes += this.#urgent.sizeBytes
      this.#urgent = null
    }
    while (bytes < writeBytes) {
      const frame = this.#queue.shift()
      if (frame === undefined) break
      this.#buffer.add(frame)
      bytes += frame.sizeBytes
      if (frame.onLeft !== undefined) this.#leaving.push(frame.onLeft)
    }
    this.#pieces = this.#buffer.take()
    this.#pieceBytes = bytes
  }

  #write(): void {
    let count = 0
    let bytes = 0
    for (const piece of this.#pieces) {
      if (count > 0 && bytes + piece.length > writeBytes) break
      bytes += piece.length
      count++
    }
    const now = this.#pieces.splice(0, count)
    this.#pieceBytes -= bytes
    const last = now.pop()
    if (last === undefined) return
    const write = ++this.#writes
    const left = this.#pieces.length === 0 && this.#leaving.length > 0 ? this.#leaving.splice(0) : null
    this.#socket.cork()
    for (const piece of now) this.#socket.write(piece)
    this.#socket.write(last, (error) => {
      if (left !== null && !error) for (const onLeft of left) onLeft()
      this.#written(write, error)
    })
    this.#socket.uncork()
    // An empty buffer means that the kernel has accepted everything. Otherwise the callback reports when it has.
    if (this.#socket.writableLength === 0) return
    this.#unfinished = write
    // TLS reports every write in the next turn of the event loop. A longer write waits for the other end to read.
    setImmediate(() => {
      if (this.#unfinished === write) this.#delayed = write
    })
  }

  #written(write: number, error: Error | null | undefined): void {
    // After an error the socket closes, and its owner handles that.
    if (write !== this.#unfinished || error) return
    this.#unfinished = 0
    if (this.#stopped) return
    if (write === this.#delayed) this.#events.progress()
    this.flush()
  }
}

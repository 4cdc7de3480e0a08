// Counts the bytes of large answers that their clients have not taken yet, and closes the connections of clients that
// have stopped reading. It looks at the sockets now and then, so a small answer costs nothing here.

import type { Socket } from 'node:net'

/** Unsent bytes of large answers at which reads begin to wait. One more answer may exceed it. */
export const maxUnsentBytes = 64 * 1024 * 1024
/** Unsent bytes at which a client that leaves the answer to a write unread gets only one check's time. */
export const maxBytesWithWrites = 2 * maxUnsentBytes
/** Answers up to this size are not counted, and never wait for room. */
export const smallAnswerBytes = 128 * 1024
/** How long a client may take nothing of a stream, or of an answer that keeps other reads waiting. */
export const readerTimeoutMs = 60_000
/**
 * Other answers and backups get this many timeouts. Linux reports progress only after about 1.5 MB, so a client that
 * reads 5 kB per second seems stuck for minutes.
 */
export const patientTimeouts = 5
export const checksPerTimeout = 12

const sessionSockets = new WeakSet<Socket>()
const cutOff = new WeakSet<Socket>()

/** A worker whose event loop is blocked reads nothing, and must keep its session. So its connection has no timeout. */
export function markSession(socket: Socket): void {
  sessionSockets.add(socket)
}

/** Whether this node has closed the connection, because its client read nothing. The client may still be alive. */
export function wasCutOff(socket: Socket): boolean {
  return cutOff.has(socket)
}

/** Returns a large text as bytes. A socket would keep the text in the heap until its client has read it. */
export function offHeap(text: string): string | Buffer {
  return text.length > smallAnswerBytes ? Buffer.from(text) : text
}

export class Unsent {
  /** The connections with a large answer, and whether it answers a write. */
  readonly #holders = new Map<Socket, 'read' | 'write'>()
  readonly #stalls = new WeakMap<Socket, { readonly sentBytes: number; checks: number }>()
  #sizeBytes = 0

  /** The bytes at the last `recount`, and those that were added since. */
  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** Counts an answer that is written to the socket in this turn of the event loop. */
  add(socket: Socket, sizeBytes: number, kind: 'read' | 'write'): void {
    this.#holders.set(socket, kind)
    this.#sizeBytes += sizeBytes
  }

  /** Call it only from a timer or an immediate. Earlier in a turn, an added answer may not have reached its socket. */
  recount(): void {
    this.#sizeBytes = 0
    for (const socket of this.#holders.keys()) {
      if (socket.destroyed || socket.writableLength === 0) this.#holders.delete(socket)
      else this.#sizeBytes += socket.writableLength
    }
  }

  /** Closes the connections that have made no progress for too long. Call it `checksPerTimeout` times per timeout. */
  closeStalled(sockets: Iterable<Socket>): void {
    this.recount()
    for (const socket of sockets) {
      if (socket.writableLength === 0) continue
      const sentBytes = sentBytesOf(socket)
      const stall = this.#stalls.get(socket)
      if (stall?.sentBytes !== sentBytes) this.#stalls.set(socket, { sentBytes, checks: 0 })
      else if (++stall.checks >= this.#patienceWith(socket)) {
        cutOff.add(socket)
        socket.destroy()
      }
    }
  }

  /** Returns the number of checks without progress after which the connection is closed. */
  #patienceWith(socket: Socket): number {
    const kind = this.#holders.get(socket)
    const hasSession = sessionSockets.has(socket)
    // The answer to a write cannot be refused, so only closing connections bounds such answers.
    if (kind === 'write' && !hasSession && this.#sizeBytes >= maxBytesWithWrites) return 1
    // This includes sessions. Otherwise a few frozen processes would keep all others from large answers indefinitely.
    if (kind !== undefined && this.#sizeBytes >= maxUnsentBytes) return checksPerTimeout
    return hasSession ? Number.POSITIVE_INFINITY : patientTimeouts * checksPerTimeout
  }
}

/** The bytes that the operating system has taken. Node's public numbers change only when a whole write is done. */
function sentBytesOf(socket: Socket): number {
  const { _handle: handle } = socket as { _handle?: { bytesWritten: number; writeQueueSize: number } | null }
  return handle ? handle.bytesWritten - handle.writeQueueSize : socket.bytesWritten - socket.writableLength
}

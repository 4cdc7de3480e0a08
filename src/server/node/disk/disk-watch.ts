// Notices when the disk is stalled or full, and measures its speed and free space.

import type { DiskStatus } from '../contract.ts'
import type { DiskRoom } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { SnapshotTaker } from './snapshot-taker.ts'

type Uses = CoreWith<'raft', 'observer' | 'storage'>

const measureEveryMs = 10_000
/** A single slow write says little about the disk. */
const minWrites = 5
/** A disk is nearly full when less than a tenth of it is free. On a large disk, this much free space is enough. */
const enoughRoomBytes = 2 * 1024 ** 3

export class DiskWatch implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #snapshotTaker: SnapshotTaker
  #isStalled = false
  #isFull = false
  #room: DiskRoom | null = null
  #isAsking = false
  #syncMs: number | null = null
  /** Writes since `#measuredMs`. */
  #writes = { count: 0, totalMs: 0 }
  #measuredMs = Number.NEGATIVE_INFINITY

  constructor(core: Uses, snapshotTaker: SnapshotTaker) {
    this.#core = core
    this.#snapshotTaker = snapshotTaker
  }

  get status(): DiskStatus {
    const { lost, putBack } = this.#core.options.storage.accidents ?? {}
    return {
      isStalled: this.#isStalled || Boolean(lost),
      isFull: this.#isFull,
      syncMs: this.#syncMs,
      room: this.#room,
      ...(lost && { lostFile: lost }),
      ...(putBack && { putBackFile: putBack }),
    }
  }

  saved(durationMs: number): void {
    this.#writes.count++
    this.#writes.totalMs += durationMs
  }

  dueMs(nowMs: number): number {
    const { raft, options } = this.#core
    if (this.#isStalled || this.#isFull || options.storage.isFull) return nowMs
    return nowMs + options.raft.electionTimeoutMaxMs - raft.storageWaitMs(nowMs)
  }

  tick(nowMs: number): void {
    const { raft, options } = this.#core
    if (nowMs - this.#measuredMs >= measureEveryMs) this.#measure(nowMs)
    // A write that takes less time is slow, but the disk works.
    const isStalled = raft.storageWaitMs(nowMs) >= options.raft.electionTimeoutMaxMs
    const { isFull } = options.storage
    if (this.#isStalled === isStalled && this.#isFull === isFull) return
    const wasFull = this.#isFull
    this.#isStalled = isStalled
    this.#isFull = isFull
    options.observer.event({ type: 'storage', isStalled, isFull })
    if (isFull && !wasFull) this.#snapshotTaker.hurry()
  }

  #measure(nowMs: number): void {
    const { count, totalMs } = this.#writes
    this.#syncMs = count < minWrites ? null : totalMs / count
    this.#writes = { count: 0, totalMs: 0 }
    this.#measuredMs = nowMs
    // While the disk hangs, another question would also get no answer.
    if (this.#isAsking) return
    this.#isAsking = true
    const answered = (room: DiskRoom | null) => {
      this.#room = room
      this.#isAsking = false
    }
    this.#core.options.storage.room().then(answered, () => answered(null))
  }
}

/** A node with such a disk no longer keeps its log for listeners. */
export function lacksRoom({ isFull, room }: Pick<DiskStatus, 'isFull' | 'room'>): boolean {
  return isFull || isNearlyFull(room)
}

export function isNearlyFull(room: DiskStatus['room']): boolean {
  return room !== null && room.freeBytes < Math.min(room.totalBytes / 10, enoughRoomBytes)
}

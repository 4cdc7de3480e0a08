// The place: this node's saved record of how far it has delivered the log to its listener. Invariant: the saved place
// is never ahead of what the listener has acknowledged, unless it also says that commands were missed. So a crash may
// repeat commands, but never leaves one out silently.

import { FatalError, hasCode } from '../../base/errors.ts'
import type { Clock } from '../../node/ports.ts'
import { CursorSaver } from '../shared/cursor.ts'
import type { Logger } from '../shared/logger.ts'

export interface SavedPlace {
  /** No entry through this index is left to deliver. 0 before the first delivery. */
  readonly index: number
  /** The last command at or before `index`, which is `after` in the next request. */
  readonly position: number
  /** 1 if the listener has missed commands and has acknowledged no request since. Otherwise 0. */
  readonly missed: number
  /** Unix time at which the listener last missed commands, for a warning in the status. 0: never. */
  readonly missedAtMs: number
  /**
   * With `renumberedThrough`, the range of old indexes that `recover` of release 0.8 renumbered to begin this node's
   * log. Both are 0 without such a recovery.
   */
  readonly renumberedAfter: number
  readonly renumberedThrough: number
  /**
   * Index of the newest command that the listener is known to have, as of the last change of `index`. A redelivery does
   * not lower it.
   */
  readonly taken: number
  /** The listener's position, if it was refused as part of another cluster history. Otherwise 0. */
  readonly foreign: number
  /** The listener may have the commands through this index, although it has not acknowledged them. */
  readonly doubted: number
  /** 1 if the listener has shown that it takes probes. Otherwise 0. */
  readonly takesProbes: number
}

export interface PlaceStore {
  load(): SavedPlace
  save(place: SavedPlace): Promise<void>
}

interface PlaceOptions {
  readonly place: PlaceStore
  readonly clock: Pick<Clock, 'after'>
  readonly logger: Logger
  readonly onFatal: (error: FatalError) => void
}

/** Largest index that fits into the file of saved delivery progress, and into a member's report. No log reaches it. */
export const maxIndex = 2 ** 48 - 1

/** This node's record of how far it has delivered the log to its listener, in memory and on disk. */
export class Place {
  readonly #saver: CursorSaver
  #now: SavedPlace
  #isRefusalSaved = true

  constructor({ place: store, clock, logger, onFatal }: PlaceOptions) {
    this.#now = store.load()
    const save = () =>
      store.save(this.#now).catch((error: unknown) => {
        // A failed sync is fatal: the file takes no more writes, so every node would keep its log indefinitely.
        if (error instanceof FatalError && !hasCode(error.cause, 'ENOSPC') && !hasCode(error.cause, 'EDQUOT'))
          onFatal(error)
        throw error
      })
    this.#saver = new CursorSaver({ load: () => this.#now.index, save }, clock, logger)
  }

  /** The current delivery progress, which may not be on disk yet. */
  get now(): SavedPlace {
    return this.#now
  }

  /** Delivery needs no entry through this index again, even after a crash. */
  get safeIndex(): number {
    return Math.min(this.#saver.saved, this.#now.index)
  }

  /** The newest command that the listener is known to have. */
  get takenIndex(): number {
    const { taken, missed, position } = this.#now
    return missed === 1 ? taken : Math.max(taken, position)
  }

  /** Updates the delivery progress in memory. It is saved later. */
  move(to: Pick<SavedPlace, 'index'> & Partial<SavedPlace>): void {
    this.#now = { ...this.#now, taken: this.takenIndex, ...to }
    this.#saver.note(to.index)
  }

  /** Saves that this position of the listener comes from another cluster's log, so that it stays refused. */
  async refuse(position: number): Promise<void> {
    const foreign = Math.min(position, maxIndex)
    if (foreign === this.#now.foreign && this.#isRefusalSaved) return
    this.#now = { ...this.#now, foreign }
    this.#isRefusalSaved = await this.flush()
  }

  /** Records that the listener may have the commands through this index, although it has not acknowledged them. */
  doubt(index: number): void {
    const doubted = Math.min(index, maxIndex)
    if (doubted <= Math.max(this.#now.doubted, this.takenIndex)) return
    this.#now = { ...this.#now, doubted }
    void this.flush()
  }

  /** Records whether the listener takes probes. */
  noteProbes(takesProbes: 0 | 1): void {
    if (takesProbes === this.#now.takesProbes) return
    this.#now = { ...this.#now, takesProbes }
    void this.flush()
  }

  /** Saves the delivery progress now. Resolves with false on a full disk. */
  flush(): Promise<boolean> {
    return this.#saver.flush()
  }

  /** Saves the latest delivery progress before a shutdown. Resolves even if the save fails. */
  close(): Promise<void> {
    return this.#saver.close()
  }
}

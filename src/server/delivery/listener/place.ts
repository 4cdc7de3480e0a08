// Where a listener is in the log. Invariant: the saved place is never ahead of what the listener has acknowledged,
// unless it also says that commands were missed. So a crash may repeat commands, but leaves none out in silence.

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
  /** Unix time of the last gap of which the status warns, or 0. */
  readonly missedAtMs: number
  /** The old indexes of the entries with which `recover` of release 0.8 has begun this node's log. Otherwise 0. */
  readonly renumberedAfter: number
  readonly renumberedThrough: number
  /** The newest command that the listener was known to have before the last move. A redelivery does not lower it. */
  readonly taken: number
  /** A position of another history that the listener has named. 0 once it is back in this history. */
  readonly foreign: number
  /** The listener may have the commands through this index, although it has not acknowledged them. */
  readonly doubted: number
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

/** The largest number that the file holds. No log reaches it. */
const maxIndex = 2 ** 48 - 1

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

  get now(): SavedPlace {
    return this.#now
  }

  /** No entry through this index is needed again, also after a crash. */
  get safeIndex(): number {
    return Math.min(this.#saver.saved, this.#now.index)
  }

  /** The newest command that the listener is known to have. */
  get takenIndex(): number {
    const { taken, missed, position } = this.#now
    return missed === 1 ? taken : Math.max(taken, position)
  }

  move(to: Pick<SavedPlace, 'index'> & Partial<SavedPlace>): void {
    this.#now = { ...this.#now, taken: this.takenIndex, ...to }
    this.#saver.note(to.index)
  }

  /** Remembers that this position belongs to another history. */
  async refuse(position: number): Promise<void> {
    const foreign = Math.min(position, maxIndex)
    if (foreign === this.#now.foreign && this.#isRefusalSaved) return
    this.#now = { ...this.#now, foreign }
    this.#isRefusalSaved = await this.flush()
  }

  /** The listener may have the commands through this index. */
  doubt(index: number): void {
    const doubted = Math.min(index, maxIndex)
    if (doubted <= Math.max(this.#now.doubted, this.takenIndex)) return
    this.#now = { ...this.#now, doubted }
    void this.flush()
  }

  /** Saves the place now. Resolves with false on a full disk. */
  flush(): Promise<boolean> {
    return this.#saver.flush()
  }

  close(): Promise<void> {
    return this.#saver.close()
  }
}

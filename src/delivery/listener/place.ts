// Where a listener is in the log. Invariant: the saved place is never ahead of what the listener has acknowledged,
// unless it also says that commands were missed. So a crash may repeat commands, but leaves none out in silence.

import { FatalError, hasCode } from '../../base/errors.ts'
import type { Clock } from '../../node/ports.ts'
import { CursorSaver } from '../cursor.ts'
import type { Logger } from '../logger.ts'

export interface SavedPlace {
  /** No entry through this index is left to deliver. 0 before the first delivery. */
  readonly index: number
  /** The last command at or before `index`, which is `after` in the next request. */
  readonly position: number
  /** 1 from a gap until the next acknowledgement. */
  readonly missed: number
  /** Unix time of the last gap of which the status warns, or 0. */
  readonly missedAtMs: number
  /** The old indexes of the entries with which `recover` has begun this node's log. Otherwise 0. */
  readonly renumberedAfter: number
  readonly renumberedThrough: number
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

export class Place {
  readonly #saver: CursorSaver
  #now: SavedPlace

  constructor({ place: store, clock, logger, onFatal }: PlaceOptions) {
    this.#now = store.load()
    const save = () =>
      store.save(this.#now).catch((error: unknown) => {
        // After a failed sync, the file takes no more writes. Every node would then keep its log indefinitely.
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

  move(to: Pick<SavedPlace, 'index'> & Partial<SavedPlace>): void {
    this.#now = { ...this.#now, ...to }
    this.#saver.note(to.index)
  }

  close(): Promise<void> {
    return this.#saver.close()
  }
}

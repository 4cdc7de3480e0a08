// How far the application is. `position` is the last command that it has. `appliedIndex` is the last entry of any kind
// up to which nothing is left to deliver. A position that the application reports takes precedence over both.

import type { DeliveryEvents, DeliverySource } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import type { CursorSaver } from '../shared/cursor.ts'

/** Tracks how far this node's application has applied the log. */
export class ApplicationPosition {
  readonly #highest: CursorSaver
  readonly #source: DeliverySource
  readonly #events: DeliveryEvents
  #appliedIndex = 0
  #position = 0

  constructor(highest: CursorSaver, source: DeliverySource, events: DeliveryEvents) {
    this.#highest = highest
    this.#source = source
    this.#events = events
  }

  /** Index of the last log entry up to which nothing is left to deliver to the application. */
  get appliedIndex(): number {
    return this.#appliedIndex
  }

  /**
   * Index of the last command that the application has. No entry after it, up to `appliedIndex`, is for the
   * application.
   */
  get position(): number {
    return this.#position
  }

  /**
   * Moves to a committed position that the application reported, and returns whether anything changed. A lower position
   * means that the application lost commands. A higher one means that acknowledgements were lost: `unacknowledged`
   * lists those commands, whose results are unknown.
   */
  adopt(position: number, unacknowledged: readonly Entry[]): boolean {
    if (position < this.#position) {
      this.#move(position, position)
      this.#events.rewound(position)
      return true
    }
    if (position <= this.#appliedIndex) return false
    this.#move(position, position)
    this.#events.applied(position, unacknowledged, null)
    return true
  }

  /**
   * Sets the position to 0, because a repair is about to replace the application's state, perhaps by an earlier one.
   */
  reset(): void {
    this.#move(0, 0)
    this.#events.rewound(0)
  }

  /**
   * The application acknowledged these commands. No other entry up to `appliedIndex` is for the application. `results`
   * is null when no client may get them.
   */
  advance(appliedIndex: number, commands: readonly Entry[], results: readonly string[] | null): void {
    this.#move(appliedIndex, commands.at(-1)?.index ?? this.#position)
    this.#events.applied(appliedIndex, commands, results)
  }

  /**
   * Records the application's position while it replays the old cluster's commands after a restore. Emits no event,
   * because no client waits for those commands.
   */
  replayed(position: number): void {
    this.#move(position, position)
  }

  /** Advances to `appliedIndex` past entries that are not for the application. */
  skipTo(appliedIndex: number): void {
    this.advance(appliedIndex, [], [])
  }

  /** A snapshot moved the application to `position`. No later entry up to `appliedIndex` is for the application. */
  restore(appliedIndex: number, position: number): void {
    this.#move(appliedIndex, position)
    this.#events.restored(appliedIndex)
  }

  #move(appliedIndex: number, position: number): void {
    this.#appliedIndex = appliedIndex
    this.#position = position
    const { kept, beginning } = this.#source
    // A restore has given that position up. It may be from another history, which lacks the kept commands.
    const isGivenUp = kept !== null && kept.through < position && position <= beginning.index
    if (position > this.#highest.position && !isGivenUp) this.#highest.note(position)
  }
}

// Saves a position in the background: that of a listener, or the highest one that hooks have had.
// Invariant: the saved position is never ahead of what the application acknowledged. So commands may be delivered again
// after a crash, but none is left out.

import { messageOf } from '../../base/errors.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { Clock } from '../../node/ports.ts'
import type { Logger } from './logger.ts'

export interface CursorStore {
  /** The position that was saved last, or 0. */
  load(): number
  /** Resolves when the position is durable. One call at a time. */
  save(position: number): Promise<void>
}

/**
 * Pause between two saves. A shorter pause would keep the disk busy. With a longer one, more commands would be repeated
 * after a crash.
 */
const restMs = 1000

export class CursorSaver {
  readonly #store: CursorStore
  readonly #logger: Logger
  readonly #sleeper: Sleeper
  #position: number
  #saved: number
  #saving: Promise<void> | null = null
  #isClosing = false
  /** Callers of `flush` that wait for the next save. */
  readonly #flushes: ((isSaved: boolean) => void)[] = []

  constructor(store: CursorStore, clock: Pick<Clock, 'after'>, logger: Logger) {
    this.#store = store
    this.#logger = logger
    this.#sleeper = new Sleeper(clock)
    this.#position = store.load()
    this.#saved = this.#position
  }

  get position(): number {
    return this.#position
  }

  get saved(): number {
    return this.#saved
  }

  note(position: number): void {
    this.#position = position
    // After a crash, a saved position that is too high would leave out commands. So a lower position is saved
    // immediately.
    if (position < this.#saved) this.#sleeper.wake()
    if (position !== this.#saved) this.#saving ??= this.#save()
  }

  /** Saves without the usual pause, even if the position is unchanged. Resolves with whether that has succeeded. */
  flush(): Promise<boolean> {
    const saved = new Promise<boolean>((resolve) => this.#flushes.push(resolve))
    this.#sleeper.wake()
    this.#saving ??= this.#save()
    return saved
  }

  /** Resolves when the latest position is saved, or when the save has failed. */
  async close(): Promise<void> {
    this.#isClosing = true
    this.#sleeper.wake()
    await this.#saving
  }

  async #save(): Promise<void> {
    while (this.#position !== this.#saved || this.#flushes.length > 0) {
      const waiting = this.#flushes.splice(0)
      const hasFailed = !(await this.#try(this.#position))
      for (const resolve of waiting) resolve(!hasFailed)
      if (this.#flushes.length > 0) continue
      if (this.#isClosing && hasFailed) break
      if (!this.#isClosing && (hasFailed || this.#position >= this.#saved)) await this.#sleeper.sleep(restMs)
    }
    this.#saving = null
  }

  async #try(position: number): Promise<boolean> {
    try {
      await this.#store.save(position)
      this.#saved = position
      return true
    } catch (error) {
      const sentence = `Cannot save the position of the application: ${messageOf(error)}. After a restart, a listener that saves no position may get commands again`
      this.#logger.warn({ event: 'cursor-unsaved' }, sentence)
      return false
    }
  }
}

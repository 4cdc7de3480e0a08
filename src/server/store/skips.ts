// Commands that the cluster skips because an application rejects them. A command is held first. No application receives
// a held command, so each member can say for certain whether its application has applied it. Then the command is
// skipped or released.

import type { EntryId } from '../raft/entry.ts'

export interface CommandSkip {
  readonly index: number
  readonly reason: string
}

export interface HeldCommand {
  readonly index: number
  /** The entry that began the hold. */
  readonly at: EntryId
  readonly clusterTimeMs: number
}

/**
 * Limit for remembered skips: the oldest are forgotten first. Applications should be fixed long before they reject this
 * many commands.
 */
export const maxSkips = 10_000

export class Skips {
  readonly #skipped = new Map<number, CommandSkip>()
  readonly #held = new Map<number, HeldCommand>()

  get skipped(): readonly CommandSkip[] {
    return [...this.#skipped.values()]
  }

  get held(): readonly HeldCommand[] {
    return this.#held.size === 0 ? [] : [...this.#held.values()]
  }

  skipOf(index: number): CommandSkip | null {
    return this.#skipped.get(index) ?? null
  }

  holdOf(index: number): HeldCommand | null {
    return this.#held.get(index) ?? null
  }

  hold(hold: HeldCommand): void {
    this.#held.set(hold.index, hold)
  }

  release(index: number): boolean {
    return this.#held.delete(index)
  }

  skip(skip: CommandSkip): void {
    this.#held.delete(skip.index)
    this.#skipped.set(skip.index, skip)
    for (const oldest of this.#skipped.keys()) {
      if (this.#skipped.size <= maxSkips) break
      this.#skipped.delete(oldest)
    }
  }
}

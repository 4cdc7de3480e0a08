// The database of a simulated listener: the commands that it has applied, and their effect.

import type { Entry } from '../../../src/server/raft/entry.ts'
import { ReferenceItems } from '../invariants/reference-items.ts'

export class Database {
  readonly commands: Entry[] = []
  position = 0
  readonly #items = new ReferenceItems()

  /** Only an operator sets a position other than the last command. */
  constructor(commands: readonly Entry[] = [], position = commands.at(-1)?.index ?? 0) {
    for (const command of commands) this.apply(command)
    this.position = position
  }

  /** The command at the position. */
  get last(): Entry | null {
    const last = this.commands.at(-1)
    return last?.index === this.position ? last : null
  }

  apply(command: Entry): void {
    this.commands.push(command)
    this.position = command.index
    this.#items.apply(command.kind, command.payload, command.index)
  }

  valueOf(key: string): string | null {
    return this.#items.all.get(key)?.valueJson ?? null
  }
}

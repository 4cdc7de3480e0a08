// The linearizable reads of the store that wait for their answer. progress.ts demands that none waits for long.

import type { Member } from './member.ts'
import type { World } from './world/world.ts'

export class WaitingReads {
  readonly #world: World
  /** By process, oldest first. A process that dies never answers, so its reads go with it. */
  readonly #reads = new WeakMap<object, Set<{ readonly sinceMs: number }>>()

  constructor(world: World) {
    this.#world = world
  }

  /** Returns the same promise, so that the history stays the same. */
  watch<T>({ owner }: Member, answer: Promise<T>): Promise<T> {
    if (owner === null) return answer
    const reads = this.#reads.get(owner) ?? new Set()
    const read = { sinceMs: this.#world.nowMs }
    const end = () => reads.delete(read)
    this.#reads.set(owner, reads.add(read))
    answer.then(end, end)
    return answer
  }

  /** How long the oldest read at this member has waited. 0 when there is none. */
  longestMs({ owner }: Member): number {
    const [oldest] = (owner && this.#reads.get(owner)) ?? []
    return oldest === undefined ? 0 : this.#world.nowMs - oldest.sinceMs
  }
}

// Attempts that were cancelled, evicted or have timed out, and whose handlers may still run. Each keeps its place: in
// its group, under the queue's concurrency, and before the next attempt of its job or the successor of its unique key.
// The place is free when the worker finishes with the old token, when its session ends, or after `stopWithinMs`.
//
// A worker of BullMQ names a lock in its takes, and its places last longer by that time. If its session is lost and its
// process may still run, its places stay, and each lost attempt gets one for the time of the lock.

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { isIndex } from '../../json/json.ts'
import { name } from '../commands/fields.ts'
import { flag, object, optional, orNull, type ValueOf } from '../shape.ts'
import { memoryOf } from '../size.ts'

/** The same time that the holder of a revoked lock has. */
export const stopWithinMs = 10_000

export const StoppingAttempt = object({
  id: name,
  token: isIndex,
  session: name,
  group: orNull(name),
  unique: optional(name),
  untilMs: isIndex,
  /** It has given way to the lead. See room.ts. */
  isEvicted: optional(flag),
  /** Its worker has a lock, so the place may outlast the session. */
  isLocked: optional(flag),
})
export type StoppingAttempt = ValueOf<typeof StoppingAttempt>

const overheadBytes = 256

/** Approximate memory. The job may be deleted while its attempt is stopping. */
export function stoppingBytes({ id, group, unique }: StoppingAttempt): number {
  return overheadBytes + memoryOf(id) + memoryOf(group ?? '') + memoryOf(unique ?? '')
}

export class Stopping {
  /** A queue has at most one. */
  evicted: StoppingAttempt | undefined
  /** An id has at most one, because no job with this id starts meanwhile. */
  readonly #byId = new Map<string, StoppingAttempt>()
  readonly #byEnd = new Ordered<StoppingAttempt>((a, b) => a.untilMs - b.untilMs || compareTexts(a.id, b.id))
  readonly #perGroup = new Map<string, number>()
  readonly #byKey = new Map<string, StoppingAttempt>()

  get size(): number {
    return this.#byId.size
  }

  /** The one whose time is over next. */
  get first(): StoppingAttempt | undefined {
    return this.#byEnd.first
  }

  get(id: string): StoppingAttempt | undefined {
    return this.#byId.size === 0 ? undefined : this.#byId.get(id)
  }

  countIn(group: string): number {
    return this.#perGroup.size === 0 ? 0 : (this.#perGroup.get(group) ?? 0)
  }

  withKey(unique: string): StoppingAttempt | undefined {
    return this.#byKey.size === 0 ? undefined : this.#byKey.get(unique)
  }

  all(): readonly StoppingAttempt[] {
    return this.#byEnd.all()
  }

  add(attempt: StoppingAttempt): void {
    this.#byId.set(attempt.id, attempt)
    this.#byEnd.add(attempt)
    if (attempt.isEvicted) this.evicted = attempt
    if (attempt.unique !== undefined) this.#byKey.set(attempt.unique, attempt)
    if (attempt.group !== null) this.#perGroup.set(attempt.group, this.countIn(attempt.group) + 1)
  }

  remove(attempt: StoppingAttempt): void {
    const { id, group } = attempt
    this.#byId.delete(id)
    this.#byEnd.remove(attempt)
    if (attempt.isEvicted) this.evicted = undefined
    if (attempt.unique !== undefined) this.#byKey.delete(attempt.unique)
    if (group === null) return
    if (this.countIn(group) > 1) this.#perGroup.set(group, this.countIn(group) - 1)
    else this.#perGroup.delete(group)
  }
}

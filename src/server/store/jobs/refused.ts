// The running attempts whose worker keeps a write, because the store had no room for it. See room.ts.

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { isIndex } from '../../json/json.ts'
import { isPlainName, name } from '../commands/fields.ts'
import { object, orNull, type ValueOf } from '../shape.ts'

export const RefusedAttempt = object({
  queue: isPlainName,
  id: name,
  group: orNull(name),
  /** The sequence that the head of its family had at the refusal. Older families have lower ones. */
  age: isIndex,
})
export type RefusedAttempt = ValueOf<typeof RefusedAttempt>

type Name = Pick<RefusedAttempt, 'queue' | 'id'>

const afterAll = Number.POSITIVE_INFINITY

export class RefusedAttempts {
  readonly #byName = new Ordered<RefusedAttempt, Name>(byName)
  readonly #byAge = new Ordered<RefusedAttempt>(byAge)
  readonly #inQueues = new Ordered<RefusedAttempt>((a, b) => compareTexts(a.queue, b.queue) || byAge(a, b))
  readonly #inGroups = new Ordered<RefusedAttempt>(
    (a, b) => compareTexts(a.queue, b.queue) || compareTexts(a.group ?? '', b.group ?? '') || byAge(a, b),
  )

  get size(): number {
    return this.#byName.size
  }

  get oldest(): RefusedAttempt | undefined {
    return this.#byAge.first
  }

  get(name: Name): RefusedAttempt | undefined {
    const found = this.#byName.firstFrom(name)
    return found !== undefined && byName(found, name) === 0 ? found : undefined
  }

  countIn(queue: string): number {
    const place = { queue, id: '', group: null }
    return this.#inQueues.countBefore({ ...place, age: afterAll }) - this.#inQueues.countBefore({ ...place, age: 0 })
  }

  /** The youngest and the oldest one of the queue. With a group, only those of that group count. */
  endsOf(queue: string, group: string | null): readonly RefusedAttempt[] {
    const order = group === null ? this.#inQueues : this.#inGroups
    const [youngest] = order.before({ queue, id: '', group, age: afterAll })
    const oldest = order.firstFrom({ queue, id: '', group, age: 0 })
    const isWithin = youngest?.queue === queue && (group === null || youngest.group === group)
    return isWithin ? [youngest, oldest as RefusedAttempt] : []
  }

  put(attempt: RefusedAttempt): void {
    this.delete(attempt)
    for (const order of [this.#byName, this.#byAge, this.#inQueues, this.#inGroups]) order.add(attempt)
  }

  delete(name: Name): void {
    const attempt = this.get(name)
    if (attempt === undefined) return
    for (const order of [this.#byName, this.#byAge, this.#inQueues, this.#inGroups]) order.remove(attempt)
  }

  copy(): Iterable<RefusedAttempt> {
    return this.#byName.copy()
  }
}

function byName(a: Name, b: Name): number {
  return compareTexts(a.queue, b.queue) || compareTexts(a.id, b.id)
}

function byAge(a: RefusedAttempt, b: RefusedAttempt): number {
  return a.age - b.age || byName(a, b)
}

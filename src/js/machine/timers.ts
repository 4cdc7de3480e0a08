// The timers of a machine, by name and by due time. Timers with the same due time run in the order of setting.

import { Ordered } from '../../common/ordered.ts'

export interface Timer {
  readonly name: string
  readonly dueMs: number
  readonly command: string
  /** JSON, so that later changes of the given object do not reach the timer. Empty without arguments. */
  readonly args: string
  /** The timer was due, and waits for room in the outbox of this queue. Only atomic machines have such timers. */
  readonly waitsFor?: string | undefined
}

interface Numbered extends Timer {
  readonly number: number
}

function newLine(): Ordered<Numbered> {
  return new Ordered<Numbered>((a, b) => a.dueMs - b.dueMs || a.number - b.number)
}

export class Timers implements Iterable<Timer> {
  /** In the order of setting. So a snapshot needs no numbers. */
  readonly #byName = new Map<string, Numbered>()
  readonly #byTime = newLine()
  /** Waiting timers have their own lines, so that one full outbox stops no other timer. */
  readonly #byQueue = new Map<string, Ordered<Numbered>>()
  #count = 0

  /** Infinity without timers. Waiting timers do not count. */
  get nextDueMs(): number {
    return this.#byTime.first?.dueMs ?? Number.POSITIVE_INFINITY
  }

  set({ name, dueMs, command, args, waitsFor }: Timer): void {
    this.clear(name)
    this.#add({ name, dueMs, command, args, waitsFor, number: this.#count++ })
  }

  clear(name: string): void {
    const timer = this.#byName.get(name)
    if (timer === undefined) return
    this.#byName.delete(name)
    this.#leaveLine(timer)
  }

  /**
   * Yields the timers that are due. Call `finish` or `postpone` for each. It leaves out those that are set meanwhile
   * for `nowMs`, because a timer that sets itself again would never end.
   */
  *due(nowMs: number): Generator<Timer> {
    const limit = this.#count
    const isDue = ({ dueMs, number }: Numbered) => dueMs < nowMs || (dueMs === nowMs && number < limit)
    for (let next = this.#byTime.first; next && isDue(next); next = this.#byTime.first) yield next
  }

  /** Like `due`, for the timers that wait for this queue. It ends at the first one that must wait for it again. */
  *waitingFor(queue: string): Generator<Timer> {
    const line = this.#byQueue.get(queue)
    for (let last = -1; line?.first !== undefined && line.first.number !== last;) {
      last = line.first.number
      yield line.first
    }
  }

  /** The timer has run. Its command may have set another one of the same name, which stays. */
  finish(timer: Timer): void {
    if (this.#byName.get(timer.name) === timer) this.clear(timer.name)
  }

  postpone({ name }: Timer, queue: string): void {
    const timer = this.#byName.get(name) as Numbered
    this.#leaveLine(timer)
    this.#add({ ...timer, waitsFor: queue })
  }

  [Symbol.iterator](): Iterator<Timer> {
    return this.#byName.values()
  }

  #add(timer: Numbered): void {
    this.#byName.set(timer.name, timer)
    this.#lineOf(timer).add(timer)
  }

  #leaveLine(timer: Numbered): void {
    const line = this.#lineOf(timer)
    line.remove(timer)
    if (timer.waitsFor !== undefined && line.first === undefined) this.#byQueue.delete(timer.waitsFor)
  }

  #lineOf({ waitsFor }: Timer): Ordered<Numbered> {
    if (waitsFor === undefined) return this.#byTime
    return this.#byQueue.getOrInsertComputed(waitsFor, newLine)
  }
}

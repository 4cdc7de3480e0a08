// The cluster times of the starts of one group that still count for `groupRate`, oldest first. A value never changes,
// so a snapshot can read it later. It is a range of a list that only grows at its end. So the next value shares the
// list, and a start takes the same time with 5 earlier starts as with 100,000.

/** A list that grows reserves room. Up to this length, an exact copy is smaller and as quick. */
const maxCopiedLength = 32

export class RecentStarts {
  readonly #timesMs: number[]
  readonly #from: number
  readonly #to: number

  /** It takes the list over. */
  constructor(timesMs: number[], from = 0, to = timesMs.length) {
    this.#timesMs = timesMs
    this.#from = from
    this.#to = to
  }

  get length(): number {
    return this.#to - this.#from
  }

  /** The time of the newest start for 1, of the one before it for 2, and so on. */
  newest(count: number): number | undefined {
    return count > this.length ? undefined : this.#timesMs[this.#to - count]
  }

  all(): number[] {
    return this.#timesMs.slice(this.#from, this.#to)
  }

  with(clusterTimeMs: number): RecentStarts {
    if (this.length < maxCopiedLength || this.#to < this.#timesMs.length)
      return new RecentStarts(this.all().concat(clusterTimeMs))
    this.#timesMs.push(clusterTimeMs)
    return new RecentStarts(this.#timesMs, this.#from)
  }

  /** The starts that are later than this time. */
  after(clusterTimeMs: number): RecentStarts {
    // A search that lists of objects share would make V8 turn each number into an object, which triples its memory.
    let from = this.#from
    while (from < this.#to && (this.#timesMs[from] as number) <= clusterTimeMs) from++
    if (from === this.#from) return this
    const rest = new RecentStarts(this.#timesMs, from, this.#to)
    // Forgotten starts are not counted, so they may take only a quarter of the list.
    return 4 * from > this.#to ? new RecentStarts(rest.all()) : rest
  }
}

export const noStarts = new RecentStarts([])

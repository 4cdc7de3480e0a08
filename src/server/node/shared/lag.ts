// Measures how far a reader is behind the committed log, in time. The number of entries says little: one application
// applies 10,000 entries in a moment, and another takes an hour.

interface Mark {
  /** Every entry through this index was committed at `atMs`, and later ones were not known to be. */
  readonly index: number
  readonly atMs: number
}

/** Time between the newest marks. */
const finestMs = 100
/**
 * The distance between two marks is at least this share of the age of the later one. So old marks are far apart, and a
 * few hundred marks cover days.
 */
const precision = 0.05

export class Lags {
  /** Oldest first. */
  #marks: readonly Mark[] = []
  #startedMs = Number.POSITIVE_INFINITY
  #rewoundMs = Number.NEGATIVE_INFINITY

  /** Every entry through `commitIndex` is committed now. */
  observe(commitIndex: number, nowMs: number): void {
    const last = this.#marks.at(-1)
    if (last !== undefined && nowMs - last.atMs < finestMs) return
    this.#startedMs = Math.min(this.#startedMs, nowMs)
    const index = Math.max(commitIndex, last?.index ?? 0)
    const earlier = last?.index === index ? this.#marks.slice(0, -1) : this.#marks
    let beforeMs = Number.NEGATIVE_INFINITY
    this.#marks = [...earlier, { index, atMs: nowMs }].filter(({ atMs }) => {
      const isKept = atMs - beforeMs >= (nowMs - atMs) * precision
      if (isKept) beforeMs = atMs
      return isKept
    })
  }

  /** The highest index that is known to be committed, as of a moment ago. */
  get commitIndex(): number {
    return this.#marks.at(-1)?.index ?? 0
  }

  get hasRewound(): boolean {
    return this.#rewoundMs > Number.NEGATIVE_INFINITY
  }

  /** The application has lost some of its state, and the age of the rest is unknown. */
  rewound(nowMs: number): void {
    this.#rewoundMs = nowMs
  }

  /**
   * For how long the store has lacked an entry that is known to be committed. 0 when it lacks none, even if the last
   * heartbeat was long ago. Null until the store has caught up once.
   */
  ofStore(appliedIndex: number, nowMs: number): number | null {
    const last = this.#marks.at(-1)
    if (last !== undefined && appliedIndex >= last.index) return 0
    const atMs = this.#reached(appliedIndex)
    return atMs === null ? null : nowMs - atMs
  }

  /**
   * Age of the application's state, which may lack entries that were committed since. Null until the application has
   * caught up once.
   */
  ofApplication(appliedIndex: number, nowMs: number): number | null {
    const atMs = this.#reached(appliedIndex)
    return atMs === null || atMs < this.#rewoundMs ? null : nowMs - atMs
  }

  /** Time since this node has first heard of a commit, or since the application has last lost some of its state. */
  sinceRewind(nowMs: number): number {
    return Math.max(nowMs - Math.max(this.#startedMs, this.#rewoundMs), 0)
  }

  /** Age of a member's log. It grows for a member that never catches up. */
  ofMember(matchIndex: number, nowMs: number): number {
    return Math.max(nowMs - (this.#reached(matchIndex) ?? this.#startedMs), 0)
  }

  #reached(index: number): number | null {
    return this.#marks.findLast((mark) => mark.index <= index)?.atMs ?? null
  }
}

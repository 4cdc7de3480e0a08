// The short wait of the leader for more proposals, which makes its batches larger.

/** After fewer answers than this, waiting costs more than it saves. */
const minAnswers = 4
/** The wait ends after this many turns of the event loop without a new proposal. */
const maxQuietTurns = 2
const maxWaitMs = 3

/**
 * Lets the leader wait for a moment before it appends the next batch. Clients that were just answered usually propose
 * again immediately. The wait puts their commands into one batch instead of two, which halves the cost for every node.
 */
export class BatchWait {
  /** Whether enough commands were answered since the last batch to wait for new ones. */
  #isDue = false
  #sinceMs: number | null = null
  #quietTurns = 0
  #count = 0

  /** `answers`: number of commands that were answered just now. */
  restart(answers: number): void {
    this.#isDue = answers >= minAnswers
    this.#sinceMs = null
    this.#quietTurns = 0
    this.#count = 0
  }

  /** Whether the next batch should wait. `count`: number of proposals that are queued now. */
  shouldWait(count: number, nowMs: number): boolean {
    if (!this.#isDue || count === 0) return false
    this.#sinceMs ??= nowMs
    this.#quietTurns = count > this.#count ? 0 : this.#quietTurns + 1
    this.#count = count
    this.#isDue = this.#quietTurns < maxQuietTurns && nowMs - this.#sinceMs < maxWaitMs
    return this.#isDue
  }
}

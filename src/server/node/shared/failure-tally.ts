// Decides whether most calls of one kind have failed for ten seconds. It has no timer, and a success only raises a
// counter. So a healthy node pays almost nothing for it.

/** The counts of failed and successful calls, sampled just after a failure. */
interface Mark {
  readonly atMs: number
  readonly failures: number
  readonly successes: number
}

/** The state of a FailureTally. Its times are relative to the time of the save. */
export interface SavedTally {
  readonly successes: number
  readonly last: Mark
  readonly lastError: string
  readonly marks: readonly Mark[]
  readonly verdict: Mark | null
}

const windowMs = 10_000
const markEveryMs = 500
/**
 * How long a kind of request still counts as failing when no request follows the last failure. Without requests,
 * nothing shows that the fault has ended.
 */
const quietMs = 50_000
/** Prefix for an error from an earlier process. The restart may have fixed its cause, so it must not look new. */
const earlier = '(before the node restarted) '
export const erasedError = 'The error was erased'

/** Counts the successes and failures of one kind of call, and says whether most have failed for ten seconds. */
export class FailureTally {
  #successes = 0
  #last: Mark = { atMs: Number.NEGATIVE_INFINITY, failures: 0, successes: 0 }
  #lastError = ''
  /** Samples of the failure and success totals, oldest first. Only the first sample may be older than `windowMs`. */
  #marks: Mark[] = []
  /** The success and failure totals when most calls of the past `windowMs` were last found to fail. Otherwise null. */
  #verdict: Mark | null = null

  readonly succeeded = (): void => {
    this.#successes++
  }

  /** Records a failed call, and checks whether most calls of the past `windowMs` have failed. */
  failed(error: string, nowMs: number): void {
    if (this.#isOver(this.#last, nowMs)) this.#marks = []
    const marks = this.#marks
    const now = { atMs: nowMs, failures: this.#last.failures + 1, successes: this.#successes }
    this.#last = now
    this.#lastError = error
    if (nowMs - (marks.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) >= markEveryMs) marks.push(now)
    while (marks[1] !== undefined && nowMs - marks[1].atMs >= windowMs) marks.shift()
    const [first = now] = marks
    const isMost = now.failures - first.failures > now.successes - first.successes
    if (isMost && nowMs - first.atMs >= windowMs) this.#verdict = now
  }

  /** Forgets the recent failures, so that the calls no longer count as failing. */
  forget(): void {
    this.#marks = []
    this.#verdict = null
  }

  /** Replaces the last error message with a placeholder, because it may quote erased data. */
  forgetError(): void {
    this.#lastError = erasedError
  }

  /** The last error while most calls fail, otherwise null. */
  lastingError(nowMs: number): string | null {
    return this.#verdict === null || this.#isOver(this.#verdict, nowMs) ? null : this.#lastError
  }

  /** The state, with times that are relative to now. Null when no failure counts any more. */
  save(nowMs: number): SavedTally | null {
    if (this.#isOver(this.#last, nowMs)) return null
    const marks = this.#marks.map((mark) => moved(mark, -nowMs))
    const verdict = this.#verdict && moved(this.#verdict, -nowMs)
    return { successes: this.#successes, last: moved(this.#last, -nowMs), lastError: this.#lastError, marks, verdict }
  }

  /**
   * Restores the failure counts that an earlier process saved at `savedMs`. The node's downtime ages the old failures,
   * but does not count as time in which calls failed.
   */
  restore({ successes, last, lastError, marks, verdict }: SavedTally, savedMs: number, nowMs: number): void {
    this.#successes = successes
    this.#last = moved(last, savedMs)
    this.#lastError = lastError.startsWith(earlier) ? lastError : earlier + lastError
    this.#marks = marks.map((mark) => moved(mark, nowMs))
    this.#verdict = verdict && moved(verdict, savedMs)
  }

  /**
   * Whether a failure is too old to count: after `windowMs` if a call has succeeded since, otherwise after `quietMs`.
   */
  #isOver({ atMs, successes }: Mark, nowMs: number): boolean {
    return nowMs - atMs >= (this.#successes > successes ? windowMs : quietMs)
  }
}

/** Returns a copy of the sample whose time is shifted by `byMs`. */
function moved(mark: Mark, byMs: number): Mark {
  return { ...mark, atMs: mark.atMs + byMs }
}

// The texts of the newest results, so that a finding can show what each instance has answered. A difference is noticed
// within a second, and its result is then pinned. Under heavy load, the text may be gone before that.

import type { Entry } from '../../raft/entry.ts'
import type { Quote } from '../shared/application-views.ts'

/** A longer result is cut, and ends with an ellipsis. */
const maxQuoteLength = 1000
const maxRecentBytes = 512 * 1024
const maxPins = 64
/** No JSON text holds this character. */
const separator = '\0'

/** One buffer for each batch costs the garbage collector much less than one text for each result. */
interface Batch {
  readonly indexes: readonly number[]
  readonly texts: Buffer
}

export class Quotes {
  readonly #recent: Batch[] = []
  #recentBytes = 0
  readonly #pins = new Map<number, Quote>()

  add(commands: readonly Entry[], results: readonly string[]): void {
    const texts = Buffer.from(results.map(cut).join(separator))
    const batch = { indexes: commands.map(({ index }) => index), texts }
    this.#recent.push(batch)
    this.#recentBytes += sizeOf(batch)
    if (this.#recentBytes <= maxRecentBytes) return
    // Dropping one batch at a time would move the whole list each time.
    let dropped = 0
    while (this.#recentBytes > 0.9 * maxRecentBytes && dropped < this.#recent.length - 1)
      this.#recentBytes -= sizeOf(this.#recent[dropped++] as Batch)
    this.#recent.splice(0, dropped)
  }

  of(index: number): Quote {
    const pinned = this.#pins.get(index)
    if (pinned !== undefined) return pinned
    const batch = this.#recent.findLast(({ indexes }) => indexes.includes(index))
    return { result: batch?.texts.toString().split(separator)[batch.indexes.indexOf(index)] ?? null, before: null }
  }

  /** Keeps the text of this result after newer results have displaced it. */
  pin(index: number): void {
    if (!this.#pins.has(index)) this.#keep(index, this.of(index))
  }

  /** A replay has given another result. Call this before `add`. `kept` is the earlier result, if delivery keeps it. */
  pinReplay(index: number, result: string, kept: string | null): void {
    const { before, result: earlier } = this.of(index)
    this.#keep(index, { result: cut(result), before: before ?? earlier ?? (kept && cut(kept)) })
  }

  #keep(index: number, quote: Quote): void {
    this.#pins.set(index, quote)
    for (const oldest of this.#pins.keys()) if (this.#pins.size > maxPins) this.#pins.delete(oldest)
  }
}

function cut(result: string): string {
  return result.length > maxQuoteLength ? `${result.slice(0, maxQuoteLength)}…` : result
}

/** Approximate memory. */
function sizeOf({ indexes, texts }: Batch): number {
  return 256 + 8 * indexes.length + texts.length
}

// What the jobs of each queue did in the last hour and day. It lives only in this node's memory: 6 KiB for each queue
// that has started a job. Jobs count at the time of their entry, so a replayed log fills the past, and makes no peak.

import { limits } from '../../../store/commands/limits.ts'
import { type Job, lastEndOf } from '../../../store/jobs/job.ts'
import type { HistoryRange, QueueHistory } from '../../contract.ts'
import { begunBackoffs } from './workflow-events.ts'

const minuteMs = 60_000
/** `offset`: position of its first step among all steps of a queue. */
const ranges = {
  hour: { stepMs: minuteMs, steps: 60, offset: 0 },
  day: { stepMs: 30 * minuteMs, steps: 48, offset: 60 },
} as const
type Range = (typeof ranges)[HistoryRange]

/** Positions of the sums within a step. */
const at = { done: 0, failed: 1, retried: 2, starts: 3, waitMs: 4, ends: 5, runMs: 6 } as const
const sumsPerStep = 7

export class JobHistory {
  readonly #unixMs: () => number
  /** The queue that has been quiet for longest comes first. */
  readonly #byQueue = new Map<string, Sums>()
  #sinceMs: number | null = null
  #newestMs = 0

  constructor(unixMs: () => number) {
    this.#unixMs = unixMs
  }

  /** Call this before entries are applied, with the time of the first one. */
  applying(timestampMs: number): void {
    if (timestampMs > 0) this.#sinceMs ??= timestampMs
  }

  /** A snapshot has replaced the store, so the entries before it were never seen. */
  restart(): void {
    this.#byQueue.clear()
    this.#sinceMs = null
  }

  /** An attempt has started or ended. */
  attempted(queue: string, old: Job, next: Job, timestampMs: number): void {
    const sums = this.#sumsOf(queue, timestampMs)
    const tookMs = Math.max(timestampMs - old.atMs, 0)
    sums.add(next.state === 'running' ? at.starts : at.ends, 1)
    sums.add(next.state === 'running' ? at.waitMs : at.runMs, tookMs)
    if (next.state === 'done') sums.add(at.done, 1)
    else if (next.state === 'failed') sums.add(at.failed, 1)
    else if (next.state !== 'running' && (isFailure(next) || begunBackoffs(old, next) > 0)) sums.add(at.retried, 1)
  }

  read(queues: readonly string[], name: HistoryRange): QueueHistory {
    const range = ranges[name]
    const nowMs = Math.max(this.#unixMs(), this.#newestMs)
    const sinceMs = this.#sinceMs ?? nowMs
    const first = Math.floor(nowMs / range.stepMs) - range.steps + 1
    const series = queues.map((queue) => {
      const sums = this.#byQueue.get(queue)
      const column = (value: (sum: (position: number) => number) => number | null) =>
        Array.from({ length: range.steps }, (_, later) => {
          const step = first + later
          return (step + 1) * range.stepMs <= sinceMs
            ? null
            : value((position) => sums?.get(range, step, position) ?? 0)
        })
      return {
        done: column((sum) => sum(at.done)),
        failed: column((sum) => sum(at.failed)),
        retried: column((sum) => sum(at.retried)),
        waitMs: column((sum) => meanOf(sum(at.waitMs), sum(at.starts))),
        runMs: column((sum) => meanOf(sum(at.runMs), sum(at.ends))),
      }
    })
    return { sinceMs, fromMs: first * range.stepMs, stepMs: range.stepMs, series }
  }

  #sumsOf(queue: string, timestampMs: number): Sums {
    const known = this.#byQueue.get(queue)
    if (known !== undefined && timestampMs < known.minuteEndMs) return known
    const sums = known ?? new Sums()
    sums.advance(timestampMs)
    this.#newestMs = Math.max(this.#newestMs, timestampMs)
    this.#byQueue.delete(queue)
    this.#byQueue.set(queue, sums)
    // Queues come and go, so there may be more names in a day than queues at one time.
    for (const [name, { minuteEndMs }] of this.#byQueue) {
      const isShown = timestampMs - minuteEndMs < ranges.day.steps * ranges.day.stepMs
      if (isShown && this.#byQueue.size <= limits.queues) break
      this.#byQueue.delete(name)
    }
    return sums
  }
}

/** The sums of one queue, in one ring of steps for each range. */
class Sums {
  /** The end of the newest minute. */
  minuteEndMs = 0
  readonly #values = new Float64Array((ranges.hour.steps + ranges.day.steps) * sumsPerStep)
  /** Where the newest step of each ring begins. */
  #inHour = 0
  #inDay = 0

  add(position: number, amount: number): void {
    ;(this.#values[this.#inHour + position] as number) += amount
    ;(this.#values[this.#inDay + position] as number) += amount
  }

  get(range: Range, step: number, position: number): number {
    return step > this.#newestStep(range) ? 0 : (this.#values[placeOf(range, step) + position] as number)
  }

  advance(timestampMs: number): void {
    this.#inHour = this.#turn(ranges.hour, timestampMs)
    this.#inDay = this.#turn(ranges.day, timestampMs)
    this.minuteEndMs = (Math.floor(timestampMs / minuteMs) + 1) * minuteMs
  }

  /** Empties the steps that the ring uses again. Returns the place of the newest one. */
  #turn(range: Range, timestampMs: number): number {
    const newest = Math.floor(timestampMs / range.stepMs)
    for (let step = Math.max(this.#newestStep(range), newest - range.steps) + 1; step <= newest; step++)
      this.#values.fill(0, placeOf(range, step), placeOf(range, step) + sumsPerStep)
    return placeOf(range, newest)
  }

  #newestStep({ stepMs }: Range): number {
    return Math.floor((this.minuteEndMs - 1) / stepMs)
  }
}

function placeOf({ steps, offset }: Range, step: number): number {
  return (offset + (step % steps)) * sumsPerStep
}

function meanOf(sum: number, count: number): number | null {
  return count === 0 ? null : Math.round(sum / count)
}

function isFailure({ runs }: Job): boolean {
  const outcome = lastEndOf(runs)?.outcome
  return outcome === 'failed' || outcome === 'lost' || outcome === 'timed-out'
}

// The numbers of completed and failed jobs for each minute. A worker saves its counts once a second and when it closes.
// If each finish changed the same key, concurrent finishes would keep undoing each other's conditions.

import { within } from '../../client/calls/waiting.ts'
import { type Cancel, inBackgroundAfter } from '../../client/clock.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'

type Kind = 'completed' | 'failed'

interface Totals {
  readonly count: number
  /** When the present minute got its first job, and the count before that job. */
  readonly sinceMs: number
  readonly countBefore: number
}

/** Jobs that have ended in one minute, and the time of the first. */
interface Burst {
  readonly atMs: number
  count: number
}

const minuteMs = 60_000
const saveAfterMs = 1000
/** A worker that closes does not wait longer for a cluster that is away. */
const patienceMs = 2000
/** The points are one value of the store, and must fit into a transaction. */
const maxPointsLength = 200_000

export const metrics = {
  async getMetrics(queue, kind, start = 0, end = -1) {
    await metricsSaved(queue)
    const [totals, all] = await Promise.all([readTotals(queue, kind), readPoints(queue, kind)])
    const { count = 0, sinceMs = 0, countBefore = 0 } = totals?.value ?? {}
    const points = all.slice(start, end === -1 ? undefined : end + 1)
    return [[count, sinceMs, countBefore].map(String), points.map(String), all.length]
  },
} satisfies Methods

/** One for each open worker that has `metrics`, and has ended a job. */
const counters = new Set<Counter>()

/** Resolves when the workers of this process have saved their counts. */
export async function metricsSaved(queue: SidecarQueue): Promise<void> {
  const unsaved = [...counters].filter((counter) => counter.queue.storeName === queue.storeName)
  await within(Promise.all(unsaved.map((counter) => counter.save())), patienceMs)
}

export function countEnd(queue: SidecarQueue, kind: Kind): void {
  if (!queue.options.metrics?.maxDataPoints) return
  const counter = [...counters].find((each) => each.queue === queue) ?? new Counter(queue)
  counter.count(kind, Date.now())
}

class Counter {
  readonly queue: SidecarQueue
  readonly #unsaved: Record<Kind, Burst[]> = { completed: [], failed: [] }
  #saved = Promise.resolve()
  #stopTimer: Cancel | null = null

  constructor(queue: SidecarQueue) {
    this.queue = queue
    counters.add(this)
    queue.atClose.push(async () => {
      await within(this.save(), patienceMs)
      counters.delete(this)
    })
  }

  count(kind: Kind, atMs: number): void {
    const last = this.#unsaved[kind].at(-1)
    if (last !== undefined && minuteOf(last.atMs) === minuteOf(atMs)) last.count++
    else this.#unsaved[kind].push({ atMs, count: 1 })
    this.#stopTimer ??= inBackgroundAfter(saveAfterMs, () => void this.save())
  }

  save(): Promise<void> {
    this.#stopTimer?.()
    this.#stopTimer = null
    for (const kind of ['completed', 'failed'] as const) {
      this.#saved = this.#saved
        .then(() => add(this.queue, kind, this.#unsaved[kind].splice(0)))
        .catch((error) => this.queue.connection.caller.report(error))
    }
    return this.#saved
  }
}

async function add(queue: SidecarQueue, kind: Kind, bursts: readonly Burst[]): Promise<void> {
  const [first] = bursts
  if (first === undefined) return
  const most = Number(queue.options.metrics?.maxDataPoints)
  await queue.optimistically(async (plan) => {
    const item = await readTotals(queue, kind)
    let { count, sinceMs, countBefore }: Totals = item?.value ?? { count: 0, sinceMs: first.atMs, countBefore: 0 }
    let added: number[] = []
    for (const burst of bursts) {
      const minutes = Math.min(minuteOf(burst.atMs) - minuteOf(sinceMs), most)
      if (minutes > 0) {
        added = [...Array<number>(minutes - 1).fill(0), count - countBefore, ...added]
        sinceMs = burst.atMs
        countBefore = count
      }
      count += burst.count
    }
    const key = queue.key(`metrics/${kind}`)
    plan.if.push({ key, modifiedIndex: item?.modifiedIndex ?? 0 })
    plan.changes.push({ set: key, value: { count, sinceMs, countBefore } })
    if (added.length === 0) return
    const text = [...added, ...(await readPoints(queue, kind))].slice(0, most).join()
    const fitting = text.length <= maxPointsLength ? text : text.slice(0, text.lastIndexOf(',', maxPointsLength))
    plan.changes.push({ set: `${key}/points`, value: fitting })
  })
}

function readTotals(queue: SidecarQueue, kind: Kind) {
  return queue.connection.kv.get<Totals>(queue.key(`metrics/${kind}`), queue.callOptions)
}

/** The newest minute comes first. */
async function readPoints(queue: SidecarQueue, kind: Kind): Promise<readonly number[]> {
  const item = await queue.connection.kv.get<string>(queue.key(`metrics/${kind}/points`), queue.callOptions)
  return item === null ? [] : item.value.split(',').map(Number)
}

function minuteOf(unixMs: number): number {
  return Math.floor(unixMs / minuteMs)
}

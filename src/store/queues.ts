// All queues. A queue exists while it has jobs, workers or settings of its own.

import { type AddJob, type Budget, type FinishJob, limits, type Now, type RefusalCode } from './coordination-command.ts'
import { type Job, jobWith, noRuns } from './job.ts'
import { compareTexts } from './ordered.ts'
import { Queue } from './queue.ts'
import type { Session, Sessions } from './sessions.ts'

type Found = { readonly queue: Queue; readonly job: Job } | RefusalCode

export class Queues {
  /** Counts the jobs that were added or retried. */
  sequence = 0
  readonly #sessions: Sessions
  readonly #byName = new Map<string, Queue>()
  #sorted: readonly Queue[] = []
  /** The queues that the current entry has changed, each with its size before. */
  readonly #changed = new Map<Queue, number>()
  #sizeBytes = 0

  constructor(sessions: Sessions) {
    this.#sessions = sessions
  }

  get sizeBytes(): number {
    let bytes = this.#sizeBytes
    for (const [{ jobs }, before] of this.#changed) bytes += jobs.sizeBytes - before
    return bytes
  }

  get(name: string): Queue | undefined {
    return this.#byName.get(name)
  }

  /** In the order of their names. */
  all(): readonly Queue[] {
    return this.#sorted
  }

  hasRoomFor(name: string): boolean {
    return this.#byName.size < limits.queues || this.#byName.has(name)
  }

  /** Returns the queue for a change by the current entry, and creates it if necessary. */
  change(name: string): Queue {
    let queue = this.#byName.get(name)
    if (queue === undefined) {
      queue = new Queue(name, this.#sessions)
      this.#byName.set(name, queue)
      this.#sorted = [...this.#sorted, queue].sort((a, b) => compareTexts(a.name, b.name))
    }
    if (!this.#changed.has(queue)) this.#changed.set(queue, queue.jobs.sizeBytes)
    return queue
  }

  /** Ends the current entry: starts the jobs that can start now. */
  advance(now: Now, budget: Budget): void {
    for (const queue of this.#changed.keys()) {
      queue.advance(now, budget)
      if (!queue.isUnused) continue
      this.#byName.delete(queue.name)
      this.#sorted = this.#sorted.filter((other) => other !== queue)
    }
    this.endChanges()
  }

  endChanges(): void {
    if (this.#changed.size === 0) return
    this.#sizeBytes = this.sizeBytes
    this.#changed.clear()
  }

  add(
    added: Omit<AddJob, 'op'>,
    now: Now,
    isNamed = added.id !== undefined,
  ): { readonly id: string; readonly existed: boolean } {
    const { group = null, priority = 0, delayMs = 0, json } = added
    const queue = this.change(added.queue)
    if (added.id !== undefined && queue.jobs.get(added.id) !== undefined) return { id: added.id, existed: true }
    const sequence = ++this.sequence
    // The time keeps ids apart after a backup was restored. An index could not, because `recover` changes indexes.
    let id = added.id ?? [now.timestampMs, sequence].join('-')
    while (queue.jobs.get(id) !== undefined) id = [now.timestampMs, ++this.sequence].join('-')
    const atMs = Math.max(added.atMs ?? 0, now.timestampMs + delayMs)
    const identity = { id, isNamed, sequence, group, priority }
    queue.add(jobWith(identity, atMs > now.timestampMs ? 'delayed' : 'waiting', atMs, noRuns, json))
    return { id, existed: false }
  }

  /** The running job that a worker wants to finish, or why it cannot. */
  findRunning(finish: FinishJob): Found {
    if (finish.queue !== undefined) return attemptIn(this.get(finish.queue), finish) ?? 'job-passed-on'
    const found = this.#sorted.flatMap((queue) => attemptIn(queue, finish) ?? [])
    return found.length > 1 ? 'job-ambiguous' : (found[0] ?? 'job-passed-on')
  }

  /** Takes back the jobs of an ended session, as far as the budget allows. */
  dismiss({ id, state }: Session, now: Now, budget: Budget): void {
    for (const { name, workers } of this.#sorted) {
      if (workers.has(id)) this.change(name).dismiss(id, state === 'closed', now, budget)
    }
  }
}

/** Null when the queue does not know this attempt. */
function attemptIn(queue: Queue | undefined, { id, token, outcome }: FinishJob): Found | null {
  const job = queue?.jobs.get(id)
  if (queue === undefined || job === undefined) return null
  if (job.state === 'running' && job.runs.token === token) return { queue, job }
  for (const ended of job.runs.history) {
    if (ended.token === token) return ended.outcome === outcome ? 'job-finished' : 'job-passed-on'
  }
  return null
}

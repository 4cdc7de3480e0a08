// Tells waiting requests about the end of their jobs. It hears each end while the entry is applied, so a result reaches
// them even if the store drops it right afterwards.

import type { Node } from '../../node/contract.ts'
import { hasEnded, type Job } from '../../store/jobs/job.ts'

/** `job` is undefined when the queue has no such job. It runs in the node's loop, so it must only take note. */
type Ended = (job: Job | undefined) => void

interface WatchedQueue {
  readonly byId: Map<string, Set<Ended>>
  readonly stop: () => void
}

/** The node reports no changes when a snapshot replaces its store. The store keeps each result for longer than this. */
const lookAgainMs = 250

export class JobEnds {
  readonly #node: Node
  readonly #queues = new Map<string, WatchedQueue>()
  #timer: NodeJS.Timeout | undefined
  #lookedAtIndex = 0

  constructor(node: Node) {
    this.#node = node
  }

  /** Calls `ended` once, at once if the job has ended already. Returns the function that gives up the wait. */
  watch(queue: string, id: string, ended: Ended): () => void {
    const job = this.#jobOf(queue, id)
    if (job === undefined || hasEnded(job)) {
      ended(job)
      return () => {}
    }
    const { byId } = this.#queues.get(queue) ?? this.#watchQueue(queue)
    const waiting = byId.get(id) ?? new Set()
    byId.set(id, waiting.add(ended))
    return () => {
      if (waiting.delete(ended) && waiting.size === 0) this.#forget(queue, id)
    }
  }

  /** Resolves with the job when it has ended, the time is over, or the signal aborts. */
  async wait(queue: string, id: string, waitMs: number, signal: AbortSignal): Promise<Job | undefined> {
    // If this lookup throws, no timer exists yet that could throw outside the request.
    const found = this.#jobOf(queue, id)
    if (waitMs <= 0 || signal.aborted) return found
    return await new Promise((resolve) => {
      const end: Ended = (job) => {
        clearTimeout(timer)
        signal.removeEventListener('abort', giveUp)
        resolve(job)
      }
      const giveUp = () => {
        stop()
        end(this.#jobOf(queue, id))
      }
      const timer = setTimeout(giveUp, waitMs)
      signal.addEventListener('abort', giveUp)
      const stop = this.watch(queue, id, end)
    })
  }

  #jobOf(queue: string, id: string): Job | undefined {
    return this.#node.store.queues.get(queue)?.jobs.get(id)
  }

  #watchQueue(queue: string): WatchedQueue {
    const stop = this.#node.watchJobs(queue, (job) => hasEnded(job) && this.#end(queue, job.id, job))
    const watched = { byId: new Map(), stop }
    this.#queues.set(queue, watched)
    this.#timer ??= setInterval(() => this.#lookAgain(), lookAgainMs).unref()
    return watched
  }

  #lookAgain(): void {
    const { appliedIndex } = this.#node.store
    if (appliedIndex === this.#lookedAtIndex) return
    this.#lookedAtIndex = appliedIndex
    for (const [queue, { byId }] of this.#queues) {
      for (const id of byId.keys()) {
        const job = this.#jobOf(queue, id)
        if (job === undefined || hasEnded(job)) this.#end(queue, id, job)
      }
    }
  }

  #end(queue: string, id: string, job: Job | undefined): void {
    const waiting = this.#queues.get(queue)?.byId.get(id)
    if (waiting === undefined) return
    this.#forget(queue, id)
    for (const ended of waiting) ended(job)
    waiting.clear()
  }

  #forget(queue: string, id: string): void {
    const watched = this.#queues.get(queue)
    if (!watched?.byId.delete(id) || watched.byId.size > 0) return
    watched.stop()
    this.#queues.delete(queue)
    if (this.#queues.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }
}

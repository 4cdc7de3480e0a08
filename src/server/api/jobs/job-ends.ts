// Tells waiting requests that their jobs have ended. Each end is noticed while its log entry is applied, so a request
// gets the result even if the store drops it right afterwards.

import type { Node } from '../../node/contract.ts'
import { hasEnded, type Job } from '../../store/jobs/job.ts'
import { guarded } from '../http/guarded.ts'

/**
 * Callbacks for the end of a job. One of them is called, once. It may run in the node's loop, so it must only record
 * the result.
 */
interface Waiter {
  /** `job` is undefined when the queue has no such job. */
  readonly ended: (job: Job | undefined) => void
  /** A bug has ended the wait. */
  readonly failed: (error: unknown) => void
}

interface WatchedQueue {
  readonly byId: Map<string, Set<Waiter>>
  readonly stop: () => void
}

/**
 * Interval at which awaited jobs are read again, because the node reports no changes when a snapshot replaces its
 * store. The store keeps each result for longer than this.
 */
const lookAgainMs = 250

/** Lets requests wait until a job has ended. */
export class JobEnds {
  readonly #node: Node
  readonly #queues = new Map<string, WatchedQueue>()
  #timer: NodeJS.Timeout | undefined
  #lookedAtIndex = 0

  constructor(node: Node) {
    this.#node = node
  }

  /** Calls `ended` at once if the job has ended already. Returns the function that gives up the wait. */
  watch(queue: string, id: string, waiter: Waiter): () => void {
    const job = this.#jobOf(queue, id)
    if (job === undefined || hasEnded(job)) {
      waiter.ended(job)
      return () => {}
    }
    const { byId } = this.#queues.get(queue) ?? this.#watchQueue(queue)
    const waiting = byId.getOrInsert(id, new Set()).add(waiter)
    return () => {
      if (waiting.delete(waiter) && waiting.size === 0) this.#forget(queue, id)
    }
  }

  /** Resolves with the job when it has ended, the time is over, or the signal aborts. */
  async wait(queue: string, id: string, waitMs: number, signal: AbortSignal): Promise<Job | undefined> {
    const found = this.#jobOf(queue, id)
    if (waitMs <= 0 || signal.aborted) return found
    const { promise, resolve: ended, reject: failed } = Promise.withResolvers<Job | undefined>()
    const stop = this.watch(queue, id, { ended, failed })
    const giveUp = guarded(() => ended(this.#jobOf(queue, id)), failed)
    const timer = setTimeout(giveUp, waitMs)
    signal.addEventListener('abort', giveUp)
    try {
      return await promise
    } finally {
      clearTimeout(timer)
      signal.removeEventListener('abort', giveUp)
      stop()
    }
  }

  /** Returns the job from the node's current store, if it exists. */
  #jobOf(queue: string, id: string): Job | undefined {
    return this.#node.store.queues.get(queue)?.jobs.get(id)
  }

  /** Subscribes to the changes of a queue's jobs, and starts the timer that rechecks awaited jobs. */
  #watchQueue(queue: string): WatchedQueue {
    const stop = this.#node.watchJobs(queue, (job) => this.#endIfOver(queue, job.id, () => job))
    const watched = { byId: new Map(), stop }
    this.#queues.set(queue, watched)
    this.#timer ??= setInterval(() => this.#recheckAwaitedJobs(), lookAgainMs).unref()
    return watched
  }

  #recheckAwaitedJobs(): void {
    const { appliedIndex } = this.#node.store
    if (appliedIndex === this.#lookedAtIndex) return
    this.#lookedAtIndex = appliedIndex
    for (const [queue, { byId }] of this.#queues) {
      for (const id of byId.keys()) this.#endIfOver(queue, id, () => this.#jobOf(queue, id))
    }
  }

  /**
   * Tells the job's waiters if the job has ended or is gone. Never throws, because the node's loop and a timer call it.
   */
  #endIfOver(queue: string, id: string, find: () => Job | undefined): void {
    const waiting = this.#queues.get(queue)?.byId.get(id)
    if (waiting === undefined) return
    try {
      const job = find()
      if (job !== undefined && !hasEnded(job)) return
      for (const { ended, failed } of waiting) guarded(ended, failed)(job)
    } catch (error) {
      for (const { failed } of waiting) failed(error)
    }
    waiting.clear()
    this.#forget(queue, id)
  }

  /** Removes a job's waiters. The queue's subscription and the timer stop when nothing needs them any more. */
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

// Tells requests of each change of a job. They could miss a state by reading the store, because the entries of one turn
// may end a job and delete it. Without watchers, the store records nothing.

import type { Job } from '../../../store/jobs/job.ts'
import type { JobChange, Publication, Queues } from '../../../store/jobs/queues.ts'

/** `job` is the new state, or the last one of a deleted job. */
export type JobWatcher = (job: Job, change: JobChange) => void

export type PublicationWatcher = (publication: Publication) => void

interface Watcher {
  readonly changed: JobWatcher
  readonly published: PublicationWatcher | undefined
}

export class JobWatchers {
  /** No set is empty. */
  readonly #byQueue = new Map<string, Set<Watcher>>()

  get isEmpty(): boolean {
    return this.#byQueue.size === 0
  }

  /** Returns a function that removes the watcher. */
  add(queue: string, changed: JobWatcher, published?: PublicationWatcher): () => void {
    const watcher = { changed, published }
    const watchers = this.#byQueue.getOrInsert(queue, new Set()).add(watcher)
    return () => {
      if (watchers.delete(watcher) && watchers.size === 0) this.#byQueue.delete(queue)
    }
  }

  /** Lets the store record its changes until `tell`. */
  record(queues: Pick<Queues, 'jobChanges'>): void {
    if (this.#byQueue.size > 0) queues.jobChanges = []
  }

  /** Calls the watchers for the recorded changes. */
  tell(queues: Pick<Queues, 'jobChanges'>): void {
    const changes = queues.jobChanges
    if (changes === null) return
    queues.jobChanges = null
    for (const change of changes) {
      for (const { changed, published } of this.#byQueue.get(change.queue) ?? []) {
        if ('event' in change) published?.(change)
        else changed((change.next ?? change.old) as Job, change)
      }
    }
  }
}

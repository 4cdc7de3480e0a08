// Follows what the store does with jobs: for the requests that watch them, for their history, and for the metrics.

import type { Entry } from '../../../raft/entry.ts'
import type { JobObserver } from '../../../store/jobs/queues.ts'
import type { CoreWith } from '../../shared/core.ts'
import type { Service } from '../../shared/service.ts'
import { JobHistory } from './job-history.ts'
import { JobWatchers } from './job-watchers.ts'
import { workflowObserver } from './workflow-events.ts'

type Uses = CoreWith<'brokenParts' | 'store', 'clock' | 'observer'>

/** Passes the store's job changes to watching requests, the job history and the metrics. */
export class Jobs implements Service {
  readonly watchers = new JobWatchers()
  readonly history: JobHistory
  readonly #core: Uses
  readonly #observer: JobObserver

  constructor(core: Uses) {
    const { clock, observer } = core.options
    this.#core = core
    this.history = new JobHistory(() => clock.unixMs())
    const watcher = workflowObserver(this.history, (queue, event, timestampMs) =>
      observer.event({ type: 'workflow', queue, event, timestampMs }),
    )
    // The store calls this observer while it applies an entry. The observer only records history, so its errors must
    // not stop the node.
    const { brokenParts } = core
    this.#observer = {
      attempted: (queue, old, next, atMs) =>
        brokenParts.run('history', () => watcher.attempted(queue, old, next, atMs)),
      sent: (queue, status, atMs) => brokenParts.run('history', () => watcher.sent(queue, status, atMs), 'sent'),
    }
  }

  /** Makes the store record the job changes of these entries, for the history and for watching requests. */
  beforeApply(entries: readonly Entry[]): void {
    const { brokenParts, store } = this.#core
    brokenParts.run('history', () => this.history.applying(entries[0]?.timestampMs ?? 0), 'applying')
    store.queues.observer = this.#observer
    this.watchers.record(store.queues)
  }

  /** Passes the job changes that the store has just recorded to the watching requests. */
  afterApply(): void {
    this.watchers.tell(this.#core.store.queues)
  }

  /** Clears the job history, because a snapshot has replaced the store and the entries before it were never seen. */
  storeReplaced(): void {
    this.#core.brokenParts.run('history', () => this.history.restart(), 'applying')
  }
}

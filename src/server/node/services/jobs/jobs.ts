// Follows what the store does with jobs: for the requests that watch them, for their history, and for the metrics.

import type { Entry } from '../../../raft/entry.ts'
import type { JobObserver } from '../../../store/jobs/queues.ts'
import type { CoreWith } from '../../shared/core.ts'
import type { Service } from '../../shared/service.ts'
import { JobHistory } from './job-history.ts'
import { JobWatchers } from './job-watchers.ts'
import { workflowObserver } from './workflow-events.ts'

type Uses = CoreWith<'store', 'clock' | 'observer'>

export class Jobs implements Service {
  readonly watchers = new JobWatchers()
  readonly history: JobHistory
  readonly #core: Uses
  readonly #observer: JobObserver

  constructor(core: Uses) {
    const { clock, observer } = core.options
    this.#core = core
    this.history = new JobHistory(() => clock.unixMs())
    this.#observer = workflowObserver(this.history, (queue, event, timestampMs) =>
      observer.event({ type: 'workflow', queue, event, timestampMs }),
    )
  }

  beforeApply(entries: readonly Entry[]): void {
    const { queues } = this.#core.store
    this.history.applying(entries[0]?.timestampMs ?? 0)
    queues.observer = this.#observer
    this.watchers.record(queues)
  }

  afterApply(): void {
    this.watchers.tell(this.#core.store.queues)
  }

  storeReplaced(): void {
    this.history.restart()
  }
}

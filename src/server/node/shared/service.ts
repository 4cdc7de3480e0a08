// All that the code for the log knows of jobs, schedules and sessions. The store holds their state. A service adds what
// only this node needs, such as the streams of its clients.

import type { Entry } from '../../raft/entry.ts'

export interface Service {
  /** The store is about to apply these entries. */
  beforeApply?(entries: readonly Entry[]): void
  /** The store has applied these entries. Their clients get their answers after this call. */
  afterApply(entries: readonly Entry[]): void
  /** A snapshot has replaced the store, so anything may have changed. */
  storeReplaced?(): void
}

// What a new cluster would begin with. Making a plan only reads, so a refusal changes nothing.

import type { StoredSnapshot } from '../node/ports.ts'
import type { EntryId, EntryTimes } from '../raft/entry.ts'
import type { RestoreOptions } from './new-directory.ts'

export type Moment = EntryId & EntryTimes

export interface ClusterPlan extends Pick<StoredSnapshot, 'store' | 'application' | 'close'> {
  /** The last entry whose effect is kept. */
  readonly last: Moment
  /** The new cluster must begin after this index and term. */
  readonly known: EntryId
  /** Whether the snapshot holds enough for an empty application with hooks to rebuild its whole state. */
  readonly hasState: boolean
  /** How far this machine has delivered commands to its application or listener. Only `recover` sets it. */
  readonly delivered?: RestoreOptions['delivered']
}

export function describeMoment({ index, timestampMs }: Pick<Moment, 'index' | 'timestampMs'>): string {
  return `entry ${index} (${new Date(timestampMs).toISOString()})`
}

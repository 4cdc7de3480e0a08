// The plan of a `restore` or `recover`: the state with which the new cluster would begin. Planning only reads files, so
// a refused command changes nothing.

import type { StoredSnapshot } from '../node/ports.ts'
import type { EntryId, EntryTimes } from '../raft/entry.ts'
import type { RestoreOptions } from './new-directory.ts'

export type Moment = EntryId & EntryTimes

export interface ClusterPlan extends Pick<StoredSnapshot, 'store' | 'application' | 'close'> {
  /** The last entry of the old cluster whose effect the new cluster keeps. */
  readonly last: Moment
  /** The highest index and term that the old cluster is known to have used. The new cluster must begin after them. */
  readonly known: EntryId
  /** Whether the snapshot holds enough for an empty application with hooks to rebuild its whole state. */
  readonly hasState: boolean
  /** How far this machine has delivered commands to its application or listener. Only `recover` sets it. */
  readonly delivered?: RestoreOptions['delivered']
}

export function describeMoment({ index, timestampMs }: Pick<Moment, 'index' | 'timestampMs'>): string {
  return `entry ${index} (${new Date(timestampMs).toISOString()})`
}

// The plan of a `restore` or `recover`: the state with which the new cluster would begin. Planning only reads files, so
// a refused command changes nothing.

import type { StoredSnapshot } from '../node/ports.ts'
import type { EntryId, EntryTimes } from '../raft/entry.ts'
import type { RestoreOptions } from './new-directory.ts'

export type Moment = EntryId & EntryTimes

/** What the name and the header of a file say about its last entry. */
export type Stamp = Pick<Moment, 'index' | 'timestampMs'>

/** The point to restore to: the index of the last entry to keep, or a time, which keeps all entries up to that time. */
export type Point = { readonly index: number } | { readonly unixMs: number }

export interface ClusterPlan extends Pick<StoredSnapshot, 'store' | 'application' | 'close'> {
  /** The last entry of the old cluster whose effect the new cluster keeps. */
  readonly last: Moment
  /** The highest index and term that the old cluster is known to have used. The new cluster must begin after them. */
  readonly known: EntryId
  /** Whether the snapshot holds enough for an empty application with hooks to rebuild its whole state. */
  readonly hasState: boolean
  /** Whether the store has a queue or a schedule. Otherwise there is nothing to pause. */
  readonly hasQueuesOrSchedules: boolean
  /** How far this machine has delivered commands to its application or listener. Only `recover` sets it. */
  readonly delivered?: RestoreOptions['delivered']
}

/** Compares an entry with the index or time of `--until`. Positive when the entry is later, negative when earlier. */
export function comparePoint({ index, timestampMs }: Stamp, point: Point): number {
  return 'index' in point ? index - point.index : timestampMs - point.unixMs
}

export function describeMoment({ index, timestampMs }: Stamp): string {
  return `${new Date(timestampMs).toISOString()} (entry ${index})`
}

// What an add gives to its job: the fields that the cluster version knows, and the details that follow from them.

import { since } from '../../base/cluster-version.ts'
import type { AddJob } from '../commands/job-changes.ts'
import { type Details, noDetails } from './job.ts'
import { patched } from './meta.ts'
import { withRequestedPlace } from './places.ts'

export type Added = Omit<AddJob, 'op'>

/** Earlier releases ignore the fields that they do not know. */
export function asKnown(added: Added, version: number): Added {
  if (version >= since.v9) return added
  const { queue, json, id, group, priority, delayMs, atMs } = added
  return { queue, json, id, group, priority, delayMs, atMs }
}

/** See `hasLaterFields`. */
export function isPlain({ name, settings, unique, meta, parent, toFront, toBack }: Added): boolean {
  return (name ?? settings ?? unique ?? meta ?? parent ?? toFront ?? toBack) === undefined
}

/** It copies the known fields, because a command may have any others. */
export function detailsOf(added: Added, family: number | null, addedMs?: number, isAway?: true): Details {
  const { name, unique, settings: own, parent: given } = added
  const settings = own && {
    attempts: own.attempts,
    minBackoffMs: own.minBackoffMs,
    maxBackoffMs: own.maxBackoffMs,
    maxRunMs: own.maxRunMs,
    keepMs: own.keepMs,
  }
  const parent =
    given === undefined || family === null
      ? undefined
      : { queue: given.queue, id: given.id, family, step: given.step, position: given.position, isPinned: true }
  const meta = patched(null, added.meta)
  return withRequestedPlace(
    { ...noDetails, name, addedMs, settings, unique, parent, isAway, meta },
    added.group ?? null,
    added,
  )
}

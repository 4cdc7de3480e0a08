// Shelving cancels the open children of a failed job until that job is retried. The job's `onFailure` job or its own
// parent may undo their work, so they must not go on. Users see shelved children as cancelled, but they keep their
// data, steps, waits, messages and children. A retry of the parent continues them, so no saved step runs again. When
// the parent is deleted or starts over, they are cancelled for good. Only then do their messages count as unread.
//
// A pass over the family shelves or continues one child at a time (cascades.ts), and each child begins a pass over its
// own family. No job below a family starts while that family is being shelved. A shelved child counts as open for its
// parent, which therefore never reads it as cancelled.

import { since } from '../../../common/cluster-version.ts'
import { failureTargetOf, type SettingsOfQueue } from './failure-mark.ts'
import type { Families, Pass } from './families.ts'
import { type Awaiting, type Details, hasEnded, isShelved, type Job, type Parent } from './job.ts'

export function newPass(kind: Pass['kind']): Pass {
  return { kind, step: '', position: 0 }
}

/** Starts to shelve a failed or shelved parent's children, or to continue them when the parent is open again. */
export function followParent(
  families: Families,
  old: Job,
  next: Job,
  { version, settings }: { readonly version: number; readonly settings: SettingsOfQueue },
): void {
  if (!hasEnded(old) && !hasEnded(next)) return
  const family = families.get(next.details.family)
  if (family === undefined || family.task.kind === 'cancel' || version < since.shelvedChildren) return
  const { pass } = family
  // Compare the family too, because one transaction may fail a job and only then add its first child.
  if (mustShelveChildren(next, settings) && (old.state !== next.state || old.details.family !== next.details.family))
    families.set({ ...family, pass: newPass('shelve') })
  else if (!hasEnded(next) && pass?.kind === 'shelve')
    // The parent was retried while its children are still being shelved (cancelled until that retry). Shelve the rest
    // before continuing any. Otherwise the rest would overtake the shelved children in their groups.
    families.set({ ...family, pass: { ...pass, kind: 'shelve-and-continue' } })
  else if (!hasEnded(next) && pass === undefined && families.shelvedIn(family.number) > 0)
    families.set({ ...family, pass: newPass('continue') })
}

function mustShelveChildren(job: Job, settings: SettingsOfQueue): boolean {
  // Check the `onFailure` setting, and not `hasFailureJob`, because that flag may be from an earlier failure.
  const addsFailureJob = failureTargetOf(job.details, settings) !== null
  return isShelved(job) || (job.state === 'failed' && (addsFailureJob || job.details.parent?.isPinned === true))
}

/**
 * Returns a child's details with a new `parent.shelved`. The parent's fields are listed, because a new field after a
 * spread would give each object its own hidden class in V8.
 */
export function withShelved({ details }: Pick<Job, 'details'>, shelved: Parent['shelved']): Details {
  const { root, queue, id, family, step, position, isPinned } = details.parent as Parent
  return { ...details, parent: { root, queue, id, family, step, position, isPinned, shelved } }
}

/** Makes a child that is cancelled until its parent's retry due by `atMs`, when a message ended one of its waits. */
export function withShelvedWake(details: Details, atMs: number): Details {
  const shelved = details.parent?.shelved
  if (typeof shelved === 'number') return withShelved({ details }, Math.min(shelved, atMs))
  return { ...details, awaiting: { atMs } }
}

/** Returns the details of a shelved job that has got a signal. The job will continue as blocked. */
export function withShelvedSignal(details: Details): Details {
  const shelved = details.parent?.shelved
  const awaiting: Awaiting =
    typeof shelved === 'number' ? { atMs: shelved } : (details.awaiting ?? { forChildren: true })
  return { ...withShelved({ details }, 'blocked'), isAway: true, awaiting }
}

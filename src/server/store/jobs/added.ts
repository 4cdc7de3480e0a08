// The details that a job gets from its add.

import { jobSettingRows } from '../../../common/job-options.ts'
import { type Added, compileHasMoreThan } from '../commands/add-fields.ts'
import { compileCopy } from '../commands/field-lists.ts'
import type { JobSettings } from '../commands/job-changes.ts'
import { type Details, noDetails } from './job.ts'
import { patched } from './meta.ts'
import { withRequestedPlace } from './places.ts'

export { type Added, asKnown } from '../commands/add-fields.ts'

const needsDetails = compileHasMoreThan(
  'queue',
  'json',
  'id',
  'numbered',
  'group',
  'priority',
  'delayMs',
  'atMs',
  'replace',
  'maxDelayMs',
)

export function isPlain(added: Added): boolean {
  return !needsDetails(added)
}

const copyFields = compileCopy<JobSettings>(jobSettingRows.map(({ name }) => name))

/** A setting that is a text or an object needs its bytes in `detailsBytes`, and an object its own copy here. */
export function copySettings(given: JobSettings): JobSettings {
  const { onFailure } = given
  return copyFields(onFailure ? { ...given, onFailure: { queue: onFailure.queue, name: onFailure.name } } : given)
}

/** It copies the known fields, because a command may have any others. */
export function detailsOf(added: Added, family: number | null, addedMs?: number, isAway?: true): Details {
  const { name, unique, settings: own, parent: given } = added
  const settings = own && copySettings(own)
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

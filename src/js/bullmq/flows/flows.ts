// What a change of a child does to its parent, in the transaction of that change. The condition is only that the parent
// has the child's entry. So siblings never undo each other's conditions, and a child that succeeds reads nothing.

import type { ParentKeys } from 'bullmq'
import { refusals } from '../errors.ts'
import type { ApiFields, Plan } from '../plan.ts'
import type { BullMeta, Ending, JobRecord } from '../records.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'
import {
  type Bucket,
  childKeysOf,
  conditionOn,
  entryName,
  entryOf,
  hasEntry,
  type JobName,
  jobNamed,
  jobUpdateOf,
  keyOf,
  parentNamed,
} from './dependencies.ts'

export const flows = {
  async removeChildDependency(queue, id, parentKey) {
    const child = { queue, id }
    const parent = jobNamed(queue, parentKey)
    const { value } = await queue.optimistically(async (plan) => {
      const [record, parentRecord] = await Promise.all([queue.job(id), parent.queue.job(parent.id)])
      if (record === null) throw refusals.missingJob(id, 'removeChildDependency')
      if (parentRecord === null) throw refusals.missingParent(parentKey, 'removeChildDependency')
      if (!hasEntry(parentRecord, 'unprocessed', keyOf(child))) return false
      planSignal(parent, keyOf(child), plan)
      const opts = record.meta?.opts && { opts: { ...record.meta.opts, parent: undefined } }
      plan.if.push(conditionOn(child))
      plan.changes.push(jobUpdateOf(child, { deleteMeta: ['parent'], meta: opts }))
      return true
    })
    return value
  },
} satisfies Methods

/** Where a parent lines up after its children. As on Redis, only a plain one goes before the waiting jobs. */
export function placeOfParent(hasPriorityOrDelay: boolean): ApiFields {
  return hasPriorityOrDelay ? { toBack: true } : { toFront: true }
}

/** The parent no longer waits for this child. */
export function planSignal(parent: JobName, childKey: string, plan: Plan, fields?: ApiFields): void {
  const name = entryName('unprocessed', childKey)
  plan.if.push(conditionOn(parent, { hasMeta: name }))
  plan.changes.push(jobUpdateOf(parent, { deleteMeta: [name], ...fields }))
}

/** Runs for every job, so it reads nothing until a condition has failed. */
export async function planEndInFlow(queue: SidecarQueue, ending: Ending, plan: Plan): Promise<void> {
  const { id, meta, round, state } = ending
  // The job may have got children or a parent since its start.
  const awaits = state === 'completed' ? false : undefined
  plan.if.push({ job: id, queue: queue.storeName, awaits, lacksMeta: meta.parent ? undefined : 'parent' })
  if (round > 0 && state === 'completed') refuseOpenChildren(id, meta)
  if (meta.parent === undefined) return
  const parent = parentNamed(queue, meta.parent)
  const key = keyOf({ queue, id })
  const record = round === 0 ? undefined : await parent.queue.job(parent.id)
  if (record === null) plan.if.push(conditionOn(parent, { missing: true }))
  else if (record !== undefined && !hasEntry(record, 'unprocessed', key)) {
    plan.if.push(conditionOn(parent, { lacksMeta: entryName('unprocessed', key) }))
    // An operator's retry changes only the child, so the parent still has its failure.
    const kind = kindOfFailure(meta.parent)
    if (state === 'completed' && kind !== undefined && hasEntry(record, kind, key))
      planReplacement(parent, entryName(kind, key), entryOf('processed', key, ending.value ?? null), plan)
  } else if (state === 'completed')
    planSignal(parent, key, plan, { meta: entryOf('processed', key, ending.value ?? null) })
  else planFailure(parent, record?.state ?? 'blocked', key, meta.parent, ending, plan)
}

function refuseOpenChildren(id: string, meta: BullMeta): void {
  if (childKeysOf(meta, 'failed').length > 0 && childKeysOf(meta, 'unprocessed').length === 0)
    throw refusals.failedChildren(id, 'moveToFinished')
  // This includes signals that are not children, because they would fail the condition indefinitely.
  if (Object.keys(meta).some((name) => name.startsWith('awaits:'))) throw refusals.pendingChildren(id, 'moveToFinished')
}

/** `state` is that of the parent. */
function planFailure(
  parent: JobName,
  state: JobRecord['state'],
  key: string,
  { fpof: failsParent, cpof: continuesParent, idof: isIgnored, rdof: isForgotten }: ParentKeys,
  { value, isRemoved }: Ending,
  plan: Plan,
): void {
  if (failsParent) {
    const failure = state === 'failed' ? {} : { deferredFailure: `child ${key} failed` }
    const meta = { ...entryOf('failed', key), ...failure, ...(state === 'delayed' && { delay: 0 }) }
    plan.if.push(conditionOn(parent, { state }))
    planSignal(parent, key, plan, { meta, unblock: true, delay: state === 'delayed' ? '0s' : undefined })
  } else if (continuesParent || isIgnored)
    planSignal(parent, key, plan, { meta: entryOf('ignored', key, value), unblock: continuesParent || undefined })
  else if (isForgotten || isRemoved) planSignal(parent, key, plan)
}

/** The entry that `planFailure` leaves in the parent. */
function kindOfFailure({ fpof, cpof, idof }: ParentKeys): Bucket | undefined {
  if (fpof) return 'failed'
  return cpof || idof ? 'ignored' : undefined
}

/** Null for a job without a parent, and when the parent is gone. */
export async function readParent(queue: SidecarQueue, { meta }: JobRecord): Promise<JobRecord | null> {
  if (meta?.parent === undefined) return null
  const parent = parentNamed(queue, meta.parent)
  return await parent.queue.job(parent.id)
}

/** The parent waits again for a child that has ended and is tried again. `record` is that of the parent. */
export function planRetryInFlow(queue: SidecarQueue, child: JobRecord, record: JobRecord | null, plan: Plan): void {
  const { id, state, meta } = child
  if (meta?.parent === undefined) return
  const key = keyOf({ queue, id })
  const kind = state === 'done' ? 'processed' : kindOfFailure(meta.parent)
  if (kind !== undefined && hasEntry(record, kind, key))
    planReplacement(parentNamed(queue, meta.parent), entryName(kind, key), entryOf('unprocessed', key), plan)
}

function planReplacement(parent: JobName, oldName: string, entry: ApiFields, plan: Plan): void {
  plan.if.push(conditionOn(parent, { hasMeta: oldName }))
  plan.changes.push(jobUpdateOf(parent, { deleteMeta: [oldName], meta: entry, keepState: true }))
}

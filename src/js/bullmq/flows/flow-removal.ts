// Removes jobs that have parents or children. The transaction that deletes a job also removes it from its parent's
// list. If a tree needs several transactions, its root is deleted last. So no job in the tree starts early, and an
// interrupted removal can be repeated.

import type { ParentKeys } from 'bullmq'
import { pushAll } from '../../../common/lists.ts'
import { planRemovalOfDeduplicated } from '../deduplication.ts'
import type { Plan } from '../plan.ts'
import { type JobRecord, stateOf } from '../records.ts'
import { type Methods, type SidecarQueue, yieldToRivals } from '../sidecar-queue.ts'
import {
  type Bucket,
  childKeysOf,
  conditionOn,
  entryName,
  hasEntry,
  inGroups,
  type JobName,
  jobNamed,
  jobUpdateOf,
  keyOf,
  kinds,
  parentNamed,
} from './dependencies.ts'
import { planSignal } from './flows.ts'

export interface Found extends JobName {
  readonly record: JobRecord
}

/** Jobs deleted per transaction. Each job takes up to four of the transaction's changes, and the parent takes one. */
const maxJobs = 30

export const flowRemoval = {
  async removeUnprocessedChildren(queue, id) {
    const parent = { queue, id }
    await inGroups(childKeysOf((await queue.job(id))?.meta, 'unprocessed'), async (key) => {
      const child = jobNamed(queue, key)
      await untilDone(async () => {
        const [found] = await find([child])
        if (found !== undefined)
          return !isUnprocessed(found) || (await deleteTree(await treeOf(found, ['unprocessed'], isUnprocessed)))
        const plan: Plan = { if: [conditionOn(child, { missing: true })], changes: [] }
        planSignal(parent, key, plan)
        await queue.transact(plan)
        return true
      })
    })
  },
} satisfies Methods

/** Whether the job has a parent or children. */
export function isInFlow({ meta }: JobRecord): boolean {
  return meta?.parent !== undefined || kinds.some((kind) => childKeysOf(meta, kind).length > 0)
}

/** Removes a job, optionally with its descendants. Resolves with false when one of these jobs is running. */
export function removeTree(root: JobName, withChildren: boolean): Promise<boolean> {
  return removeTreeWhere(root, (job) => withChildren || keyOf(job) === keyOf(root))
}

/** Like `removeTree`, but keeps each job for which `includes` returns false, and that job's descendants. */
export async function removeTreeWhere(root: JobName, includes: (job: Found) => boolean): Promise<boolean> {
  let isRemoved = true
  await untilDone(async () => {
    const [found] = await find([root])
    if (found === undefined || !includes(found)) return true
    const tree = await treeOf(found, kinds, includes)
    isRemoved = tree.every(({ record }) => record.state !== 'running')
    return !isRemoved || (await deleteTree(tree))
  })
  return isRemoved
}

/** Repeats `act` until it resolves with true, with a random pause after repeated conflicts. */
async function untilDone(act: () => Promise<boolean>): Promise<void> {
  for (let round = 0; !(await act()); round++) await yieldToRivals(round)
}

/** Whether the job is neither running nor failed nor done. */
function isUnprocessed({ record: { state } }: Found): boolean {
  return state !== 'running' && state !== 'failed' && state !== 'done'
}

/** Reads these jobs, and returns those that exist, each with its record. */
async function find(jobs: readonly JobName[]): Promise<Found[]> {
  const records = await inGroups(jobs, ({ queue, id }) => queue.job(id))
  return jobs.flatMap((job, at) => (records[at] ? { ...job, record: records[at] } : []))
}

/** Lists the root and its descendants, each parent before its children. */
async function treeOf(root: Found, followed: readonly Bucket[], includes: (child: Found) => boolean): Promise<Found[]> {
  const tree = new Map([[keyOf(root), root]])
  for (const [key, { queue, record }] of tree) {
    const keys = followed.flatMap((kind) => childKeysOf(record.meta, kind))
    for (const child of await find(keys.map((each) => jobNamed(queue, each)))) {
      const { parent } = child.record.meta ?? {}
      // Check that the child still names this parent. A job of another flow may have reused the id of a removed child.
      if (parent && keyOf(parentNamed(queue, parent)) === key && includes(child)) tree.set(keyOf(child), child)
    }
  }
  return [...tree.values()]
}

/** Deletes the jobs of the tree. Resolves with false when one of them has changed since it was read. */
async function deleteTree(tree: readonly Found[]): Promise<boolean> {
  const root = tree[0] as Found
  const { parent: parentKeys } = root.record.meta ?? {}
  for (let end = tree.length; end > 0; end -= maxJobs) {
    const plan: Plan = { if: [], changes: [] }
    for (const job of tree.slice(Math.max(end - maxJobs, 0), end).reverse()) {
      await planDeletion(job, plan)
      plan.changes.push(job.queue.event('removed', { jobId: job.id, prev: listOf(job.record) }))
    }
    const [parent] = end <= maxJobs && parentKeys ? await find([parentNamed(root.queue, parentKeys)]) : []
    const isInTree = parent !== undefined && tree.some((job) => keyOf(job) === keyOf(parent))
    if (parent && !isInTree && hasEntry(parent.record, 'unprocessed', keyOf(root)))
      planSignal(parent, keyOf(root), plan)
    if (!(await root.queue.transact(plan)).succeeded) return false
  }
  return true
}

/** Returns the name of the Redis list that would hold the job. BullMQ's event `removed` reports that name. */
function listOf(record: JobRecord): string {
  return stateOf(record) === 'waiting' ? 'wait' : stateOf(record)
}

/** Adds the job's deletion to the plan, on the condition that the job is unchanged, or still running if it was. */
async function planDeletion({ queue, id, record }: Found, plan: Plan): Promise<void> {
  const { state, version } = record
  plan.if.push(conditionOn({ queue, id }, state === 'running' ? { state } : { version }))
  plan.changes.push({ deleteJob: id, queue: queue.storeName })
  await planRemovalOfDeduplicated(queue, record, plan)
}

/**
 * For drain, clean and obliterate: deletes jobs that have a parent, unless their state has changed. A parent of the
 * same queue is deleted with its last child, and one of another queue continues. Resolves with the ids of the given
 * jobs that it has deleted.
 */
export async function deleteChildren(queue: SidecarQueue, records: readonly JobRecord[]): Promise<string[]> {
  const children = records.map((record): Found => ({ queue, id: record.id, record }))
  const byParent = Map.groupBy(children, ({ record }) => keyOf(parentNamed(queue, record.meta?.parent as ParentKeys)))
  const deleted = await inGroups([...byParent], async ([key, siblings]) => {
    const ids: string[] = []
    for (let at = 0; at < siblings.length; at += maxJobs / 2)
      pushAll(ids, await deleteSiblings(jobNamed(queue, key), siblings.slice(at, at + maxJobs / 2)))
    return ids
  })
  return deleted.flat()
}

/** Deletes children of one parent in one transaction, except those whose state has changed. Resolves with their ids. */
async function deleteSiblings(parent: JobName, given: readonly Found[]): Promise<readonly string[]> {
  const { value } = await parent.queue.optimistically(async (plan, round) => {
    const isUnchanged = ({ id, record }: Found) => given.find((job) => job.id === id)?.record.state === record.state
    const siblings = round === 0 ? given : (await find(given)).filter(isUnchanged)
    for (const job of siblings) await planDeletion(job, plan)
    await planParentAfterDeletion(parent, siblings, plan)
    return siblings.map(({ id }) => id)
  })
  return value
}

/** Adds to the plan what deleting these children means for their parent, which is updated or deleted with them. */
async function planParentAfterDeletion(name: JobName, children: readonly Found[], plan: Plan): Promise<void> {
  const [parent] = await find([name])
  const lost = new Set(children.map(keyOf).filter((key) => hasEntry(parent?.record ?? null, 'unprocessed', key)))
  if (parent === undefined || lost.size === 0) return
  const { state, meta } = parent.record
  const goesWithLast = state === 'blocked' && parent.queue.storeName === children[0]?.queue.storeName
  const other = childKeysOf(meta, 'unprocessed').findLast((key) => !lost.has(key))
  // Delete the parent with its last child, and so on up the tree. If the transaction is full, the next parent is not
  // deleted, and stays blocked.
  if (goesWithLast && other === undefined) {
    if (plan.changes.length > 120) return
    await planDeletion(parent, plan)
    if (meta?.parent !== undefined)
      await planParentAfterDeletion(parentNamed(parent.queue, meta.parent), [parent], plan)
    return
  }
  const hasMeta = goesWithLast && other !== undefined ? entryName('unprocessed', other) : undefined
  plan.if.push(conditionOn(parent, { hasMeta }))
  plan.changes.push(jobUpdateOf(parent, { deleteMeta: [...lost].map((key) => entryName('unprocessed', key)) }))
}

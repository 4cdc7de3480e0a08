// Tracks the children of a BullMQ parent job. Each child is one entry of the parent's meta, so children that end
// together never write the same value. The entries of unprocessed and failed children begin with `awaits:`, so the
// store blocks the parent while any exists.

import { createHash } from 'node:crypto'
import type { DependenciesOpts, ParentKeys } from 'bullmq'
import { pushAll } from '../../../common/lists.ts'
import { splitLast } from '../names.ts'
import type { ApiFields } from '../plan.ts'
import { type BullMeta, type JobRecord, jobJsonOf } from '../records.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'

/**
 * The prefix of a child's entry in its parent's meta, by the child's status. `failed` is a failed child with
 * `failParentOnFailure`, which keeps its parent from completing until the child is retried.
 */
const prefixes = { unprocessed: 'awaits:child ', failed: 'awaits:failed ', processed: 'done ', ignored: 'ignored ' }
export type Bucket = keyof typeof prefixes
export const kinds = Object.keys(prefixes) as readonly Bucket[]

/** Identifies a job by its queue and its id. */
export interface JobName {
  readonly queue: SidecarQueue
  readonly id: string
}

interface Entry {
  /** The child's job key. It is stored here only if it does not fit into the name of the meta entry. */
  readonly key: string | undefined
  /** The child's return value, or the reason why the child has failed. */
  readonly value: unknown
}

const storableKey = /^[^\p{Surrogate}\p{Cc}\uFEFF]{1,90}$/u

/** Returns BullMQ's key of the job: the qualified name of its queue, a colon, and its id. */
export function keyOf({ queue, id }: JobName): string {
  return `${queue.qualifiedName}:${id}`
}

/** Parses BullMQ's key of a job into its queue and id. `from` is any queue of the same connection. */
export function jobNamed(from: SidecarQueue, key: string): JobName {
  const [qualifiedName, id] = splitLast(key)
  return { queue: from.sibling(qualifiedName), id }
}

/**
 * Returns the queue and id of the parent that BullMQ's `ParentKeys` name. `from` is any queue of the same connection.
 */
export function parentNamed(from: SidecarQueue, { queueKey, id = '' }: ParentKeys): JobName {
  return { queue: from.sibling(queueKey), id: String(id) }
}

/** Returns a transaction condition on the job. Without `fields`, it requires only that the job exists. */
export function conditionOn({ queue, id }: JobName, fields?: ApiFields): ApiFields {
  return { job: id, queue: queue.storeName, ...fields }
}

/** Returns the transaction change that updates the job with these fields. */
export function jobUpdateOf({ queue, id }: JobName, fields: ApiFields): ApiFields {
  return { updateJob: id, queue: queue.storeName, ...fields }
}

/** Returns the name of a child's entry in its parent's meta. A key that is too long or not storable is hashed. */
export function entryName(kind: Bucket, key: string): string {
  return prefixes[kind] + (storableKey.test(key) ? key : createHash('sha256').update(key).digest('hex'))
}

/** Returns the entry that records this child in its parent's meta. */
export function entryOf(kind: Bucket, key: string, value?: unknown): Record<string, Entry> {
  return { [entryName(kind, key)]: { key: storableKey.test(key) ? undefined : key, value } }
}

/** Whether the parent's meta lists the child with this key under this status. */
export function hasEntry(record: Pick<JobRecord, 'meta'> | null, kind: Bucket, key: string): boolean {
  return record?.meta?.[entryName(kind, key)] !== undefined
}

/** The keys of the children of this kind, each with its result or its reason. */
export function childrenOf(meta: BullMeta | undefined, kind: Bucket): [key: string, value: unknown][] {
  const prefix = prefixes[kind]
  return Object.entries(meta ?? {})
    .filter(([name]) => name.startsWith(prefix))
    .map(([name, entry]) => [(entry as Entry).key ?? name.slice(prefix.length), (entry as Entry).value])
}

/** Returns the job keys of the children that a parent's meta lists with this status. */
export function childKeysOf(meta: BullMeta | undefined, kind: Bucket): string[] {
  return childrenOf(meta, kind).map(([key]) => key)
}

/** Calls `act` for all items, 50 at a time, because a flow may have too many jobs to request at once. */
export async function inGroups<Item, Result>(items: readonly Item[], act: (item: Item) => Promise<Result>) {
  const results: Result[] = []
  for (let at = 0; at < items.length; at += 50) pushAll(results, await Promise.all(items.slice(at, at + 50).map(act)))
  return results
}

export const dependencies = {
  async getDependencyCounts(queue, id, types) {
    const meta = await metaOf(queue, id)
    return types.map((type) => childrenOf(meta, kinds.find((kind) => kind === type) ?? 'failed').length)
  },

  async getDependencies(queue, id, options: DependenciesOpts = {}) {
    const meta = await metaOf(queue, id)
    const isPaged = kinds.some((kind) => options[kind])
    const found: Record<string, unknown> = {}
    for (const kind of kinds.filter((each) => !isPaged || options[each])) {
      const all = childrenOf(meta, kind)
      const { cursor = 0, count = isPaged ? 20 : all.length } = options[kind] ?? {}
      const page = all.slice(cursor, cursor + count)
      found[kind] = kind === 'processed' || kind === 'ignored' ? Object.fromEntries(page) : page.map(([key]) => key)
      // The cursor of the failed children never returns to 0, to match BullMQ on Redis.
      const next = kind === 'failed' || cursor + count < all.length ? cursor + count : 0
      if (isPaged) found[`next${kind[0]?.toUpperCase()}${kind.slice(1)}Cursor`] = next
    }
    return found
  },

  async getProcessedChildrenValues(queue, id) {
    const children = childrenOf(await metaOf(queue, id), 'processed')
    return Object.fromEntries(children.map(([key, value]) => [key, JSON.stringify(value)]))
  },

  async getIgnoredChildrenFailures(queue, id) {
    return Object.fromEntries(childrenOf(await metaOf(queue, id), 'ignored')) as Record<string, string>
  },

  /** Returns a page of a parent's children. `key` is the parent's key, followed by `:processed` or `:dependencies`. */
  async paginate(queue, key, { start, end, fetchJobs }) {
    const [parentKey, set] = splitLast(key)
    const parent = jobNamed(queue, parentKey)
    const isProcessed = set === 'processed'
    const all = childrenOf(await metaOf(parent.queue, parent.id), isProcessed ? 'processed' : 'unprocessed')
    const page = all.slice(start, end < 0 ? undefined : end + 1)
    const names = fetchJobs ? page.map(([child]) => jobNamed(queue, child)) : []
    const records = await inGroups(names, (child) => child.queue.job(child.id))
    return {
      cursor: '0',
      items: page.map(([id, v]) => (isProcessed ? { id, v } : { id })),
      total: all.length,
      jobs: records.flatMap((record) => (record === null ? [] : jobJsonOf(record))),
    }
  },
} satisfies Methods

/** Reads a job's meta, which lists its children. Resolves with undefined if the job does not exist. */
async function metaOf(queue: SidecarQueue, id: string): Promise<BullMeta | undefined> {
  return (await queue.job(id))?.meta
}

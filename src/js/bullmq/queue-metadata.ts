// The metadata of a queue. Its pause and its global concurrency are settings of the queue, and the rest is one key.

import { nextTurn } from '../client/clock.ts'
import { type ApiFields, apiDuration } from './plan.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

type Metadata = Readonly<Record<string, string>>

const settingFields = ['paused', 'concurrency']

/** A new `Queue` object begins a write that no caller awaits. Later calls wait for it, as they do on Redis. */
const writes = new WeakMap<SidecarQueue, Promise<unknown>>()

export const queueMetadata = {
  async setQueueMeta(queue, { concurrency, ...values }) {
    if (concurrency !== undefined) await queue.configure({ concurrency: Number(concurrency) })
    if (values.max !== undefined && values.duration !== undefined)
      await queue.configure({ rate: `${values.max}/${apiDuration(Number(values.duration))}` })
    const texts = Object.fromEntries(Object.entries(values).map(([field, value]) => [field, String(value)]))
    const before = await rewrite(queue, (stored) => ({ ...stored, ...texts }))
    return Object.keys(texts).filter((field) => !(field in before)).length
  },

  async removeQueueMetaFields(queue, fields) {
    const before = await read(queue, fields)
    const had = fields.filter((field) => field in before)
    const settings: ApiFields = {
      ...(had.includes('concurrency') && { concurrency: null }),
      ...(had.includes('max') && { rate: null }),
    }
    if (Object.keys(settings).length > 0) await queue.configure(settings)
    await rewrite(queue, (stored) => Object.fromEntries(Object.entries(stored).filter(([one]) => !had.includes(one))))
    return had.length
  },

  getQueueMeta: async (queue) => ({ ...(await read(queue, null)) }),
  getQueueMetaField: async (queue, field) => (await read(queue, [field]))[field] ?? null,
  hasQueueMetaField: async (queue, field) => field in (await read(queue, [field])),

  async getQueueMetaFields(queue, fields) {
    const metadata = await read(queue, fields)
    return fields.map((field) => metadata[field] ?? null)
  },

  /** Only old versions on Redis had that key. */
  removeDeprecatedPriorityKey: async () => 0,
} satisfies Methods

/** Has at least these fields, as far as they are set. Null means all. */
async function read(queue: SidecarQueue, fields: readonly string[] | null): Promise<Metadata> {
  await metadataWritten(queue)
  const needs = (isSetting: boolean) => fields?.some((field) => settingFields.includes(field) === isSetting) ?? true
  const [info, item] = await Promise.all([needs(true) ? queue.info() : null, needs(false) ? itemOf(queue) : null])
  const { paused, concurrency } = info?.settings ?? {}
  return { ...item?.value, ...(paused && { paused: '1' }), ...(concurrency ? { concurrency: `${concurrency}` } : {}) }
}

export async function metadataWritten(queue: SidecarQueue): Promise<void> {
  // That write begins when the sidecar has answered for the first time.
  await queue.connection.reach(queue.callOptions)
  await nextTurn()
  await writes.get(queue)
}

function itemOf(queue: SidecarQueue) {
  return queue.connection.kv.get<Metadata>(queue.key('meta'), queue.callOptions)
}

/** Resolves with the earlier fields. Each new `Queue` object calls this, so it writes only what has changed. */
async function rewrite(queue: SidecarQueue, change: (stored: Metadata) => Metadata): Promise<Metadata> {
  const earlier = writes.get(queue)
  const written = queue.optimistically(async (plan) => {
    await earlier
    const item = await itemOf(queue)
    const before: Metadata = item?.value ?? {}
    const after = change(before)
    if (JSON.stringify(after) === JSON.stringify(before)) return before
    plan.if.push({ key: queue.key('meta'), modifiedIndex: item?.modifiedIndex ?? 0 })
    plan.changes.push({ set: queue.key('meta'), value: after })
    return before
  })
  writes.set(
    queue,
    written.catch(() => {}),
  )
  return (await written).value
}

// BullMQ reads each job of a list with a call of its own. Calls that begin together share one request here.

import { pushAll } from '../../../common/lists.ts'
import type { JobRecord } from '../records.ts'
import type { SidecarQueue } from '../sidecar-queue.ts'

const maxIds = 1000
const maxIdLength = 200

const gathering = new WeakMap<SidecarQueue, { readonly ids: string[]; readonly records: Promise<Records> }>()
type Records = readonly (JobRecord | null)[]

/** Reads one job, or null. Calls for the same queue that begin in the same microtask share one request. */
export async function readTogether(queue: SidecarQueue, id: string): Promise<JobRecord | null> {
  if (id.length > maxIdLength) return null
  let gathered = gathering.get(queue)
  if (gathered === undefined) {
    const ids: string[] = []
    const records = Promise.resolve().then(() => {
      gathering.delete(queue)
      return readAll(queue, ids)
    })
    gathered = { ids, records }
    gathering.set(queue, gathered)
  }
  const at = gathered.ids.push(id) - 1
  return (await gathered.records)[at] ?? null
}

/** Reads these jobs in as few requests as possible. The result has their order, with null for a missing job. */
export async function readAll(queue: SidecarQueue, ids: readonly string[]): Promise<Records> {
  const records: (JobRecord | null)[] = []
  while (records.length < ids.length) {
    const body = { ids: ids.slice(records.length, records.length + maxIds) }
    pushAll(records, (await queue.read<{ jobs: Records }>(`POST /v1/jobs/${queue.storeName}/read`, {}, body)).jobs)
  }
  return records
}

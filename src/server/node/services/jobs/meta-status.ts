// The unfinished jobs that are nearest to the limits of a job's meta.

import type { Queue } from '../../../store/jobs/queue.ts'
import type { StoreStatus } from '../../contract.ts'

export function describeLargestMeta(queues: readonly Pick<Queue, 'name' | 'jobs'>[]): Pick<StoreStatus, 'largestMeta'> {
  let entries = { queue: '', id: '', used: 0 }
  let bytes = entries
  for (const { name: queue, jobs } of queues) {
    for (const [id, meta] of jobs.largeMeta) {
      // The deletion of its queue has not reached the job yet.
      if (jobs.get(id) === undefined) continue
      if (meta.entries.size > entries.used) entries = { queue, id, used: meta.entries.size }
      if (meta.bytes > bytes.used) bytes = { queue, id, used: meta.bytes }
    }
  }
  return bytes.used === 0 ? {} : { largestMeta: { entries, bytes } }
}

// Finds the unfinished jobs whose meta (progress, log lines and saved steps) is nearest to its size limits.

import { loadOf } from '../../../store/jobs/job-limits.ts'
import type { Queue } from '../../../store/jobs/queue.ts'
import type { StoreStatus } from '../../contract.ts'

/** Finds the jobs whose meta (progress, log lines and saved steps) has the most entries and the most bytes. */
export function describeLargestMeta(queues: readonly Pick<Queue, 'name' | 'jobs'>[]): Pick<StoreStatus, 'largestMeta'> {
  let entries = { queue: '', id: '', used: 0 }
  let bytes = entries
  for (const { name: queue, jobs } of queues) {
    for (const id of jobs.withLargeMeta) {
      const job = jobs.get(id)
      // The job is missing because its queue is being deleted, and the deletion is not finished yet.
      if (job === undefined) continue
      const load = loadOf(job.details)
      if (load.entries > entries.used) entries = { queue, id, used: load.entries }
      if (load.bytes > bytes.used) bytes = { queue, id, used: load.bytes }
    }
  }
  return bytes.used === 0 ? {} : { largestMeta: { entries, bytes } }
}

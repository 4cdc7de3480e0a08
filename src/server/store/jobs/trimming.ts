// What a finish asks to delete: its own job, or the oldest jobs that have ended in the same state. Their ids are free
// at once. A child that its parent may still read stays, because deleting it would fail the parent.

import type { FinishJob } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import type { TransactionChange } from '../commands/transaction.ts'
import type { Budget, Now } from '../entry-context.ts'
import type { Job } from './job.ts'
import type { Queue } from './queue.ts'

export function deletesJobs(change: TransactionChange): change is FinishJob {
  return change.op === 'finish' && (change.deletes === true || change.trim !== undefined)
}

/** Call it after all changes of the transaction, which may concern the same jobs. */
export function deleteAfter(queue: Queue, { id, deletes, trim }: FinishJob, now: Now, budget: Budget): void {
  const job = queue.jobs.get(id)
  if (job?.state !== 'done' && job?.state !== 'failed') return
  if (deletes) eraseUnlessPinned(queue, job)
  if (trim === undefined) return
  const ended = queue.jobs.byState[job.state]
  const surplus = ended.size - (trim.count ?? ended.size)
  const latestMs = trim.ageMs === undefined ? -1 : now.timestampMs - trim.ageMs
  // One job costs nothing, so that trimming keeps up with any number of finishes. Half of the budget stays for starts.
  const kept = limits.itemsPerEntry / 2
  const most = 1 + Math.max(budget.left - kept, 0)
  const oldest: Job[] = []
  for (let old = ended.first; old !== undefined && oldest.length < most; old = ended.firstFrom(after(old))) {
    if (oldest.length >= surplus && old.atMs > latestMs) break
    oldest.push(old)
  }
  for (const [at, old] of oldest.entries()) {
    if (at > 0 && budget.left <= kept) return
    if (at > 0) budget.left--
    eraseUnlessPinned(queue, old)
  }
}

function after({ atMs, sequence }: Job) {
  return { atMs, sequence: sequence + 1 }
}

function eraseUnlessPinned(queue: Queue, job: Job): void {
  if (!job.details.parent?.isPinned) queue.life.delete(job)
}

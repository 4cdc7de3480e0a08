// The versions of the workflows in one queue that may still run, which tell users when an old branch can be deleted.

import { Ordered } from '../../../common/ordered.ts'
import { type Job, workflowVersionOf } from './job.ts'
import { canRead } from './unread.ts'

export class OpenVersions {
  readonly #counts = new Ordered<{ readonly version: number; jobs: number }, { readonly version: number }>(
    (a, b) => a.version - b.version,
  )

  get oldest(): number | undefined {
    return this.#counts.first?.version
  }

  /** Updates the number of jobs for each workflow version after a job is added, changed or deleted. */
  replace(old: Job | null, next: Job | null): void {
    const before = openVersionOf(old)
    const after = openVersionOf(next)
    if (before === after) return
    if (before !== undefined) this.#count(before, -1)
    if (after !== undefined) this.#count(after, 1)
  }

  /** Adds `sign` to the number of jobs that may still run with this workflow version. */
  #count(version: number, sign: 1 | -1): void {
    const count = this.#counts.firstFrom({ version })
    if (count?.version !== version) this.#counts.add({ version, jobs: 1 })
    else if (count.jobs + sign === 0) this.#counts.remove(count)
    else count.jobs += sign
  }
}

/**
 * Returns the workflow version with which the job may still run. A failed job keeps its version for a retry, but a done
 * job starts over.
 */
function openVersionOf(job: Job | null): number | undefined {
  return job !== null && canRead(job) ? workflowVersionOf(job) : undefined
}

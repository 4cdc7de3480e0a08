// When the ended jobs of one queue are deleted. A chosen id outlasts its job, so that adding it again adds nothing.

import { since } from '../../cluster-version.ts'
import type { Now } from '../coordination-command.ts'
import { type Job, jobWith, keepNamedMs, type QueueSettings } from './job.ts'
import { byClusterTime, type JobTable } from './job-table.ts'
import type { KeptId, KeptIds } from './kept-ids.ts'

/** A client that waits for a result needs a moment to read it. */
const minResultMs = 1000

/** The part of a queue that these rules read and change. */
interface Retaining {
  readonly jobs: JobTable
  readonly keptIds: KeptIds
  readonly settings: QueueSettings
}

/** An ended job that need not be kept any more. */
export function nextOutdated({ jobs, settings }: Retaining, version: number, clusterTimeMs: number): Job | undefined {
  const { results, namedResults, byState } = jobs
  const { keepResultsMs, maxResults, maxFailed } = settings
  if (version >= since.fairBlame) {
    const keepMs = results.size + namedResults.size > maxResults ? 0 : keepResultsMs
    return (
      (byState.failed.size > maxFailed ? ifBefore(byState.failed.first, clusterTimeMs - minResultMs) : undefined) ??
      ifBefore(oldestResult(jobs, version), clusterTimeMs - Math.max(keepMs, minResultMs))
    )
  }
  if (byState.failed.size > maxFailed) return byState.failed.first
  if (results.size > maxResults) return results.first
  return (
    ifBefore(results.first, clusterTimeMs - keepResultsMs) ??
    ifBefore(namedResults.first, clusterTimeMs - Math.max(keepResultsMs, keepNamedMs))
  )
}

/** The result that gives way first when room is short. */
export function nextSpare({ jobs }: Retaining, version: number, clusterTimeMs: number): Job | undefined {
  return ifBefore(oldestResult(jobs, version), clusterTimeMs - minResultMs)
}

/** A kept id whose time is over. */
export function nextFreeId({ keptIds }: Retaining, clusterTimeMs: number): string | undefined {
  const first = keptIds.first
  return first !== undefined && first[2] * 1000 <= clusterTimeMs ? first[0] : undefined
}

/** Deletes an ended job because of its age or of a limit. */
export function drop({ jobs, keptIds }: Retaining, job: Job, version: number, now: Now): void {
  const { id, isNamed, state, runs } = job
  if (version >= since.fairBlame) {
    const untilMs = runs.clusterTimeMs + keepNamedMs
    jobs.replace(job, null)
    if (isNamed && untilMs > now.clusterTimeMs) keptIds.add([id, state as KeptId[1], Math.ceil(untilMs / 1000)])
    return
  }
  // Earlier versions keep the id of a failed job as a cancelled job.
  const cancelled = { ...runs, clusterTimeMs: now.clusterTimeMs }
  jobs.replace(
    job,
    state === 'failed' && isNamed ? jobWith(job, 'cancelled', now.timestampMs, cancelled, 'null') : null,
  )
}

/** Earlier versions keep the whole result of a job with a chosen id. */
function oldestResult({ results, namedResults }: JobTable, version: number): Job | undefined {
  const [plain, named] = [results.first, version >= since.fairBlame ? namedResults.first : undefined]
  return plain === undefined || (named !== undefined && byClusterTime(named, plain) < 0) ? named : plain
}

export function ifBefore(job: Job | undefined, clusterTimeMs: number): Job | undefined {
  return job !== undefined && job.runs.clusterTimeMs <= clusterTimeMs ? job : undefined
}

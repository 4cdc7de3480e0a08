// When the ended jobs of one queue are deleted. A chosen id outlasts its job, so that adding it again adds nothing.
// With `wholeJobs`, the id goes with its job. A crowded store deletes results early, unless their retention was chosen.

import { since } from '../../../common/cluster-version.ts'
import type { Now } from '../entry-context.ts'
import type { Job } from './job.ts'
import { byClusterTime, type JobTable, ownEndMs } from './job-table.ts'
import type { KeptId } from './kept-ids.ts'
import type { OpenQueue } from './open-queue.ts'
import { keepsResultsLonger, maxResultsOf, type QueueSettings } from './settings.ts'

/** A client that waits for a result needs a moment to read it. */
const minResultMs = 1000
/** An id that a client has chosen stays in use for this long after the end of its job, unless the job has `keep`. */
const keepNamedMs = 24 * 60 * 60 * 1000

type Retaining = Pick<OpenQueue, 'jobs' | 'life' | 'keptIds' | 'settings'>

/** An ended job that need not be kept any more. */
export function nextOutdated({ jobs, settings }: Retaining, version: number, clusterTimeMs: number): Job | undefined {
  const { results, namedResults, failures, ownKept } = jobs
  const { keepResultsMs } = settings
  const maxResults = maxResultsOf(settings) ?? Number.POSITIVE_INFINITY
  const maxFailed = settings.maxFailed ?? Number.POSITIVE_INFINITY
  if (version >= since.keptIds) {
    const keepMs = results.size + namedResults.size > maxResults ? 0 : keepResultsMs
    const own = ifBefore(ownKept.first, clusterTimeMs - minResultMs)
    if (own !== undefined && ownEndMs(own, 'keepMs') <= clusterTimeMs) return own
    return (
      (failures.size > maxFailed ? ifBefore(failures.first, clusterTimeMs - minResultMs) : undefined) ??
      ifBefore(oldestResult(jobs, version), clusterTimeMs - Math.max(keepMs, minResultMs))
    )
  }
  if (failures.size > maxFailed) return failures.first
  if (results.size > maxResults) return results.first
  return (
    ifBefore(results.first, clusterTimeMs - keepResultsMs) ??
    ifBefore(namedResults.first, clusterTimeMs - Math.max(keepResultsMs, keepNamedMs))
  )
}

/** The result that gives way first when room is short. */
export function nextSpare({ jobs, settings }: Retaining, version: number, clusterTimeMs: number): Job | undefined {
  const latestEndMs = clusterTimeMs - minResultMs
  const oldest = ifBefore(oldestResult(jobs, version), latestEndMs)
  if (!honoursChoices(settings, version)) return oldest ?? ifBefore(jobs.ownKept.first, latestEndMs)
  return keepsResultsLonger(settings) ? undefined : oldest
}

/** Whether the job's result will outlast its first second, however crowded the store is. */
export function hasLastingResult({ details }: Job, settings: QueueSettings, version: number): boolean {
  const keepMs = details.settings?.keepMs
  return (
    honoursChoices(settings, version) && (keepMs === undefined ? keepsResultsLonger(settings) : keepMs > minResultMs)
  )
}

/** The choice that keeps most of the queue's results in a crowded store. Undefined if they all give way. */
export function retainingChoiceOf({ jobs, settings }: Retaining, version: number): 'keep' | 'keepResults' | undefined {
  if (!honoursChoices(settings, version)) return undefined
  const ofQueue = keepsResultsLonger(settings) ? jobs.results.size + jobs.namedResults.size : 0
  if (jobs.ownKept.size > ofQueue) return 'keep'
  return ofQueue > 0 ? 'keepResults' : undefined
}

/** BullMQ keeps every completed job by default, so its queues must give way. Otherwise a busy cluster would fill up. */
function honoursChoices({ wholeJobs }: QueueSettings, version: number): boolean {
  return version >= since.chosenRetention && !wholeJobs
}

/** A kept id whose time is over. */
export function nextFreeId({ keptIds }: Retaining, clusterTimeMs: number): string | undefined {
  const first = keptIds.first
  return first !== undefined && first[2] * 1000 <= clusterTimeMs ? first[0] : undefined
}

/** Deletes an ended job because of its age or of a limit. */
export function drop({ jobs, keptIds, life, settings }: Retaining, job: Job, version: number, now: Now): void {
  const { id, isNamed, state, runs, details } = job
  if (version < since.keptIds && state === 'failed' && isNamed) life.keepId(job)
  else life.delete(job)
  if (settings.wholeJobs) return
  const untilMs = runs.clusterTimeMs + (details.settings?.keepMs ?? keepNamedMs)
  if (version >= since.keptIds && isNamed && untilMs > now.clusterTimeMs && !jobs.isDeleted(job))
    keptIds.add([id, state as KeptId[1], Math.ceil(untilMs / 1000)])
}

/** Earlier versions keep the whole result of a job with a chosen id. */
function oldestResult({ results, namedResults }: JobTable, version: number): Job | undefined {
  const [plain, named] = [results.first, version >= since.keptIds ? namedResults.first : undefined]
  return plain === undefined || (named !== undefined && byClusterTime(named, plain) < 0) ? named : plain
}

export function ifBefore(job: Job | undefined, clusterTimeMs: number): Job | undefined {
  return job !== undefined && job.runs.clusterTimeMs <= clusterTimeMs ? job : undefined
}

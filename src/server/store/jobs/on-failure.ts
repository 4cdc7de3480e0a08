// `onFailure`: the job that the store adds when another job fails for good. No limit refuses it, because the store
// never refuses a failure. It has no `onFailure` itself, so a failure cannot start an endless chain.

import { depthProblem, maxJsonDepth } from '../../json/json.ts'
import { memoryOf } from '../size.ts'
import { failureTargetOf } from './failure-mark.ts'
import { type Job, jobOverheadBytes } from './job.ts'
import { failedStepOf, jobErrorOf } from './job-error.ts'
import type { OpenQueue, StoreState } from './open-queue.ts'

/** The length of the error on a full store. */
const shortErrorLength = 200

/** Call it once for each transition `fail`, with the failed job. */
export function addFailureJob(store: StoreState, queue: OpenQueue, failed: Job): void {
  const target = failureTargetOf(failed.details, queue.settings)
  if (target === null || queue.jobs.isDeleted(failed)) return
  const json = failureJson(store, queue.name, failed)
  store.addJob({ queue: target.queue, name: target.name, json, settings: { onFailure: null } })
}

function failureJson(store: StoreState, queue: string, failed: Job): string {
  const { id, json, details } = failed
  const error = jobErrorOf(failed) ?? ''
  const failure = { queue, id, name: details.name ?? null, error, step: failedStepOf(failed) }
  const head = JSON.stringify(failure)
  if (!store.hasRoom(jobOverheadBytes + memoryOf(head) + memoryOf(json)))
    return JSON.stringify({ ...failure, error: shortened(error) })
  // A snapshot with one more level than the limit could not be read.
  const canBeWrapped = depthProblem(Buffer.from(json), maxJsonDepth - 1) === null
  return canBeWrapped ? `${head.slice(0, -1)},"data":${json}}` : head
}

/** It never ends with half of a character. */
function shortened(error: string): string {
  return error.length <= shortErrorLength
    ? error
    : `${error.slice(0, shortErrorLength).replace(/[\ud800-\udbff]$/, '')}...`
}

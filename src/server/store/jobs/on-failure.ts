// `onFailure`: the job that the store adds when another job fails for good. No limit refuses it, because the store
// never refuses a failure. It has no `onFailure` itself, so a failure cannot start an endless chain.

import { since } from '../../../common/cluster-version.ts'
import { depthProblem, maxJsonDepth } from '../../json/json.ts'
import { memoryOf, utf8BytesOf } from '../size.ts'
import { failureTargetOf } from './failure-mark.ts'
import { type Job, jobOverheadBytes, jsonMemoryOf } from './job.ts'
import { failedStepOf, jobErrorOf } from './job-error.ts'
import type { OpenQueue, StoreState } from './open-queue.ts'

/** The length of the error on a full store. */
const shortErrorLength = 200

/** Call it once for each transition `fail`, with the failed job. */
export function addFailureJob(store: StoreState, queue: OpenQueue, failed: Job): void {
  const target = failureTargetOf(failed.details, queue.settings)
  if (target === null || queue.jobs.isDeleted(failed)) return
  const { json, jsonBytes } = failureJson(store, queue.name, failed)
  store.addJob({ queue: target.queue, name: target.name, json, settings: { onFailure: null } }, jsonBytes)
}

/**
 * One transaction may fail many large jobs, so this must not read their data. The engine joins long texts without
 * copying them, until something reads the result.
 */
function failureJson(store: StoreState, queue: string, failed: Job): { json: string; jsonBytes?: number } {
  const { id, json, details } = failed
  const error = jobErrorOf(failed) ?? ''
  const failure = { queue, id, name: details.name ?? null, error, step: failedStepOf(failed) }
  const head = JSON.stringify(failure)
  if (!store.hasRoom(jobOverheadBytes + memoryOf(head) + jsonMemoryOf(failed)))
    return { json: JSON.stringify({ ...failure, error: shortened(error) }) }
  if (store.version < since.deepFailureData && depthProblem(Buffer.from(json), maxJsonDepth - 1) !== null)
    return { json: head }
  const start = `${head.slice(0, -1)},"data":`
  return { json: `${start}${json}}`, jsonBytes: Buffer.byteLength(start) + utf8BytesOf(failed, json) + 1 }
}

/** It never ends with half of a character. */
function shortened(error: string): string {
  return error.length <= shortErrorLength
    ? error
    : `${error.slice(0, shortErrorLength).replace(/[\ud800-\udbff]$/, '')}...`
}

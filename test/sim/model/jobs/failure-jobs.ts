// `onFailure`: each job that fails for good adds one job, in the same entry.

import { since } from '../../../../src/common/cluster-version.ts'
import type { Queue as StoredQueue } from '../../../../src/server/store/jobs/queue.ts'
import type { Model } from '../model.ts'
import { jsonBytes } from '../texts.ts'
import { add } from './adding.ts'
import { bytesOf, errorOf, type Job } from './job.ts'

const rule = 'a job that fails for good has one onFailure job'

/** `stored` finds a queue of the production store, which chooses the id of the new job. */
export function addFailureJob(model: Model, failed: Job, stored: (name: string) => StoredQueue | undefined): void {
  const from = model.queue(failed.queue)
  const { onFailure: target = from.settings.onFailure } = failed.settings ?? {}
  if (target === null) return
  if (model.version >= since.failureMarks) failed.hasFailureJob = true
  const queue = model.queue(target.queue)
  const { waiting, running } = stored(target.queue)?.jobs.byState ?? {}
  const beginning = JSON.stringify({ queue: failed.queue, id: failed.id }).slice(0, -1)
  const [found, second] = [...(waiting?.all() ?? []), ...(running?.all() ?? [])].filter(
    ({ id, json }) => json.startsWith(beginning) && !queue.jobs.has(id),
  )
  from.demand(found !== undefined && second === undefined, rule, failed)
  if (found === undefined) return
  const last = failed.unrecorded ?? failed.history.at(-1)
  const step = (failed.unrecorded === undefined ? last?.step : undefined) ?? failed.failedStep
  const { queue: name, id } = failed
  const short = JSON.stringify({ queue: name, id, name: failed.name ?? null, error: errorOf(failed), step })
  const long = `${short.slice(0, -1)},"data":${failed.json}}`
  // The store chooses the order of the time-outs and deletions in one entry, and each changes its size.
  const isTimed = last?.outcome === 'timed-out'
  const bytes = 256 + jsonBytes(short, model) + jsonBytes(failed.json, model)
  const isTight = model.isCrowded || model.peakBytes + bytes > model.maxBytes
  const hasRoom = isTimed && isTight ? found.json === long : model.hasRoom(bytes)
  if (isTimed && isTight) model.findings.excuse?.('failure job without data')
  const json = hasRoom ? long : short
  from.demand(found.json === json, rule, failed)
  model.findings.reached(hasRoom ? 'failure added a job' : 'failure added a job to a full store')
  add(queue, model.families, { queue: queue.name, name: target.name, json, settings: { onFailure: null } }, found.id)
  const job = queue.jobs.get(found.id) as Job
  job.seen = found
  queue.isOrderOpen = true
  if (!isTimed) return
  job.timedIndex = model.now.index
  model.room.noteChoice(bytesOf(job, model))
}

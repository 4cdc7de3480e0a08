// The place of a job among the waiting jobs of its priority. That is its sequence, unless it was sent to the front. A
// wish for the front or the back is granted when the job next waits, so a delayed job lines up when it is due. Jobs
// with a group have no wishes, because they must keep their order.

import { type Details, hasEnded, type Job, jobWith } from './job.ts'

interface PlaceRequest {
  readonly toFront?: boolean | undefined
  readonly toBack?: boolean | undefined
}

/** Lower ones start first. */
export function placeInLine({ sequence, details: { place } }: Job): number {
  return typeof place === 'number' ? -place : sequence
}

export function byPriority(a: Job, b: Job): number {
  return b.priority - a.priority || placeInLine(a) - placeInLine(b) || a.sequence - b.sequence
}

export function withRequestedPlace(details: Details, group: string | null, { toFront, toBack }: PlaceRequest): Details {
  return group === null && (toFront || toBack) ? { ...details, place: toFront ? 'front' : 'back' } : details
}

/** `job` is about to replace `old`. A job gives up its place when it ends, so that a retry puts it at the back. */
export function placed(old: Job | null, job: Job, numbers: { sequence: number }): Job {
  const { state, details } = job
  if (details.place === undefined) return job
  if (old !== null && !hasEnded(old) && hasEnded(job))
    return jobWith(job, { details: { ...details, place: undefined } })
  if (state !== 'waiting' || typeof details.place === 'number') return job
  const number = ++numbers.sequence
  if (details.place === 'front') return jobWith(job, { details: { ...details, place: number } })
  return jobWith(job, { sequence: number, details: { ...details, place: undefined } })
}

// An event of the store as the events that Redis would have, in its order. Others, such as `removed`, cannot be told
// from the change of a job. The call that causes them publishes them.

import type { JobEvents } from '../../../server/api/jobs/job-events.ts'
import type { JobEvent } from '../../client/jobs/job-events.ts'
import { type JobRecord, jobJsonOf, stateOf } from '../records.ts'

/** All values are texts, as on Redis. */
export type EventFields = { readonly event: string } & Readonly<Record<string, string>>
type Change = JobEvents['done']

const cancelled = 'The job was cancelled'

export function bullEventsOf({ type, data }: JobEvent): readonly EventFields[] {
  if (type === 'drained') return [{ event: 'drained' }]
  if (type === 'published') return [{ ...textsOf(data.data), event: data.event }]
  if (!('state' in data)) return []
  const jobId = data.id
  switch (type) {
    case 'added':
      return [{ event: 'added', jobId, name: data.name ?? '' }, ...arrivalOf(data)]
    case 'started':
      return [{ event: 'active', jobId, prev: 'waiting' }]
    case 'progress':
      return [{ event: 'progress', jobId, data: JSON.stringify(data.progress ?? 0) }]
    case 'done':
      return [{ event: 'completed', jobId, returnvalue: JSON.stringify(data.result ?? null), prev: 'active' }]
    case 'failed':
    case 'cancelled':
      return [
        { event: 'failed', jobId, failedReason: type === 'failed' ? (data.error ?? '') : cancelled, ...prevOf(data) },
      ]
    case 'attempt-failed':
    case 'released':
      return data.outcome === 'lost' ? [...arrivalOf(data), { event: 'stalled', jobId }] : arrivalOf(data)
    case 'snoozed':
      if (data.state === 'delayed') return arrivalOf(data)
      return [...arrivalOf({ ...data, state: 'delayed' }), ...arrivalOf({ ...data, previous: 'delayed' })]
    case 'due':
    case 'retried':
      return arrivalOf(data)
    case 'blocked':
      return data.previous === 'running' ? arrivalOf(data) : []
    case 'updated':
      return data.state === 'delayed' && (data.previous === 'blocked' || data.previousAt) ? arrivalOf(data) : []
    default:
      return []
  }
}

/** The event of a job that has ended. Null for any other. */
export function endEventOf(record: JobRecord): EventFields | null {
  const { returnvalue, failedReason = cancelled } = jobJsonOf(record)
  const event = stateOf(record)
  if (event === 'completed') return { event, jobId: record.id, returnvalue, prev: 'active' }
  return event === 'failed' ? { event, jobId: record.id, failedReason, prev: 'active' } : null
}

function arrivalOf(change: Change): readonly EventFields[] {
  const { id: jobId, state, at } = change
  if (state === 'delayed') return [{ event: 'delayed', jobId, delay: String(Date.parse(at)) }]
  return [{ event: state === 'blocked' ? 'waiting-children' : 'waiting', jobId, ...prevOf(change) }]
}

function prevOf({ previous }: Change): { readonly prev?: string } {
  return previous === undefined ? {} : { prev: stateOf({ state: previous, priority: 0 }) }
}

export function textsOf(fields: unknown): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(Object(fields)).map(([name, value]) => [name, String(value ?? '')]))
}

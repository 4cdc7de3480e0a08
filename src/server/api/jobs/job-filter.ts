// The filter that selects the jobs of a request. Listings and bulk changes take the same filter, so a listing shows
// which jobs a change would affect.

import { type Static, Type } from 'typebox'
import { type JobState, jobStates } from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import { quoted } from '../bodies/exact-body.ts'
import { integerOf, nameOf, Time, timeOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { JobStateSchema } from './job-response.ts'
import { TextSearch } from './text-search.ts'

export const FilterQuery = Type.Object({
  state: Type.Optional(JobStateSchema),
  name: Type.Optional(Type.String({ description: 'Only jobs with this name' })),
  group: Type.Optional(Type.String({ description: 'Only jobs of this group' })),
  unique: Type.Optional(Type.String({ description: 'Only jobs with this unique key' })),
  error: Type.Optional(
    Type.String({ description: 'Only jobs with this kind of error, as GET /v1/queues/{queue}/errors names it' }),
  ),
  waitsForMessage: Type.Optional(
    Type.Enum(['true', 'false'], { description: 'Only jobs that have an open wait for a message, or only the others' }),
  ),
  hasFailureJob: Type.Optional(
    Type.Enum(['true', 'false'], {
      description:
        'Only failed jobs for which `onFailure` has added a job, or only the others. For a failure before cluster version 12, the present setting decides',
    }),
  ),
  retryRisk: Type.Optional(
    Type.Enum(['true', 'false', 'any'], {
      description:
        'Only jobs whose failure may have been compensated or whose work is done, or only the others. Such a job has `hasFailureJob`, `hasChildFailureJob`, `isFailureUsed`, `isWorkDone` or `isChildWorkDone`',
    }),
  ),
  hasFinishedSteps: Type.Optional(
    Type.Enum(['true', 'false'], { description: 'Only jobs that have finished a step, or only the others' }),
  ),
  held: Type.Optional(
    Type.Enum(['true', 'false'], { description: 'Only held jobs, also while they try again, or only the others' }),
  ),
  minPriority: Type.Optional(Type.String({ description: 'Only jobs with this priority or a higher one' })),
  maxPriority: Type.Optional(Type.String({ description: 'Only jobs with this priority or a lower one' })),
  from: Type.Optional(Time('Only jobs whose `at` is this time or later')),
  to: Type.Optional(Time('Only jobs whose `at` is before this time')),
  search: Type.Optional(
    Type.String({
      description: `Only jobs with this text in their data, result or error, or in the error of a step that is in a backoff. Case, accents and the escapes of JSON do not matter. Also jobs whose id, name, group or unique key is exactly this text. At most ${limits.nameLength} characters`,
    }),
  ),
})
export type FilterQuery = Static<typeof FilterQuery>

export interface JobFilter {
  readonly states: readonly JobState[]
  readonly name: string | null
  readonly group: string | null
  readonly unique: string | null
  readonly error: string | null
  readonly waitsForMessage: boolean | null
  readonly hasFailureJob: boolean | null
  readonly retryRisk: boolean | null
  readonly hasFinishedSteps: boolean | null
  readonly held: boolean | null
  readonly minPriority: number
  readonly maxPriority: number
  /** Start of the time range. A job matches if `fromMs <= atMs < toMs`. */
  readonly fromMs: number
  readonly toMs: number
  readonly search: TextSearch | null
  /** The text of the search, as it was given. */
  readonly text: string | null
}

/** The parameters of the filter that the query has. */
export function givenFilters(query: FilterQuery): readonly string[] {
  return Object.keys(FilterQuery.properties).filter((name) => name in query)
}

/**
 * Parses the filter in a query. `possible` lists the states that the request can concern. An empty value is refused: it
 * usually comes from an unset variable, and ignoring it would change too many jobs.
 */
export function filterOf(query: FilterQuery, possible: readonly JobState[] = jobStates): JobFilter {
  const { state, name, group, unique, error, from, to, search } = query
  if (error === '') throw new Refusal('invalid-parameter', '`error` is empty: give a kind of error, or leave it out.')
  if (state !== undefined && !possible.includes(state))
    throw new Refusal('invalid-parameter', `\`state\` is "${state}": this request takes ${possible.join(' or ')}.`)
  const fromMs = from === undefined ? 0 : timeOf('from', from)
  const toMs = to === undefined ? Number.MAX_SAFE_INTEGER : timeOf('to', to)
  if (fromMs > toMs) throw new Refusal('invalid-parameter', '`from` is later than `to`: swap them.')
  const minPriority = query.minPriority === undefined ? -limits.count : priorityOf('minPriority', query.minPriority)
  const maxPriority = query.maxPriority === undefined ? limits.count : priorityOf('maxPriority', query.maxPriority)
  if (minPriority > maxPriority)
    throw new Refusal('invalid-parameter', '`minPriority` is higher than `maxPriority`: swap them.')
  return {
    states: state === undefined ? possible : [state],
    name: name === undefined ? null : nameOf('name', name),
    group: group === undefined ? null : nameOf('group', group),
    unique: unique === undefined ? null : nameOf('unique', unique),
    error: error ?? null,
    waitsForMessage: query.waitsForMessage === undefined ? null : query.waitsForMessage === 'true',
    hasFailureJob: query.hasFailureJob === undefined ? null : query.hasFailureJob === 'true',
    retryRisk: query.retryRisk === undefined || query.retryRisk === 'any' ? null : query.retryRisk === 'true',
    hasFinishedSteps: query.hasFinishedSteps === undefined ? null : query.hasFinishedSteps === 'true',
    held: query.held === undefined ? null : query.held === 'true',
    minPriority,
    maxPriority,
    fromMs,
    toMs,
    search: search === undefined ? null : searchOf(search),
    text: search?.trim() ?? null,
  }
}

/**
 * Whether the filter restricts only the jobs' state. With `most` as `priorities`, it may restrict their priority too.
 */
export function hasOnly(filter: JobFilter, most: 'states' | 'priorities'): boolean {
  const { name, group, unique, error, search, fromMs, toMs, minPriority, maxPriority } = filter
  const flag =
    filter.waitsForMessage ?? filter.hasFailureJob ?? filter.retryRisk ?? filter.hasFinishedSteps ?? filter.held
  if ((name ?? group ?? unique ?? error ?? search ?? flag) !== null || fromMs > 0 || toMs < Number.MAX_SAFE_INTEGER)
    return false
  return most === 'priorities' || (minPriority === -limits.count && maxPriority === limits.count)
}

/** Parses a job's priority. `name` is the parameter that a refusal names. */
export function priorityOf(name: string, text: string): number {
  return integerOf(name, text, -limits.count, limits.count)
}

/** Parses the parameter `search`. Throws Refusal if its text is blank or too long. */
function searchOf(text: string): TextSearch {
  const search = text.length <= limits.nameLength ? TextSearch.of(text) : null
  if (search !== null) return search
  const wanted = `give a text of 1 to ${limits.nameLength} characters that is not only spaces`
  throw new Refusal('invalid-parameter', `\`search\` is ${quoted(text)}: ${wanted}.`)
}

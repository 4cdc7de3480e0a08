// Errors that differ only in an id, a number or an address are of one kind, so that one retry reaches all their jobs.

import { limits } from '../../store/commands/limits.ts'
import type { Job } from '../../store/jobs/job.ts'
import { jobErrorOf } from '../../store/jobs/job-error.ts'

const word = /[\w@]+(?:[-.+][\w@]+)*/g
/** A status of HTTP or SMTP tells causes apart. */
const statusCode = /^[45]\d\d$/

/** The first line of the job's error, with `*` for each word that has a digit or an `@`. Null without an error. */
export function errorKindOf(job: Job): string | null {
  const error = job.runs.history.length === 0 ? null : jobErrorOf(job)
  if (error === null) return null
  const [line = ''] = error
    .slice(0, 2 * limits.nameLength)
    .trim()
    .split('\n', 1)
  const kind = line.replace(word, (found) => (/[\d@]/.test(found) && !statusCode.test(found) ? '*' : found))
  // Half of a surrogate pair cannot be part of an address.
  return (
    kind
      .slice(0, limits.nameLength)
      .replace(/\p{Cs}/gu, '')
      .trim() || '*'
  )
}

// Logs the errors that the API answers with 5xx. During an outage, every request fails in the same way. So each code
// gets one line per 10 s, with the number of answers.

import { inspect } from 'node:util'
import type { FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import { type Code, type ProblemDetails, rowOf } from './problem.ts'

const quietMs = 10_000
const maxPathLength = 200
const maxCauseLength = 4_000

interface Repetition {
  loggedMs: number
  /** Number of errors of this kind since the last log line. */
  count: number
}

/** Logs the API's 5xx answers and bugs, with at most one line per 10 s for each kind of error. */
export class ErrorLog {
  readonly #logger: Logger
  /** How often each kind of error has repeated. The key is the error code, or the name of what has failed. */
  readonly #repetitions = new Map<string, Repetition>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** Logs an error answer with a 5xx status, at most once per 10 s for each code. */
  answered({ method, url }: FastifyRequest, { code }: ProblemDetails, error: unknown): void {
    const [status] = rowOf(code)
    if (status < 500) return
    const count = this.#countOf(code)
    if (count === null) return
    const path = withoutSessionId(url).slice(0, maxPathLength)
    const fields = { event: 'api-error', method, path, status, code, cause: causeOf(code, error), count }
    this.#logger[code === 'internal-error' ? 'error' : 'warn'](
      fields,
      `${method} ${path} failed with ${status} ${code}`,
    )
  }

  /** Logs a bug that is not tied to a single answer. `what` names what has failed, such as `A stream of events`. */
  failed(what: string, error: unknown): void {
    const code = 'internal-error'
    const count = this.#countOf(what)
    if (count !== null)
      this.#logger.error({ event: 'api-error', code, cause: causeOf(code, error), count }, `${what} failed`)
  }

  /** Counts an error. Returns the count of its kind since the last log line, or null if that line is too recent. */
  #countOf(kind: string): number | null {
    const nowMs = performance.now()
    const repetition = this.#repetitions.getOrInsert(kind, { loggedMs: Number.NEGATIVE_INFINITY, count: 0 })
    repetition.count++
    if (nowMs - repetition.loggedMs < quietMs) return null
    const { count } = repetition
    repetition.loggedMs = nowMs
    repetition.count = 0
    return count
  }
}

/** Returns the error's text for the log: with its stack for a bug, and otherwise only its message. */
function causeOf(code: Code, error: unknown): string {
  return (code === 'internal-error' || !(error instanceof Error) ? inspect(error) : error.message).slice(
    0,
    maxCauseLength,
  )
}

/**
 * Returns the URL without a session's id. The id is a secret: with it, a reader of the log could act for the session.
 */
function withoutSessionId(url: string): string {
  return url.replace(/(?<=^\/v1\/sessions\/)[^/?]+|(?<=[?&]session=)[^&]+/g, 'hidden')
}

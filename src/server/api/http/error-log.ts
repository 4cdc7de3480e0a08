// Logs the errors that the API answers with 5xx. During an outage, every request fails in the same way. So each code
// gets one line per 10 s, with the number of answers.

import { inspect } from 'node:util'
import type { FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import { type ProblemDetails, rowOf } from './problem.ts'

const quietMs = 10_000
const maxPathLength = 200
const maxCauseLength = 4_000

interface Repetition {
  loggedMs: number
  /** Answers since the last line. */
  count: number
}

export class ErrorLog {
  readonly #logger: Logger
  /** By error code. */
  readonly #repetitions = new Map<string, Repetition>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  answered({ method, url }: FastifyRequest, { code }: ProblemDetails, error: unknown): void {
    const [status] = rowOf(code)
    if (status < 500) return
    const nowMs = performance.now()
    const repetition = this.#repetitions.get(code) ?? { loggedMs: Number.NEGATIVE_INFINITY, count: 0 }
    this.#repetitions.set(code, repetition)
    repetition.count++
    if (nowMs - repetition.loggedMs < quietMs) return
    const { count } = repetition
    repetition.loggedMs = nowMs
    repetition.count = 0
    const path = withoutSessionId(url).slice(0, maxPathLength)
    // An unexpected condition is a bug: its stack says where.
    const isDefect = code === 'internal-error'
    const cause = (isDefect || !(error instanceof Error) ? inspect(error) : error.message).slice(0, maxCauseLength)
    const fields = { event: 'api-error', method, path, status, code, cause, count }
    this.#logger[isDefect ? 'error' : 'warn'](fields, `${method} ${path} failed with ${status} ${code}`)
  }
}

/** The id of a session is a secret: with it, a reader of the log could act for the session. */
function withoutSessionId(url: string): string {
  return url.replace(/(?<=^\/v1\/sessions\/)[^/?]+|(?<=[?&]session=)[^&]+/g, 'hidden')
}

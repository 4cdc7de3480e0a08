// A request with one write on each line. It is always repeated whole and with the same key, so the sidecar recognizes
// the lines that have taken effect.

import type { ProblemResponse } from '../../../server/api/http/problem.ts'
import { afterEarlier, errorOf, malformed, SidecarError } from '../error.ts'
import type { Caller, CallOptions } from './caller.ts'
import type { Call, Together } from './gathering.ts'
import { type ApiRequest, requestOf } from './request.ts'
import { isTransient } from './retries.ts'
import type { Endpoint } from './send.ts'

export interface BatchEnd {
  /**
   * The error of each write that got no answer, by its index in the batch. The error's `outcome` covers all attempts.
   */
  readonly errors: ReadonlyMap<number, SidecarError>
  /** The error of the whole request, if no attempt got results for single lines. Otherwise null. */
  readonly failure: SidecarError | null
}

/**
 * Sends a batch of writes, with retries. Calls `answered` as soon as a write has its answer, or an error that no retry
 * can change. If the whole request certainly had no effect, `givesUp` can end the retries by returning true.
 */
export async function sendBatch(
  caller: Caller,
  request: ApiRequest,
  count: number,
  options: CallOptions | undefined,
  answered: (at: number, answer: unknown) => void,
  givesUp: (error: SidecarError) => boolean = () => false,
): Promise<BatchEnd> {
  const errors = new Map<number, SidecarError>()
  const isDone = new Uint8Array(count)
  let hasResults = false
  /** Whether the sidecar has answered the whole request with an error that leaves open if its writes took effect. */
  let wasAccepted = false

  function note(at: number, error: SidecarError): void {
    errors.set(at, afterEarlier(errors.get(at) ?? null, error))
    caller.keys.noteError(request.headers['idempotency-key'], error)
  }

  async function attempt(attemptMs: number): Promise<void> {
    const node = request.node ?? caller.nodes.current
    let results: readonly object[]
    try {
      results = lineResultsOf(await caller.attempt(request, attemptMs, options?.signal), count)
    } catch (error) {
      if (!(error instanceof SidecarError)) throw error
      // Forget the errors of earlier attempts. The request was invalid then too, so even an attempt whose answer was
      // lost had no effect.
      if (!hasResults && !wasAccepted && isInvalid(error)) errors.clear()
      wasAccepted ||= error.status !== 0 && error.outcome !== 'not_applied'
      for (let at = 0; at < count; at++) if (!isDone[at]) note(at, error)
      if (!hasResults && errors.get(0)?.outcome === 'not_applied' && givesUp(error)) return
      throw error
    }
    hasResults = true
    for (let at = 0; at < count; at++) {
      if (isDone[at]) continue
      const result = results[at] as object
      const error = 'code' in result ? errorOf(result as ProblemResponse, 200, true) : null
      if (error !== null && !isFinal(error)) note(at, error)
      else {
        isDone[at] = 1
        errors.delete(at)
        answered(at, error ?? result)
      }
    }
    for (const error of errors.values()) {
      if (!isTransient(error) && !caller.nodes.mayHelp(error)) continue
      caller.nodes.noteFailure(node, error)
      throw error
    }
  }

  try {
    await caller.repeat(options, attempt, request.node)
    return { errors, failure: null }
  } catch (error) {
    if (!(error instanceof SidecarError)) throw error
    return { errors, failure: hasResults ? null : error }
  }
}

/** Whether the sidecar has refused the request as invalid. */
function isInvalid({ code }: SidecarError): boolean {
  return code === 'invalid-command' || code === 'invalid-parameter'
}

/**
 * Whether no repeat can change the error of one write in the batch. A refusal is not final, because that write may
 * still take effect when the batch is repeated for another write.
 */
function isFinal(error: SidecarError): boolean {
  return error.code === 'command-skipped' || (error.outcome === 'committed' && !isTransient(error))
}

/** Returns the `results` of a batch's answer. Throws `malformed-answer` unless there is one for each write. */
export function lineResultsOf(answer: unknown, count: number): readonly object[] {
  const results = (answer as { readonly results?: readonly object[] } | null)?.results
  if (results?.length === count) return results
  throw malformed(`The sidecar did not answer with one result for each of ${count} commands`, 200, true)
}

/**
 * Returns a function that sends several writes as one NDJSON request to `target`. With `node`, only that node gets
 * them.
 */
export function writeTogether(
  caller: Caller,
  target: string,
  query: ApiRequest['query'] = {},
  node?: Endpoint,
): Together {
  const { method, path } = requestOf('', target, {}, {})
  return (calls, timeoutMs) =>
    caller.keys.use(calls.length, async (key) => {
      const body = calls.map(({ line }) => line).join('\n')
      const headers = { 'content-type': 'application/x-ndjson', 'idempotency-key': key }
      const request = { method, path, query, headers, body, node }
      const answered = (at: number, answer: unknown) => settle(calls[at] as Call, answer)
      // A call that was refused in the batch may succeed alone, if the sidecar has room for fewer commands.
      const mayPassAlone = ({ status }: SidecarError) => status === 429
      const { errors } = await sendBatch(caller, request, calls.length, { timeoutMs }, answered, mayPassAlone)
      return [...errors].flatMap(([at, error]) => {
        if (error.outcome === 'not_applied' && (mayPassAlone(error) || mayBeAboutAnotherLine(error)))
          return calls[at] ?? []
        answered(at, isInvalid(error) || error.status === 413 ? refusedRepeat(error) : error)
        return []
      })
    })
}

/** Whether another write of the batch may have caused this refusal, so that the call may succeed when sent alone. */
function mayBeAboutAnotherLine(refusal: SidecarError): boolean {
  return !isTransient(refusal) && refusal.code !== 'set-aside'
}

/**
 * Returns a `no-answer` error for a call whose batch got no result at first, and was refused when repeated. The refusal
 * may be about another call of the batch, so it must not mark this call as invalid.
 */
function refusedRepeat(refusal: SidecarError): SidecarError {
  const message = 'The call got no result, and the sidecar refused the repeat of the request that it shared with others'
  return new SidecarError(message, { ...refusal, code: 'no-answer', status: 0, cause: refusal })
}

/** The HTTP status for each error code of a batch line, as the call would have got it alone. Other codes get 503. */
const statuses: Readonly<Record<string, number>> = {
  'command-skipped': 422,
  'idempotency-key-reused': 422,
  'too-many-proposals': 429,
  'too-many-keys': 429,
  'commit-timeout': 504,
  'apply-pending': 504,
  'result-unknown': 504,
  'storage-full': 507,
  'malformed-answer': 200,
}

/** Gives the error of a line the HTTP status that its call would have had alone. */
export function asIfAlone(error: SidecarError): SidecarError {
  if (error.status !== 200) return error
  return new SidecarError(error.message, { ...error, status: statuses[error.code] ?? 503 })
}

function settle({ resolve, reject }: Call, answer: unknown): void {
  if (answer instanceof SidecarError) reject(asIfAlone(answer))
  else resolve(answer)
}

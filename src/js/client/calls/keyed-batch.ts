// Proposals with their own idempotency key or trace context share only their first attempt. Each retry travels alone,
// under the key that its line had. A repeat of the whole batch would not be safe: the key of an answered line may have
// expired meanwhile, and the next node may be of a release that refuses keyed lines.

import type { ProblemResponse } from '../../../server/api/http/problem.ts'
import { errorOf, isFromProxy, SidecarError } from '../error.ts'
import { asIfAlone, lineResultsOf } from './batch.ts'
import type { Caller } from './caller.ts'
import { type Call, leftMs, type Together } from './gathering.ts'
import { type ApiRequest, idempotencyKey } from './request.ts'
import { isTransient, Retries } from './retries.ts'
import { untilAllAborted } from './waiting.ts'

/** What all calls of the batch have in common. */
type Shared = Pick<ApiRequest, 'query' | 'node'>

/** Returns null if the trace context cannot stand in a line. Throws TypeError for an invalid key. */
export function keyedLine(key: string | undefined, traceparent: string | undefined, command: string): string | null {
  if (traceparent !== undefined && !/^[!-~]{1,255}$/.test(traceparent)) return null
  return `${key === undefined ? '' : idempotencyKey(String(key))}\t${traceparent ?? ''}\t${command}`
}

/** Returns a function that proposes several results of `keyedLine` in one request. */
export function proposeKeyed(caller: Caller, shared: Shared): Together {
  return (calls, timeoutMs) =>
    // The key of the batch stays in use until the last retry has ended. Otherwise the cluster could forget it.
    caller.keys.use(calls.length, async (batchKey) => {
      const answers = await attemptTogether(caller, shared, calls, batchKey, timeoutMs)
      const retries: Promise<void>[] = []
      for (const [at, call] of calls.entries()) {
        const answer = answers[at]
        if (answer instanceof SidecarError) {
          const request = requestOfLine(shared, call.line, `${batchKey}/${at + 1}`)
          caller.keys.noteError(request.headers['idempotency-key'], answer)
          const retry = mayPassAlone(answer)
            ? call.alone({ timeoutMs: leftMs(call) })
            : continueAlone(caller, request, call, answer)
          retries.push(retry.then(call.resolve, call.reject))
        } else call.resolve(answer)
      }
      await Promise.all(retries)
      return []
    })
}

/** Resolves with the answer or the SidecarError of each call. */
async function attemptTogether(
  caller: Caller,
  { query, node }: Shared,
  calls: readonly Call[],
  batchKey: string,
  timeoutMs: number,
): Promise<readonly object[]> {
  const request = {
    method: 'POST',
    path: '/v1/commands/batch',
    query: { lines: 'keyed', ...query },
    headers: { 'content-type': 'application/x-ndjson', 'idempotency-key': batchKey },
    body: calls.map(({ line }) => line).join('\n'),
    node,
  }
  const asked = node ?? caller.nodes.current
  const { attemptMs } = new Retries(timeoutMs, undefined)
  try {
    const signals = calls.map(({ signal }) => signal)
    const answer = await untilAllAborted(signals, (signal) => caller.attempt(request, attemptMs, signal))
    return lineResultsOf(answer, calls.length).map((result) => {
      if (!('code' in result)) return result
      const error = asIfAlone(errorOf(result as ProblemResponse, 200, true))
      caller.nodes.noteFailure(asked, error)
      return error
    })
  } catch (error) {
    if (!(error instanceof SidecarError)) throw error
    return Array(calls.length).fill(error.code === 'malformed-answer' && !isFromProxy(error) ? unread(error) : error)
  }
}

/** An answer may be unreadable because of one result, or because a proxy dislikes the batch. So each call retries. */
function unread(error: SidecarError): SidecarError {
  return new SidecarError(error.message, { ...error, code: 'no-answer', cause: error })
}

/** Whether the line certainly had no effect, and its refusal may be about another line or about the batch. */
function mayPassAlone(error: SidecarError): boolean {
  if (error.outcome !== 'not_applied' || error.code === 'command-skipped') return false
  return error.status === 429 || !isTransient(error)
}

/** The request that proposes the command of a line alone. */
function requestOfLine({ query, node }: Shared, line: string, defaultKey: string): ApiRequest {
  const [key = '', traceparent = ''] = line.split('\t', 2)
  const headers = {
    'content-type': 'application/json',
    'idempotency-key': key || defaultKey,
    ...(traceparent !== '' && { traceparent }),
  }
  const body = line.slice(key.length + traceparent.length + 2)
  return { method: 'POST', path: '/v1/commands', query, headers, body, node }
}

/** Continues as a call whose own first attempt has failed with this error. */
function continueAlone(caller: Caller, request: ApiRequest, call: Call, error: SidecarError): Promise<unknown> {
  const { signal } = call
  let attempts = 0
  return caller.repeat(
    { timeoutMs: leftMs(call), ...(signal && { signal }) },
    (attemptMs) => (attempts++ === 0 ? Promise.reject(error) : caller.attempt(request, attemptMs, signal)),
    request.node,
  )
}

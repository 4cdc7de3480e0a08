// Why a request to the application got no answer, and whether its commands can be the cause.

import { hasCode, messageOf } from '../../base/errors.ts'
import type { HookFailure } from '../hooks.ts'
import { expectsTls, lacksClientCertificate, speaksTls, tlsMistakeOf } from './tls-mistakes.ts'

/** The request failed before it had a connection, so the application has not seen it. */
export class UnsentError extends Error {}

/** TLS or a rate limit has stopped the request before the application's route. */
export class TurnedAwayError extends Error {
  readonly failure: HookFailure

  constructor(failure: HookFailure) {
    super(failure.reason)
    this.failure = failure
  }
}

/**
 * Pause after a refused connection. The application is probably starting, and its first clients should not wait long.
 */
const refusedRetryMs = 1000

export const unreadBody =
  'The server closed the connection before it had read the body: look for an error in its log, and check its limit for the size of a body'

const timeoutCodes = ['ETIMEDOUT', 'UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT']

/** Explains an error of the HTTP client, as the end of a sentence. */
export function whyNoAnswer(error: unknown): string {
  if (isUnaskedContinue(error))
    return 'the server sent "100 Continue" without being asked, and this node cannot read an answer after that. Turn it off in the server'
  if (hasCode(error, 'EPIPE')) return `${messageOf(error)}. ${unreadBody}`
  if (hasCode(error, 'ENOTFOUND'))
    return `DNS does not know the host (${messageOf(error)}). Correct the name in the URL, or add it to DNS`
  if (hasCode(error, 'EAI_AGAIN') || hasCode(error, 'EAI_FAIL'))
    return `DNS has failed (${messageOf(error)}). Check the name in the URL, and the name servers of this machine`
  return tlsMistakeOf(error) ?? messageOf(error)
}

/**
 * Rethrows the error of a request. A port for TLS may drop a plain request just as a crashing application does, so this
 * first tries a handshake there.
 */
export async function rethrowAfterTlsCheck(error: unknown, origin: string): Promise<never> {
  const url = new URL(origin)
  const cause = error instanceof Error ? error.cause : null
  const isDropped = isClosedByServer(cause) || (cause instanceof Error && cause.name === 'HTTPParserError')
  if (url.protocol !== 'http:' || !isDropped || !(await speaksTls(url))) throw error
  throw new TurnedAwayError(tlsFailure(`${origin} has dropped a plain request, because ${expectsTls}`))
}

/** `reason` names a mistake with TLS. The usual backoff applies, so that delivery continues soon after the fix. */
export function tlsFailure(reason: string): HookFailure {
  return { type: 'failed', kind: 'misconfigured', reason, retryAfterMs: null, isRunning: true }
}

/** The cause of `error` is the error of the HTTP client. */
export function unanswered(error: unknown, prefix = ''): HookFailure {
  const cause = error instanceof Error ? error.cause : null
  const reason = `${prefix}${messageOf(error)}`
  if (error instanceof TurnedAwayError) return { ...error.failure, reason }
  if (lacksClientCertificate(cause) || (error instanceof UnsentError && tlsMistakeOf(cause) !== null))
    return { ...tlsFailure(reason), cause: 'refused' }
  const failure: HookFailure = { type: 'failed', kind: 'unavailable', reason, retryAfterMs: null }
  if (hasCode(cause, 'ECONNREFUSED')) return { ...failure, retryAfterMs: refusedRetryMs, cause: 'refused' }
  if (error instanceof UnsentError) return { ...failure, cause: 'refused' }
  if (isUnaskedContinue(cause)) return { ...failure, kind: 'misconfigured' }
  return timeoutCodes.some((code) => hasCode(cause, code)) ? { ...failure, cause: 'timeout' } : failure
}

/** Whether the server has closed the connection. It may do that to an idle one just as a request is sent. */
export function isClosedByServer(error: unknown): boolean {
  return ['UND_ERR_SOCKET', 'ECONNRESET', 'EPIPE'].some((code) => hasCode(error, code)) && !isUnaskedContinue(error)
}

/** undici closes the connection with this error. */
function isUnaskedContinue(error: unknown): boolean {
  return hasCode(error, 'UND_ERR_SOCKET') && messageOf(error) === 'bad response'
}

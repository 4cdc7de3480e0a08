// Why a request to the application got no answer, and whether its commands can be the cause.

import { hasCode, messageOf } from '../../base/errors.ts'
import type { HookFailure } from '../hooks.ts'

/** The request failed before it had a connection, so the application has not seen it. */
export class UnsentError extends Error {}

/**
 * Pause after a refused connection. The application is probably starting, and its first clients should not wait long.
 */
const refusedRetryMs = 1000

export const unreadBody =
  'The server closed the connection before it had read the body: look for an error in its log, and check its limit for the size of a body'

const timeoutCodes = ['ETIMEDOUT', 'UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT']
const unknownAuthorityCodes = [
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
]

/** Explains an error of the HTTP client, as the end of a sentence. */
export function whyNoAnswer(error: unknown): string {
  if (isUnaskedContinue(error))
    return 'the server sent "100 Continue" without being asked, and this node cannot read an answer after that. Turn it off in the server'
  if (hasCode(error, 'EPIPE')) return `${messageOf(error)}. ${unreadBody}`
  if (!unknownAuthorityCodes.some((code) => hasCode(error, code))) return messageOf(error)
  // Node.js appends its own advice.
  const [message] = messageOf(error).split(';')
  return `${message}. To trust a private authority, start this node with NODE_EXTRA_CA_CERTS set to the file of its certificate`
}

/** The cause of `error` is the error of the HTTP client. */
export function unanswered(error: unknown, prefix = ''): HookFailure {
  const cause = error instanceof Error ? error.cause : null
  const reason = `${prefix}${messageOf(error)}`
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

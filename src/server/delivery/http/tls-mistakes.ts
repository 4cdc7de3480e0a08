// Recognises mistakes with TLS between the node and the application's server, and says how to fix each one.

import { isIP } from 'node:net'
import { connect } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import type { HookAnswer } from '../hooks.ts'

export const expectsTls =
  'the server expects TLS on that port. Begin the URL with https://, or use its port for plain HTTP'

const wantsCertificate =
  'the server demands a TLS client certificate, and this node sends none. Let it accept the node without one, and check the signature of APP_SECRET instead'
const trust =
  'To trust a private authority, start this node with NODE_EXTRA_CA_CERTS set to the file of its certificate'

/** By the code of the error. The first match counts. */
const advice: readonly (readonly [RegExp, string])[] = [
  [
    /^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/,
    'The server does not speak TLS on that port. Begin the URL with http://, or use its port for TLS',
  ],
  // Before TLS 1.3, a server has no alert of its own for a missing certificate.
  [
    /^ERR_SSL_.*ALERT_(HANDSHAKE_FAILURE|BAD_CERTIFICATE)$/,
    'If the server demands a client certificate, let it accept this node without one. Otherwise check that it has a certificate for that host, and offers TLS 1.2 or 1.3',
  ],
  [
    /^UNABLE_TO_VERIFY_LEAF_SIGNATURE$/,
    `The server has sent no intermediate certificate. If its certificate has one, give it the whole chain, such as fullchain.pem. ${trust}`,
  ],
  [/^UNABLE_TO_GET_ISSUER_CERT|SELF_SIGNED_CERT/, trust],
  [/^CERT_(HAS_EXPIRED|NOT_YET_VALID)$/, "Renew the server's certificate, or correct the clock of this machine"],
  [
    /^ERR_TLS_CERT_ALTNAME_INVALID$/,
    'Put a name of the certificate into the URL, or give the server a certificate for that host',
  ],
  [/^(ERR_SSL|ERR_TLS|CERT)_|^INVALID_(CA|PURPOSE)$/, "Check the server's certificate and its settings for TLS"],
]

function codeOf(error: unknown): string {
  return error instanceof Error && 'code' in error ? String(error.code) : ''
}

/** With TLS 1.3, this error comes after the request was sent. The server has not read the request. */
export function lacksClientCertificate(error: unknown): boolean {
  return codeOf(error) === 'ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED'
}

/** Explains an error of the HTTP client, as the end of a sentence. Null unless TLS has failed. */
export function tlsMistakeOf(error: unknown): string | null {
  if (lacksClientCertificate(error)) return wantsCertificate
  const [, next] = advice.find(([code]) => code.test(codeOf(error))) ?? []
  if (next === undefined) return null
  // The message of OpenSSL is a record of its source code, and Node.js appends its own advice after a semicolon.
  const { reason } = error as { readonly reason?: unknown }
  const [what] = (typeof reason === 'string' ? reason : messageOf(error)).split(';')
  return `TLS has failed (${what?.trim()}). ${next}`
}

/** What nginx, Go, Apache and Tomcat answer in plain text on a port for TLS. */
const plainToTls =
  /plain HTTP request was sent to HTTPS port|HTTP request to an HTTPS server|plain HTTP to an SSL-enabled|host and port requires TLS/

/** Explains an answer with which a server reports a mistake with TLS. Null for any other answer. */
export function tlsMistakeIn({ status, body }: HookAnswer): string | null {
  if (status !== 400 || body === null) return null
  if (plainToTls.test(body)) return expectsTls
  return body.includes('No required SSL certificate was sent') ? wantsCertificate : null
}

/** A plain server may wait silently for the end of what it takes for a request line. */
const handshakeTimeoutMs = 2000

/** Whether the port answers a TLS handshake. Nothing else is sent, so its certificate does not matter. */
export function speaksTls({ hostname, port }: URL): Promise<boolean> {
  const host = hostname.replace(/^\[(.*)\]$/, '$1')
  const name = isIP(host) === 0 && { servername: host }
  const socket = connect({ host, port: Number(port || 80), rejectUnauthorized: false, ...name })
  return new Promise<boolean>((resolve) => {
    socket.setTimeout(handshakeTimeoutMs, () => resolve(false))
    socket.on('secureConnect', () => resolve(true))
    socket.on('error', (error) => resolve(/^ERR_SSL_.*ALERT/.test(codeOf(error))))
  }).finally(() => socket.destroy())
}

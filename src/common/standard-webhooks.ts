// Secrets and signatures of Standard Webhooks (https://www.standardwebhooks.com): HMAC-SHA256 over
// `<webhook-id>.<webhook-timestamp>.<content>`. js/listener/ cannot import this, because it uses only Web APIs.

import { createHmac, createSecretKey, type KeyObject, randomBytes } from 'node:crypto'

export interface SignedMessage {
  readonly id: string
  /** Unix time in seconds. */
  readonly timestamp: string | number
  readonly content: Uint8Array | string
}

export type SignatureHeaders = Readonly<Record<'webhook-id' | 'webhook-timestamp' | 'webhook-signature', string>>

const prefix = 'whsec_'

export function drawWebhookSecret(): string {
  return `${prefix}${randomBytes(24).toString('base64')}`
}

export function isWebhookSecret(text: string): boolean {
  return /^whsec_[A-Za-z0-9+/]+={0,2}$/.test(text)
}

export function webhookKey(secret: string): KeyObject {
  return createSecretKey(secret.slice(prefix.length), 'base64')
}

export function webhookDigest(key: KeyObject, { id, timestamp, content }: SignedMessage): Buffer {
  return createHmac('sha256', key).update(`${id}.${timestamp}.`).update(content).digest()
}

/** Each key gives one signature, so that a secret can be replaced without a gap. */
export function signatureHeaders(keys: readonly KeyObject[], message: SignedMessage): SignatureHeaders {
  const signatures = keys.map((key) => `v1,${webhookDigest(key, message).toString('base64')}`)
  return {
    'webhook-id': message.id,
    'webhook-timestamp': String(message.timestamp),
    'webhook-signature': signatures.join(' '),
  }
}

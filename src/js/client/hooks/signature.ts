// Checks that a request comes from the sidecar. The signed content is the body, or empty without one. A restored state
// is read as a stream, so there the content is the value of `raft-position`. The id names the hook, because proxies
// rewrite the path.

import { type KeyObject, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { isWebhookSecret, webhookDigest, webhookKey } from '../../../common/standard-webhooks.ts'
import { Refusal } from './reply.ts'

const toleranceSeconds = 5 * 60
/** While a secret is being replaced, there are two signatures. More than a few are never needed. */
const maxSignatures = 16

/** How an id ends, after the names of the cluster and the node. A batch has its first and last index there. */
const idEnds = {
  position: /-position(-\d+)+$/,
  digest: /-digest(-\d+)+$/,
  apply: /-(probe|\d+)-\d+$/,
  snapshot: /-snapshot(-\d+)+$/,
  restore: /-restore(-\d+)+$/,
  leadership: /-leadership(-\d+)+$/,
}

export type SignedHook = keyof typeof idEnds

export class SignatureCheck {
  readonly #keys: readonly KeyObject[]
  /** The ids of the requests that have read or replaced the state, with their timestamps. */
  readonly #usedIds = new Map<string, string>()

  /**
   * Accepts one or several secrets, each `whsec_` and base64. One string may hold several, separated by spaces,
   * line breaks or commas. Throws TypeError.
   */
  constructor(secrets: string | readonly string[] | undefined) {
    if (secrets === undefined)
      throw new TypeError(
        "Cannot serve the hooks without a secret: set APP_SECRET to the node's APP_SECRET, which begins with whsec_. " +
          'With `secret: null`, any program on this machine can read and replace the state.',
      )
    const each = (typeof secrets === 'string' ? [secrets] : secrets).flatMap((text) => text.split(/[\s,]+/))
    this.#keys = each.filter((text) => text !== '').map(keyOf)
    if (this.#keys.length === 0) throw new TypeError('`secret` is empty: give whsec_ and base64, or leave it out')
  }

  /** Throws Refusal when the request is not signed for this hook, or too old. */
  check(hook: SignedHook, headers: IncomingHttpHeaders, content: Uint8Array | string): void {
    const { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': signatures } = headers
    if (typeof id !== 'string' || typeof timestamp !== 'string' || typeof signatures !== 'string')
      throw new Refusal(401, 'The request is not signed: is APP_SECRET set for the sidecar?')
    if (!isRecent(timestamp))
      throw new Refusal(401, 'The request was not signed within the last five minutes: are the clocks right?')
    const given = signatures
      .split(' ', maxSignatures)
      .filter((signature) => signature.startsWith('v1,'))
      .map((signature) => Buffer.from(signature.slice('v1,'.length), 'base64'))
    const isSigned = this.#keys.some((key) => {
      const expected = webhookDigest(key, { id, timestamp, content })
      return given.some((each) => each.length === expected.length && timingSafeEqual(each, expected))
    })
    if (!isSigned) throw new Refusal(401, 'The signature does not match the secret')
    if (!idEnds[hook].test(id)) throw new Refusal(401, 'The signature is for another hook')
    // Otherwise the headers in a proxy's log could read or replace the state.
    if (hook === 'snapshot') this.#useOnce(id, timestamp)
    // A node of the previous release retries a restore under the same id.
    if (hook === 'restore') this.#useOnce(`${id}.${timestamp}`, timestamp)
  }

  #useOnce(id: string, timestamp: string): void {
    for (const [used, signedAt] of this.#usedIds) if (!isRecent(signedAt)) this.#usedIds.delete(used)
    if (this.#usedIds.has(id)) throw new Refusal(401, 'The signature has already been used')
    this.#usedIds.set(id, timestamp)
  }
}

function isRecent(timestamp: string): boolean {
  return /^[0-9]{1,12}$/.test(timestamp) && Math.abs(Date.now() / 1000 - Number(timestamp)) <= toleranceSeconds
}

function keyOf(secret: string): KeyObject {
  // The message must not show the secret.
  if (!isWebhookSecret(secret)) throw new TypeError('`secret` is not whsec_ and base64')
  return webhookKey(secret)
}

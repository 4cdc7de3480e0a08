// Signs requests to the application by Standard Webhooks: HMAC-SHA256 over
// `<webhook-id>.<webhook-timestamp>.<content>`. Each secret gives one signature, so that a secret can be changed
// without a gap. A message that is sent again keeps its id.

import { createHmac, createSecretKey, type KeyObject } from 'node:crypto'
import type { Clock } from '../../node/ports.ts'

export interface SignerOptions {
  /** At least one secret. Each is `whsec_` and base64. */
  readonly secrets: readonly string[]
  readonly cluster: string
  readonly node: string
  readonly clock: Pick<Clock, 'unixMs'>
}

export type SignatureHeaders = Readonly<Record<'webhook-id' | 'webhook-timestamp' | 'webhook-signature', string>>

const prefix = 'whsec_'

export class WebhookSigner {
  readonly #keys: readonly KeyObject[]
  readonly #sender: string
  readonly #clock: Pick<Clock, 'unixMs'>
  #lastMoment = 0

  constructor({ secrets, cluster, node, clock }: SignerOptions) {
    this.#keys = secrets.map((secret) => createSecretKey(secret.slice(prefix.length), 'base64'))
    this.#sender = `${cluster}-${node}`
    this.#clock = clock
  }

  /**
   * `name` must be unique among the messages of this node. `content` is the body, or the text that is signed instead.
   */
  sign(name: string, content: Uint8Array | string): SignatureHeaders {
    // The standard forbids dots in an id. No name of a cluster or node has a colon, so different ids stay different.
    const id = `${this.#sender}-${name}`.replaceAll('.', ':')
    const timestamp = String(Math.floor(this.#clock.unixMs() / 1000))
    const head = `${id}.${timestamp}.`
    const signatures = this.#keys.map(
      (key) => `v1,${createHmac('sha256', key).update(head).update(content).digest('base64')}`,
    )
    return { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': signatures.join(' ') }
  }

  /** Unix time in ms, but never the same value twice. It names a message that has no other unique name. */
  moment(): number {
    this.#lastMoment = Math.max(Math.floor(this.#clock.unixMs()), this.#lastMoment + 1)
    return this.#lastMoment
  }
}

// Signs requests to the application, and names them. A message that is sent again keeps its id.

import type { KeyObject } from 'node:crypto'
import { type SignatureHeaders, signatureHeaders, webhookKey } from '../../../common/standard-webhooks.ts'
import type { Clock } from '../../node/ports.ts'

export interface SignerOptions {
  /** At least one secret. Each is `whsec_` and base64. */
  readonly secrets: readonly string[]
  readonly cluster: string
  readonly node: string
  readonly clock: Pick<Clock, 'unixMs'>
}

export class WebhookSigner {
  readonly #keys: readonly KeyObject[]
  readonly #sender: string
  readonly #clock: Pick<Clock, 'unixMs'>
  #lastMoment = 0

  constructor({ secrets, cluster, node, clock }: SignerOptions) {
    this.#keys = secrets.map(webhookKey)
    this.#sender = `${cluster}-${node}`
    this.#clock = clock
  }

  /**
   * `name` must be unique among the messages of this node. `content` is the body, or the text that is signed instead.
   */
  sign(name: string, content: Uint8Array | string): SignatureHeaders {
    // The standard forbids dots in an id. No name of a cluster or node has a colon, so different ids stay different.
    const id = `${this.#sender}-${name}`.replaceAll('.', ':')
    return signatureHeaders(this.#keys, { id, timestamp: Math.floor(this.#clock.unixMs() / 1000), content })
  }

  /** Unix time in ms, but never the same value twice. It names a message that has no other unique name. */
  moment(): number {
    this.#lastMoment = Math.max(Math.floor(this.#clock.unixMs()), this.#lastMoment + 1)
    return this.#lastMoment
  }
}

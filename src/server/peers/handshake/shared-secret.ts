// TLS keys that two nodes derive from the cluster's shared secret (RFC 4279). The secret proves membership, not
// identity: a member could use the id of another one.
//
// While a secret is being replaced, some nodes have two. So the accepting node names its keys, and the caller uses the
// first one that it also has. A name is a keyed hash of the accepting node's random number. It reveals neither the
// secret nor which nodes share it.

import { createHmac, hkdfSync, randomBytes } from 'node:crypto'

interface SharedKey {
  readonly key: Buffer
  readonly naming: Buffer
}

export class SharedSecrets {
  readonly #keys: readonly SharedKey[]
  readonly #nonce = randomBytes(8).toString('hex')
  /** Key for callers that name an unknown key. Their handshake then fails in the same way as with a wrong key. */
  readonly #noKey = randomBytes(32)

  /** The first secret is preferred. Clusters with the same secret have different keys. */
  constructor(secrets: readonly string[], cluster: string) {
    const derive = (secret: string, purpose: string) =>
      Buffer.from(hkdfSync('sha256', secret, '', `raft-sidecar peers, ${purpose} of cluster ${cluster}`, 32))
    this.#keys = secrets.map((secret) => ({ key: derive(secret, 'key'), naming: derive(secret, 'naming') }))
  }

  /** Sent to each caller before it chooses a key. */
  get hint(): string {
    return [this.#nonce, ...this.#keys.map((key) => nameOf(key, this.#nonce))].join(' ')
  }

  /** The key that the caller has chosen. */
  keyNamed(name: string): Buffer {
    return this.#keys.find((key) => nameOf(key, this.#nonce) === name)?.key ?? this.#noKey
  }

  /** The key for a node that sent this hint, or null when the two share no secret. */
  keyFor(hint: string | null): { readonly psk: Buffer; readonly identity: string } | null {
    const [nonce = '', ...names] = hint?.split(' ') ?? []
    for (const key of this.#keys) {
      const name = nameOf(key, nonce)
      if (names.includes(name)) return { psk: key.key, identity: name }
    }
    return null
  }
}

function nameOf({ naming }: SharedKey, nonce: string): string {
  return createHmac('sha256', naming).update(nonce).digest('hex').slice(0, 16)
}

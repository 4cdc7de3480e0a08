// The secret that the members of a cluster share. `raft-sidecar secret` makes one.

import { randomBytes } from 'node:crypto'

const secret = 'peer_[A-Za-z0-9_-]{43}'

/** One secret, or two while the first one replaces the second. A file that is only partly written does not match. */
export const peerSecretPattern = `^\\s*${secret}(?:\\s+${secret})?\\s*$`

export function newPeerSecret(): string {
  return `peer_${randomBytes(32).toString('base64url')}`
}

/** Null when the text is not one or two secrets. */
export function parsePeerSecrets(text: string): readonly string[] | null {
  return new RegExp(peerSecretPattern).test(text) ? text.trim().split(/\s+/) : null
}

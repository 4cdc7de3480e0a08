// Distinguishes commands with the same idempotency key. The store keeps one digest for each key, in memory and in
// snapshots.

import { sha256 } from '../../common/checksums.ts'
import type { EntryKind } from '../raft/entry.ts'

/** 132 bits of SHA-256: enough to rule out collisions, and short. */
export function commandDigest(kind: EntryKind, payload: Uint8Array): string {
  return `${kind[0]}${sha256(payload).slice(0, 22)}`
}

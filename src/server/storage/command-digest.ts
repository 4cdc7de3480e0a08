// Distinguishes commands with the same idempotency key. The store keeps one digest for each key, in memory and in
// snapshots.

import { hash } from 'node:crypto'
import type { EntryKind } from '../raft/entry.ts'

/** 132 bits of SHA-256: enough to rule out collisions, and short. */
export function commandDigest(kind: EntryKind, payload: Uint8Array): string {
  return `${kind[0]}${hash('sha256', payload, 'base64').slice(0, 22)}`
}

// Decides whether a repeat means the same as the first command with its idempotency key. The payloads of two attempts
// of one request can differ in these ways, and none of them may make the store refuse the second attempt:
//
// - The signature names the node and the caller, and has a random id.
// - With a numbered key, a transaction has the form of the cluster version that its node knew.
// - The report of a backup names the node that took it.
// - That report and the settings of a queue keep the order of the fields in the request.
// - `recover` of release 0.8 has rewritten the indexes in the first command. See `Renumbered` in command.ts.
//
// Every node computes a checksum for each numbered key, but repeats are rare. So the checksum covers the first command
// as it is, and a repeat is tried in each form that the first command may have had.

import { since } from '../../common/cluster-version.ts'
import { depthProblem } from '../json/json.ts'
import type { Entry } from '../raft/entry.ts'
import { unsigned } from './audit/signature.ts'
import { parseStoreCommand, type StoreCommand } from './command.ts'
import { encodeLines, hasLines } from './transaction-lines.ts'

type Command = Pick<Entry, 'kind' | 'payload'>

/**
 * Returns the digest that the store keeps to recognise repeats of a command with a numbered idempotency key. `command`
 * is the parsed payload.
 */
export function numberedDigestOf({ kind, payload }: Command, command: StoreCommand | null): string {
  if (command === null) return checksumOf(kind, payload)
  if (command.op !== 'transactions') return keptDigestOf(command) ?? checksumOf(kind, meaningOf(payload, command))
  if (hasLines(payload)) return checksumOf(kind, payload)
  // A command that `recover` of release 0.8 rewrote has only a digest of its JSON form. A repeat in the newer encoding
  // cannot match that digest. Keep just the entry's kind, so that any repeat of that kind matches.
  if (command.digest !== undefined) return kind
  // No node proposes deeply nested JSON, but encoding it would overflow the stack, and `apply` must never throw.
  return checksumOf(kind, depthProblem(payload) === null ? encodeLines(command.list, since.unescapedLines) : payload)
}

/** Whether the repeat means the same as the command that has this checksum. */
export function hasChecksum({ kind, payload }: Command, checksum: string): boolean {
  if (checksumOf(kind, payload) === checksum) return true
  const command = kind === 'store' ? parseStoreCommand(payload) : null
  if (command === null) return false
  if (command.op !== 'transactions') return checksumOf(kind, meaningOf(payload, command)) === checksum
  const versions = [since.unescapedLines, since.shortTransactions]
  return versions.some((version) => checksumOf(kind, encodeLines(command.list, version)) === checksum)
}

/**
 * Returns the payload without what may differ between retries of one request: the signature, the reporting node and the
 * order of fields. The encoding of a transaction may still differ.
 */
export function meaningOf(payload: Uint8Array, command: StoreCommand | null): Uint8Array {
  if (command?.op !== 'backup' && command?.op !== 'backup-copied' && command?.op !== 'configure')
    return unsigned(payload)
  return Buffer.from(JSON.stringify({ ...command, member: undefined }, sortFieldsReplacer))
}

function sortFieldsReplacer(_: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}

/** Returns the command's original digest, if `recover` of release 0.8 rewrote its log indexes. Otherwise null. */
export function keptDigestOf(command: StoreCommand | null): string | null {
  return command !== null && 'digest' in command && typeof command.digest === 'string' ? command.digest : null
}

/** First character of a checksum, `~`. No other kind of digest begins with it. */
const mark = 0x7e
const digits = Buffer.from('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_')

export function isChecksum(digest: string): boolean {
  return digest.charCodeAt(0) === mark
}

/**
 * Two multiplicative hashes of 30 bits each. SHA-256 would cost too much for each small command. Only accidents matter
 * here, because a client that forges a collision loses only its own write. Snapshots hold the result, so it must never
 * change.
 */
export function checksumOf(kind: Entry['kind'], bytes: Uint8Array): string {
  const { length } = bytes
  // Hash the last 0 to 3 bytes first, so that the loop over whole 32-bit words needs no extra check.
  let rest = kind.charCodeAt(0)
  for (let at = length & ~3; at < length; at++) rest = (rest << 8) | (bytes[at] as number)
  let a = Math.imul(rest, 0x9e3779b1)
  let b = Math.imul(length, 0x9e3779b1)
  for (let at = 0; at + 4 <= length; at += 4) {
    const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8)
    const word = low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)
    a = Math.imul(a ^ word, 0xcc9e2d51)
    a ^= a >>> 15
    b = Math.imul(((b << 13) | (b >>> 19)) + word, 0x85ebca6b)
    b ^= b >>> 16
  }
  a = Math.imul(a, 0xc2b2ae35)
  b = Math.imul(b ^ rest, 0x27d4eb2f)
  return String.fromCharCode(
    mark,
    digitOf(a, 26),
    digitOf(a, 20),
    digitOf(a, 14),
    digitOf(a, 8),
    digitOf(a, 2),
    digitOf(b, 26),
    digitOf(b, 20),
    digitOf(b, 14),
    digitOf(b, 8),
    digitOf(b, 2),
  )
}

function digitOf(hash: number, shift: number): number {
  return digits[(hash >>> shift) & 63] as number
}

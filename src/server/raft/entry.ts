// The entries of the log. An entry is encoded once, on the leader. `record` holds the bytes that go over the wire and
// into every segment.

export type NodeId = string

/**
 * A position in the log. Term and index travel as a pair, so that they cannot be swapped. Index 0 and term 0 mean
 * "before the first entry".
 */
export interface EntryId {
  readonly term: number
  readonly index: number
}

/** A command of the application, as JSON text or as opaque bytes. */
export type CommandKind = 'json' | 'bytes'

/** The kind names the reader of an entry: `store` entries change the built-in store and never reach the application. */
export type EntryKind = 'noop' | 'configuration' | 'store' | CommandKind

/** The two timestamps of a log entry. Neither decreases from one entry to the next. */
export interface EntryTimes {
  /** Wall clock of the quorum, in Unix ms. */
  readonly timestampMs: number
  /**
   * Cluster time: how long leaders have led so far, by their monotonic clocks. The cluster uses it for the durations
   * that it guarantees.
   */
  readonly clusterTimeMs: number
}

/** What the proposer of an entry decides. The leader adds the position and the times. */
export interface Proposal {
  readonly kind: EntryKind
  /**
   * Id of the process that proposed the entry: 48 bits, chosen when the process starts (origin.ts). 0 for Raft's own
   * entries.
   */
  readonly origin: number
  /**
   * Number of this proposal within its process (48 bits). With `origin`, it identifies the request that waits for this
   * entry. In a leader's no-op, it holds the id of the term instead (history.ts).
   */
  readonly sequence: number
  /** Idempotency key: 1 to 255 visible ASCII characters. Null when the proposer gave none. */
  readonly key: string | null
  /** W3C trace context of the proposer. Null when it gave none. */
  readonly traceparent: string | null
  readonly payload: Uint8Array
}

export type EntryFields = EntryId & EntryTimes & Proposal

export interface Entry extends EntryFields {
  /** Header and payload, as on disk and on the wire. `payload` is a view of it. */
  readonly record: Uint8Array
}

/** Encodes an entry. The caller provides the function, because checksums are not part of the algorithm. */
export type EncodeEntry = (fields: EntryFields) => Entry

export function isCommand(entry: Entry): entry is Entry & { readonly kind: CommandKind } {
  return entry.kind === 'json' || entry.kind === 'bytes'
}

/** §5.4.1: the log with the later last term is more up-to-date. With equal terms, the longer log is. */
export function isUpToDate(candidate: EntryId, mine: EntryId): boolean {
  if (candidate.term !== mine.term) return candidate.term > mine.term
  return candidate.index >= mine.index
}

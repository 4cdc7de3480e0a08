// Short ways to write entries, logs and messages in the tests of the core.

import {
  type Configuration,
  encodeConfiguration,
  type IndexedConfiguration,
  type Member,
} from '../../../../src/server/raft/configuration.ts'
import type { Entry, EntryFields, EntryId, NodeId, Proposal } from '../../../../src/server/raft/entry.ts'
import type {
  AppendEntries,
  AppendEntriesResponse,
  InstallSnapshot,
  RequestPreVote,
  RequestVote,
} from '../../../../src/server/raft/messages.ts'
import type { SnapshotMetadata } from '../../../../src/server/raft/snapshot.ts'
import { entryFields, type GivenFields } from '../../entries.ts'

const headerBytes = 8

/** Puts an empty header before the payload, because the core uses only the length of a record. */
export function encodeEntry(fields: EntryFields): Entry {
  const record = new Uint8Array(headerBytes + fields.payload.length)
  record.set(fields.payload, headerBytes)
  return { ...fields, record, payload: record.subarray(headerBytes) }
}

/** The times of the entry are its index, as in `snapshotOf`. */
function coreEntry(given: EntryId & GivenFields): Entry {
  return encodeEntry(
    entryFields({ kind: 'bytes', timestampMs: given.index, clusterTimeMs: given.index, origin: 1, ...given }),
  )
}

export function configurationEntry(id: EntryId, configuration: Configuration): Entry {
  return coreEntry({ ...id, kind: 'configuration', payload: encodeConfiguration(configuration) })
}

/** Entries from index 1 (or `from`) on, one for each term given. */
export function logOf(terms: readonly number[], from = 1): Entry[] {
  return terms.map((term, i) => coreEntry({ term, index: from + i }))
}

export function proposal(sequence: number, payloadBytes = 0): Proposal {
  return { kind: 'bytes', origin: 1, sequence, key: null, traceparent: null, payload: new Uint8Array(payloadBytes) }
}

export function founding(voters: readonly NodeId[], learners: readonly NodeId[] = []): IndexedConfiguration {
  const member = (role: Member['role']) => (id: NodeId) => ({ id, peerAddress: `${id}:1`, role })
  return { index: 0, configuration: { members: [...voters.map(member('voter')), ...learners.map(member('learner'))] } }
}

type Given<M, Required extends keyof M> = Partial<M> & Pick<M, Required>

export function appendEntries(fields: Given<AppendEntries, 'term'>): AppendEntries {
  return {
    type: 'AppendEntries',
    from: 'n2',
    to: 'n1',
    prev: { term: 0, index: 0 },
    entries: [],
    leaderCommit: 0,
    round: 0,
    ...fields,
  }
}

export function accepted(term: number, matchIndex: number, from: NodeId, round = 0): AppendEntriesResponse {
  return {
    type: 'AppendEntriesResponse',
    from,
    to: 'n1',
    term,
    round,
    leaseMs: 0,
    isStorageFull: false,
    success: true,
    matchIndex,
  }
}

/** The same answer as `accepted`, from a follower whose disk is full. */
export function acceptedByFull(term: number, matchIndex: number, from: NodeId): AppendEntriesResponse {
  return { ...accepted(term, matchIndex, from), isStorageFull: true }
}

export function rejected(
  term: number,
  rejectedIndex: number,
  hint: { readonly term: number; readonly index: number },
  from: NodeId,
): AppendEntriesResponse {
  return {
    type: 'AppendEntriesResponse',
    from,
    to: 'n1',
    term,
    round: 0,
    leaseMs: 0,
    isStorageFull: false,
    success: false,
    rejectedIndex,
    hint,
  }
}

/** A snapshot through this entry, with the founding configuration of three voters. */
export function snapshotOf(term: number, index: number, fields: Partial<SnapshotMetadata> = {}): SnapshotMetadata {
  const configuration = founding(['n1', 'n2', 'n3'])
  return { lastIncluded: { term, index }, timestampMs: index, clusterTimeMs: index, configuration, ...fields }
}

export function installSnapshot(term: number, snapshot: SnapshotMetadata, from: NodeId = 'n2'): InstallSnapshot {
  return { type: 'InstallSnapshot', from, to: 'n1', term, snapshot }
}

export function requestVote(fields: Given<RequestVote, 'term'>): RequestVote {
  return {
    type: 'RequestVote',
    from: 'n2',
    to: 'n1',
    lastEntry: { term: 0, index: 0 },
    leadershipTransfer: false,
    ...fields,
  }
}

export function requestPreVote(fields: Given<RequestPreVote, 'term'>): RequestPreVote {
  return { type: 'RequestPreVote', from: 'n2', to: 'n1', lastEntry: { term: 0, index: 0 }, ...fields }
}

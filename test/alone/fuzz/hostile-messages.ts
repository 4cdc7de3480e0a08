// Generates broken and hostile messages of a member. Each message is close to what the attacked node expects, but some
// of its fields are wrong.

import { clusterVersions } from '../../../src/common/cluster-version.ts'
import type { ForwardedProposal, PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { SnapshotFile } from '../../../src/server/node/ports.ts'
import { spokenVersions } from '../../../src/server/peers/handshake/protocol-version.ts'
import { type Configuration, encodeConfiguration } from '../../../src/server/raft/configuration.ts'
import type { Entry, EntryId, EntryKind } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import { encodeEntry } from '../../../src/server/storage/log/record.ts'
import { SnapshotEncoder } from '../../../src/server/storage/snapshots/snapshot-file.ts'
import type { StoreView } from '../../../src/server/store/store.ts'
import { encodeLines } from '../../../src/server/store/transaction-lines.ts'
import type { Random } from '../../tools/random.ts'
import { report } from '../../tools/statuses.ts'
import { randomCommand, withOddValue } from '../../tools/store/random-commands.ts'
import { founding } from './attacked-node.ts'

/** What the attacker has learnt from the node. */
export interface View {
  readonly term: number
  readonly lastIndex: number
  readonly lastTerm: number
  readonly commitIndex: number
  readonly firstIndex: number
  /** The last rounds and reads that the node has asked about. */
  readonly round: number
  readonly readId: number
  readonly origin: number
}

const max48 = 2 ** 48 - 1
const types = [
  'AppendEntries',
  'AppendEntries',
  'AppendEntries',
  'AppendEntriesResponse',
  'AppendEntriesResponse',
  'RequestPreVote',
  'RequestPreVoteResponse',
  'RequestPreVoteResponse',
  'RequestVote',
  'RequestVoteResponse',
  'RequestVoteResponse',
  'TimeoutNow',
  'ReadIndexRequest',
  'ReadIndexResponse',
  'ForwardedProposals',
  'ForwardedProposals',
  'ForwardRefused',
  'ForwardRepeated',
  'ResultsRequest',
  'ResultsResponse',
  'SnapshotOffer',
  'SnapshotChunk',
  'SnapshotChunk',
  'SnapshotAck',
  'FetchEntries',
  'CommittedEntries',
  'CommittedEntries',
  'MemberReport',
  'HashesRequest',
  'HashesResponse',
  'QuoteRequest',
] as const satisfies readonly PeerMessage['type'][]

const payloads = [
  '{"op":"set","key":"a"}\n1',
  '{"op":"set","key":"b","ifModifiedIndex":3}\n{"deep":[1,2,{"x":null}]}',
  '{"op":"set","key":"b"}\nnot JSON',
  '{"op":"delete","key":"a"}',
  '{"op":"delete-prefix","prefix":"a"}',
  '{"op":"hold","index":1}',
  '{"op":"skip","index":1,"heldAt":2,"reason":"r"}',
  '{"op":"skip","index":1e300}',
  '{"op":"limit","maxKeys":1}',
  '{"op":"application-version","version":2}',
  '{"op":"copy-instance","member":"n1","from":"n2","snapshotIndex":1}',
  '{"op":"compare-instances"}',
  '{"op":"repair","member":"n1","from":"n2"}',
  '{"op":"repair","member":"n2","from":"n1"}',
  '{"op":"instances","revision":1,"instances":[]}',
  '{"members":5}',
  '[]',
  'null',
  '"\\ud800"',
  '}{',
  '',
  '['.repeat(3000) + ']'.repeat(3000),
]

export class HostileMessages {
  readonly #random: Random
  readonly #store: () => StoreView
  /** The snapshot that was offered last. */
  #snapshot: { readonly file: SnapshotFile; readonly bytes: Buffer } | null = null
  #offset = 0

  constructor(random: Random, store: () => StoreView) {
    this.#random = random
    this.#store = store
  }

  /** The node has acknowledged the snapshot up to this offset. */
  acknowledged(offset: number): void {
    this.#offset = offset
  }

  next(view: View): PeerMessage {
    const random = this.#random
    const type = random.pick(types)
    const envelope = { from: random.pick(['n2', 'n2', 'n2', 'n3']), to: 'n1', term: this.#term(view) } as const
    switch (type) {
      case 'AppendEntries': {
        const prev = this.#entryId(view)
        const entries = this.#entries(prev, envelope.term)
        const isNotice = entries.length === 0 && random.chance(0.5)
        const early = random.chance(0.5) ? { toldIndex: this.#index(view), isNotice } : {}
        const leaderCommit = this.#index(view)
        return { type, ...envelope, prev, entries, leaderCommit, round: random.integer(100), ...early }
      }
      case 'AppendEntriesResponse': {
        const common = { type, ...envelope, round: this.#near(view.round), leaseMs: random.integer(5000) }
        const isStorageFull = random.chance(0.1)
        if (random.chance(0.7)) return { ...common, isStorageFull, success: true, matchIndex: this.#index(view) }
        return { ...common, isStorageFull, success: false, rejectedIndex: this.#index(view), hint: this.#entryId(view) }
      }
      case 'RequestPreVote':
        return { type, ...envelope, lastEntry: this.#entryId(view) }
      case 'RequestVote':
        return { type, ...envelope, lastEntry: this.#entryId(view), leadershipTransfer: random.chance(0.3) }
      case 'RequestPreVoteResponse':
        return { type, ...envelope, term: view.term + 1, voteGranted: random.chance(0.9) }
      case 'RequestVoteResponse':
        return { type, ...envelope, voteGranted: random.chance(0.9) }
      case 'TimeoutNow':
        return { type, ...envelope }
      case 'ReadIndexRequest':
        return { type, ...envelope, readId: random.integer(1000) }
      case 'ReadIndexResponse': {
        const index = random.chance(0.2) ? null : this.#index(view)
        return { type, ...envelope, readId: this.#near(view.readId), index }
      }
      case 'ForwardedProposals':
        return { type, ...envelope, origin: this.#origin(view), proposals: this.#proposals() }
      case 'ForwardRefused': {
        const reason = random.pick(['not-leader', 'transferring', 'tail-full', 'storage-full'] as const)
        return { type, ...envelope, origin: this.#origin(view), sequences: this.#indexes(view), reason }
      }
      case 'ForwardRepeated': {
        const repeats = this.#indexes(view).map((sequence) => {
          const { term, index } = this.#entryId(view)
          return { sequence, first: term === 0 || index === 0 ? null : { term, index } }
        })
        return { type, ...envelope, origin: this.#origin(view), repeats }
      }
      case 'ResultsRequest':
        return { type, ...envelope, indexes: this.#indexes(view) }
      case 'ResultsResponse':
        return {
          type,
          ...envelope,
          results: this.#indexes(view).map((index) => ({
            index,
            resultJson: random.pick(['1', 'null', '{"ok":true}']),
          })),
        }
      case 'HashesRequest':
        return { type, ...envelope, after: this.#index(view), through: this.#index(view) }
      case 'HashesResponse':
        return { type, ...envelope, after: 0, through: this.#index(view), bytes: Buffer.alloc(random.integer(3000), 1) }
      case 'QuoteRequest':
        return { type, ...envelope, index: this.#index(view) }
      case 'SnapshotOffer':
        return { type, ...envelope, file: this.#offer(view) }
      case 'SnapshotChunk': {
        const { file, bytes } = this.#snapshot ?? this.#makeSnapshot(view)
        const offset = random.chance(0.9) ? this.#offset : random.integer(file.sizeBytes)
        const length = random.chance(0.7) ? bytes.length : random.integer(200)
        const chunk = bytes.subarray(offset, offset + length)
        return { type, ...envelope, lastIncluded: file.lastIncluded, offset, bytes: chunk }
      }
      case 'SnapshotAck':
        return { type, ...envelope, lastIncluded: this.#entryId(view), offset: random.pick([0, 100, 300, max48]) }
      case 'FetchEntries': {
        const position = { commitIndex: this.#index(view), lastEntry: this.#entryId(view) }
        return { type, ...envelope, fetchId: 1, ...position, leader: this.#name(), isEager: random.chance(0.5) }
      }
      case 'CommittedEntries': {
        const prev = this.#entryId(view)
        const content = { prev, entries: this.#entries(prev, envelope.term), sendsSnapshot: random.chance(0.2) }
        return { type, ...envelope, fetchId: 1, ...content, leader: this.#name(), leaderCommit: this.#index(view) }
      }
      case 'MemberReport': {
        const said = { leader: this.#name(), ...(random.chance(0.5) && { source: this.#name() }) }
        const own = report({ ...said, ...(random.chance(0.2) && { isLeaving: true }) })
        const progress = [{ id: envelope.from, matchIndex: this.#index(view), lag: 0, lagMs: 0, snapshotPercent: null }]
        return { type, ...envelope, unixMs: 1_000_000, report: own, progress }
      }
      default:
        return type satisfies never
    }
  }

  #name(): string | null {
    return this.#random.pick(['n1', 'n2', 'n2', 'n3', 'n4', null])
  }

  /** The founding members. In a managed cluster, one of them may stand by. */
  #configuration(): Configuration {
    if (this.#random.chance(0.4)) return founding
    const standby = this.#name()
    const members = founding.members.map((member) =>
      member.id === standby ? { ...member, role: 'standby' as const } : member,
    )
    return { members, maxVoters: 5 }
  }

  #term({ term }: View): number {
    const random = this.#random
    if (random.chance(0.85)) return term
    return random.pick([term + 1, term + 1, Math.max(term - 1, 0), 0, term + 900, term + 2 ** 33, max48])
  }

  #index({ lastIndex, commitIndex, firstIndex }: View): number {
    const random = this.#random
    if (random.chance(0.6)) return lastIndex
    return random.pick([
      commitIndex,
      lastIndex + 1,
      firstIndex,
      firstIndex - 1,
      random.integer(lastIndex + 2),
      1,
      0,
      max48,
    ])
  }

  #entryId(view: View): EntryId {
    const index = this.#index(view)
    const term = index === view.lastIndex && this.#random.chance(0.8) ? view.lastTerm : this.#term(view)
    return { term, index }
  }

  #near(number: number): number {
    return this.#random.pick([number, number, number, number + 1, Math.max(number - 1, 0), 0, max48])
  }

  #origin({ origin }: View): number {
    return this.#random.pick([4711, 4711, origin])
  }

  #indexes(view: View): readonly number[] {
    return Array.from({ length: this.#random.integer(4) }, () => Math.max(this.#index(view), 1))
  }

  #payload(): Uint8Array {
    const random = this.#random
    if (random.chance(0.4)) return Buffer.from(random.pick(payloads))
    if (this.#store().version === 0) return Buffer.from(`{"op":"version","version":${spokenVersions.newest}}`)
    const command = randomCommand(random, this.#store())
    const isShort = command.op === 'transactions' && random.chance(0.5)
    const text = isShort ? encodeLines(command.list, random.pick(clusterVersions)).toString() : JSON.stringify(command)
    return Buffer.from(random.chance(0.3) ? withOddValue(random, text) : text)
  }

  #proposals(): readonly ForwardedProposal[] {
    const random = this.#random
    return Array.from({ length: random.integer(4) }, (_, i): ForwardedProposal => {
      const kind = random.pick(['json', 'json', 'bytes', 'store', 'store'] as const)
      const n = random.integer(20)
      const keys = [`key-${n}`, `~0123456789abcdef.${n}.${random.integer(20)}`, `schedule/q/${n}000000/${n}`]
      const key = random.chance(0.5) ? random.pick(keys) : null
      return { sequence: random.integer(1000) + i, kind, key, traceparent: null, payload: this.#payload() }
    })
  }

  #entries(prev: EntryId, leaderTerm: number): readonly Entry[] {
    const random = this.#random
    const entries: Entry[] = []
    let { term, index } = prev
    for (let count = random.pick([0, 0, 1, 1, 2, 5, 20]); count > 0 && index < max48; count--) {
      if (random.chance(0.3)) term = leaderTerm
      index++
      const kind = random.pick<EntryKind>(['noop', 'json', 'bytes', 'store', 'store', 'store', 'configuration'])
      const isValid = kind === 'configuration' && random.chance(0.8)
      const key = kind !== 'noop' && random.chance(0.5) ? `key-${random.integer(20)}` : null
      entries.push(
        encodeEntry({
          term: Math.min(term, max48),
          index,
          kind,
          timestampMs: random.pick([1_000_000, 1_700_000_000_000, 0, max48]),
          clusterTimeMs: random.pick([1000, 0, max48]),
          origin: 4711,
          sequence: random.integer(1000),
          key,
          traceparent: null,
          payload: isValid ? encodeConfiguration(this.#configuration()) : this.#payload(),
        }),
      )
    }
    return entries
  }

  #offer(view: View): SnapshotFile {
    const { file } = this.#makeSnapshot(view)
    if (this.#random.chance(0.9)) return file
    return { ...file, sizeBytes: this.#random.pick([0, 1, max48]), checksum: 7 }
  }

  #makeSnapshot(view: View): { readonly file: SnapshotFile; readonly bytes: Buffer } {
    const random = this.#random
    const lastIncluded = { term: Math.max(view.lastTerm, 1), index: view.lastIndex + random.integer(50) }
    const metadata: SnapshotMetadata = {
      lastIncluded: random.chance(0.9) ? lastIncluded : this.#entryId(view),
      timestampMs: random.pick([1_700_000_000_000, 0, max48]),
      clusterTimeMs: random.pick([1000, 0, max48]),
      configuration: { index: 0, configuration: random.chance(0.9) ? founding : { members: [] } },
    }
    const encoder = new SnapshotEncoder('fuzz', metadata)
    const parts: Uint8Array[] = [Buffer.from(encoder.begin())]
    const add = (chunks: Iterable<Uint8Array>) => {
      for (const chunk of chunks) parts.push(Buffer.from(chunk))
    }
    const store = `raft-sidecar-store 1 {"clusterTimeMs":0,"maxKeys":1000,"version":${random.pick([0, ...clusterVersions])}}\nend 1\n`
    add(encoder.addStore(Buffer.from(random.chance(0.8) ? store : random.pick(payloads))))
    if (random.chance(0.5)) add(encoder.addApplication(Buffer.from(random.pick(payloads))))
    add(encoder.end())
    this.#snapshot = { file: encoder.file, bytes: Buffer.concat(parts) }
    this.#offset = 0
    return this.#snapshot
  }
}

// The contents of the data directories under fixtures/, which every later version must be able to read.

import type { KeptResult, Run, Standing } from '../../../src/server/node/ports.ts'
import type { Configuration } from '../../../src/server/raft/configuration.ts'
import type { EntryFields } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { HardState } from '../../../src/server/raft/work.ts'

const founding: Configuration = {
  members: [
    { id: 'n1', peerAddress: 'a.example:7001', role: 'voter' },
    { id: 'n2', peerAddress: 'b.example:7001', role: 'voter' },
    { id: 'n3', peerAddress: '[::1]:7003', role: 'learner' },
  ],
}
const later: Configuration = { members: founding.members.slice(0, 2) }

export const identity = {
  cluster: 'orders',
  nodeId: 'n1',
  incarnation: '00112233aabbccdd',
  foundingConfiguration: founding,
}

export const firstRun: Run = { number: 1, id: '8899aabbccddeeff', former: [] }

export const deliveredThrough = 27

export const knownPeers: ReadonlyMap<string, Standing> = new Map([
  [
    'n2',
    {
      incarnation: 'ffeeddccbbaa9988',
      run: { number: 12, id: '7766554433221100', former: [] },
      currentTerm: 9,
      lastIndex: 38,
    },
  ],
  [
    'n3',
    {
      incarnation: '0123456789abcdef',
      run: { number: 1, id: 'fedcba9876543210', former: [] },
      currentTerm: 7,
      lastIndex: 0,
    },
  ],
])

const hardState = { currentTerm: 9, votedFor: 'n2' }
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

/** Entries of every kind, with and without keys and trace contexts, in three terms. */
export function entryFields(index: number): EntryFields {
  const own = {
    index,
    term: index <= 10 ? 1 : index <= 24 ? 2 : 7,
    timestampMs: 1_700_000_000_000 + 1_000 * index,
    clusterTimeMs: 900 * index,
    origin: 0,
    sequence: 0,
    key: null,
    traceparent: null,
  }
  if (index === 1 || index === 11 || index === 25) return { ...own, kind: 'noop', payload: new Uint8Array() }
  if (index === 31) return { ...own, kind: 'configuration', payload: Buffer.from(JSON.stringify(later)) }
  const proposed = {
    ...own,
    origin: 0xabcd_ef01_2345,
    sequence: index * 3,
    key: index % 5 < 2 ? null : index === 38 ? '~'.repeat(255) : `order-${index}`,
    traceparent: index % 4 < 2 ? null : traceparent,
  }
  if (index % 3 === 0) return { ...proposed, kind: 'bytes', payload: Buffer.alloc(100 + index, index) }
  const payload = Buffer.from(`{ "order": ${index}, "text": "${'ä€🙂'.repeat(index)}" }`)
  return { ...proposed, kind: index % 3 === 1 ? 'json' : 'store', payload }
}

export interface Fixture {
  /** Name of its directory. */
  readonly name: string
  readonly hardState: HardState
  readonly snapshot: SnapshotMetadata
  readonly store: Buffer
  readonly application: Buffer
  /** The log holds at least the entries from this index on. */
  readonly firstIndex: number
  /** The log holds no entries before this index. */
  readonly baseIndex: number
  readonly lastIndex: number
  /** Indexes of the configurations that are recovered. */
  readonly configurationIndexes: readonly number[]
}

/**
 * The node took two snapshots, the newer through entry 28, and compacted its log through 22. Both parts of the newer
 * one exceed a chunk.
 */
export const compacted: Fixture = {
  name: 'compacted',
  hardState,
  snapshot: {
    lastIncluded: { index: 28, term: 7 },
    timestampMs: 1_700_000_028_000,
    clusterTimeMs: 25_200,
    configuration: { index: 0, configuration: founding },
  },
  store: Buffer.alloc(270_000, 'the store, again and again. '),
  application: Buffer.alloc(300_000, 'the state of an application, again and again. '),
  firstIndex: 23,
  baseIndex: 1,
  lastIndex: 40,
  configurationIndexes: [0, 31],
}

/** A snapshot of the leader through entry 32 replaced the log. The cluster has no application. */
export const installed: Fixture = {
  name: 'installed',
  hardState,
  snapshot: {
    lastIncluded: { index: 32, term: 7 },
    timestampMs: 1_700_000_032_000,
    clusterTimeMs: 28_800,
    configuration: { index: 31, configuration: later },
  },
  store: Buffer.from('small'),
  application: Buffer.alloc(0),
  firstIndex: 33,
  baseIndex: 32,
  lastIndex: 40,
  configurationIndexes: [31],
}

export const keptResults: readonly KeptResult[] = [
  { index: 33, resultJson: '{ "ok": true }' },
  { index: 34, resultJson: 'null' },
  { index: 37, resultJson: '"ä€🙂\\n"' },
]

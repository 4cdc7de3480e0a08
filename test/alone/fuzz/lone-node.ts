// The only node of its cluster, with the production storage on a disk in memory.

import type { FatalError } from '../../../src/server/base/errors.ts'
import { createNode, type RaftNode } from '../../../src/server/node/node.ts'
import type { Clock, HookReceiver, KnownPeerStore } from '../../../src/server/node/ports.ts'
import { spokenVersions } from '../../../src/server/peers/handshake/protocol-version.ts'
import type { Disk } from '../../../src/server/storage/disk/disk.ts'
import { encodeEntry } from '../../../src/server/storage/log/record.ts'
import { Cursor } from '../../../src/server/storage/small-files/cursor.ts'
import { KnownPeersFile, knownPeersName } from '../../../src/server/storage/small-files/known-peers.ts'
import { openStorage } from '../../../src/server/storage/storage.ts'
import { FakeTransport, testSettings } from '../../tools/node/fakes.ts'

export const directory = '/data'
export const members = [{ id: 'n1', peerAddress: 'a:1', role: 'voter' as const }]

export interface LoneNodeOptions {
  readonly disk: Disk
  readonly clock: Clock
  /** Null: the node has no application. */
  readonly delivery: HookReceiver | null
  readonly segmentBytes: number
  /** Entries before a snapshot that stay in the log. */
  readonly maxLogEntries: number
  readonly onFatal: (error: FatalError) => void
}

const noKnownPeers: KnownPeerStore = { load: () => new Map(), save: async () => {} }

/** Returns a node that is not started yet. Rejects with FatalError when the directory cannot be used. */
export async function openLoneNode(options: LoneNodeOptions): Promise<RaftNode> {
  const { disk, clock, delivery, segmentBytes, maxLogEntries, onFatal } = options
  const storage = await openStorage({
    disk,
    directory,
    identity: { cluster: 'c', nodeId: 'n1', newIncarnation: '0011223344556677', foundingConfiguration: { members } },
    newRunId: '8899aabbccddeeff',
    segmentBytes,
    after: (delayMs, run) => clock.after(delayMs, run),
    onFailure: onFatal,
  })
  // Both files are large, so only directories in which they may be damaged have them.
  const keepsAll = (await disk.list(directory)).includes(knownPeersName)
  const knownPeers = keepsAll ? await KnownPeersFile.open(disk, directory) : noKnownPeers
  if (keepsAll) await Cursor.open(disk, directory)
  return createNode({
    id: storage.identity.nodeId,
    storage,
    incarnation: storage.identity.incarnation,
    joinedIndex: storage.identity.joinedIndex,
    run: storage.run,
    knownPeers,
    transport: new FakeTransport([], ['n1']),
    delivery,
    digest: (kind, payload) => `${kind}${Buffer.from(payload).toString('base64')}`,
    clock,
    random: () => 0.5,
    encodeEntry,
    observer: { event: () => {} },
    ...testSettings,
    version: spokenVersions.newest,
    raft: { ...testSettings.raft, maxCachedBytes: 1024, maxLogEntries },
    appUrl: null,
    onFatal,
  })
}

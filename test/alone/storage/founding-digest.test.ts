// Clusters that must not mix have different digests. Nodes of one cluster have the same digest.

import assert from 'node:assert/strict'
import test from 'node:test'
import type { SnapshotFile } from '../../../src/server/node/ports.ts'
import { foundingDigest } from '../../../src/server/storage/founding-digest.ts'

const configuration = { members: [{ id: 'n1', peerAddress: 'a:1', role: 'voter' as const }] }
const backup: SnapshotFile = { lastIncluded: { index: 40, term: 7 }, sizeBytes: 1234, checksum: 99 }

test('a restored cluster differs from the original cluster, and from a cluster that was restored from another backup', () => {
  const restored = foundingDigest(configuration, backup)
  assert.equal(foundingDigest(configuration, structuredClone(backup)), restored)
  const others: readonly (SnapshotFile | null)[] = [
    null,
    { ...backup, lastIncluded: { index: 41, term: 7 } },
    { ...backup, lastIncluded: { index: 40, term: 8 } },
    { ...backup, sizeBytes: 1235 },
    { ...backup, checksum: 98 },
  ]
  const digests = others.map((other) => foundingDigest(configuration, other))
  assert.equal(new Set([restored, ...digests]).size, others.length + 1)
  assert.equal(foundingDigest(configuration), digests[0])
})

// The data of every release opens whole. tools/recorded/recording.ts describes the recorded clusters.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { releases } from '../../../../scripts/release/list.ts'
import { command } from '../../../tools/cluster/command.ts'
import { RecordedCluster } from '../../../tools/recorded/recorded-cluster.ts'
import { nameOfRecording, unacknowledgedKey } from '../../../tools/recorded/recording.ts'
import { orInSoak } from '../../../tools/variants.ts'

const lastOfEachFormat = releases.filter(
  ({ clusterVersion }, at) => releases[at + 1]?.clusterVersion !== clusterVersion,
)
const alsoWithTwoNodes = orInSoak<readonly unknown[]>([releases[0], releases.at(-1)], releases)

// A test mostly waits for elections, so those of one recording run together.
for (const release of orInSoak<readonly (typeof releases)[number][]>(lastOfEachFormat, releases))
  describe(`the recording of ${nameOfRecording(release)}`, { concurrency: true }, () => {
    test('three nodes with unequal logs keep every acknowledged write, and get equal stores', async (t) => {
      const cluster = await RecordedCluster.unpack(t, release)
      const { acknowledged } = cluster.manifest
      await cluster.start('n1', 'n2', 'n3')
      await cluster.assertHolds(acknowledged)
      await cluster.assertEqualStores()
      await cluster.finishWorkflows('n1', acknowledged)
    })

    if (alsoWithTwoNodes.includes(release))
      test('two nodes reach the floor and work, and the former leader later drops its last entry', async (t) => {
        const cluster = await RecordedCluster.unpack(t, release)
        const { acknowledged } = cluster.manifest
        await cluster.start('n2', 'n3')
        await cluster.assertHolds(acknowledged)
        await cluster.finishWorkflows('n3', acknowledged)
        await cluster.start('n1')
        await cluster.assertHolds(acknowledged)
        await cluster.assertEqualStores()
        assert.equal(await cluster.client('n1').kv.get(unacknowledgedKey), null)
      })

    test('the backup restores, to the end of its log if it has one', async (t) => {
      const cluster = await RecordedCluster.unpack(t, release, 1)
      const { nodes, manifest } = cluster
      const node = nodes.get('n1')
      await rm(node.dataDir, { recursive: true })
      const { exitCode, out, error } = await command(node, 'restore', join(nodes.directory, 'backups'))
      assert.equal(exitCode, 0, out + error)
      await cluster.start('n1')
      await cluster.client('n1').resumeAll()
      await cluster.assertHolds(manifest.backedUp)
      await cluster.finishWorkflows('n1', manifest.backedUp)
    })
  })

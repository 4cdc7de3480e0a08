// `cluster apply` upgrades a cluster that is too old only after all its nodes have stopped.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { previousRelease } from '../../../scripts/release/list.ts'
import { floorRelease } from '../../../src/cli/cluster/floor.ts'
import { releasesIn } from '../../../src/cli/cluster/observe/node.ts'
import type { ServiceReport } from '../../../src/cli/cluster/observe/report.ts'
import { floorVersion } from '../../../src/common/cluster-version.ts'
import { member, report, statusOf } from '../../tools/statuses.ts'
import { debOf } from './model/draft.ts'
import { failingAt, founded, refuses, succeeds } from './model/founded.ts'
import type { Site } from './model/site.ts'

const tooOld = '0.9.0'
const olderNode = (id: string) => RegExp(`${id} runs an older release, so stop all nodes.*stop raft-sidecar@orders`)

/** A running cluster with this release and cluster version. The file names a later release. */
async function clusterOf(release: string, clusterVersion: number): Promise<Site> {
  const site = await founded()
  for (const machine of site.world.machines) {
    machine.stop()
    machine.installed = { ...debOf(0), release, build: release, clusterVersion }
    machine.managed = release
    machine.data &&= { ...machine.data, clusterVersion }
    machine.start()
  }
  return site
}

function changeReports(site: Site, change: (own: ServiceReport) => ServiceReport): void {
  site.mistake.sees = (seen) => ('report' in seen ? { report: change(seen.report) } : seen)
}

test('the floor of the releases is the previous release', () => {
  assert.equal(floorRelease, previousRelease.replace(/\d+$/, '0'))
})

test('the previous release is upgraded one node at a time', async () => {
  const { changes } = await succeeds(await clusterOf(floorRelease, floorVersion))
  assert.equal(changes, 'n2 restart, n3 restart, n1 restart')
})

test('status and apply use the running release when a newer package is already installed', async () => {
  const site = await clusterOf(floorRelease, floorVersion)
  for (const machine of site.world.machines) machine.installed = debOf(0)
  assert.equal(site.status().split(` ${floorRelease} `).length, 4)
  const { steps, changes } = await succeeds(site)
  assert.equal(steps[0], 'n1 back-up')
  assert.equal(changes, 'n2 restart, n3 restart, n1 restart')
  assert.equal(site.status().includes(floorRelease), false)
})

test('an older release is refused until its last node has stopped, and then all nodes start', async () => {
  const site = await clusterOf(tooOld, floorVersion)
  await refuses(site, olderNode('n1'), { dryRun: true })
  for (const id of ['n1', 'n2', 'n3']) {
    await refuses(site, olderNode(id))
    site.machine(id).stop()
  }
  assert.equal((await succeeds(site)).changes.split(', ').sort().join(), 'n1 start,n2 start,n3 start')
  site.world.write()
})

test('a version below the floor is refused, and an interrupted start of all nodes goes on', async () => {
  const site = await clusterOf(floorRelease, floorVersion - 1)
  await refuses(site, /the cluster version \d+ is below \d+, so stop all nodes/)
  for (const machine of site.world.machines) machine.stop()
  assert.equal((await site.run({}, failingAt('n3 start'))).end, 'failed')
  assert.equal(site.machine('n1').data?.clusterVersion, floorVersion - 1, 'the leader has not raised it yet')
  assert.equal((await succeeds(site)).changes, 'n3 start')
})

test('the running release counts, although the new package is installed', async () => {
  for (const [release, clusterVersion] of [
    [tooOld, floorVersion],
    [floorRelease, floorVersion - 1],
  ] as const) {
    const site = await clusterOf(release, clusterVersion)
    for (const machine of site.world.machines) machine.installed = debOf(site.draft.release)
    await refuses(site, /so stop all nodes/)
  }
})

test('the installed release counts for a node that does not answer', async () => {
  const site = await clusterOf(tooOld, floorVersion)
  changeReports(site, (own) => ({ ...own, releases: {}, node: null }))
  await refuses(site, olderNode('n1'))
})

test('an older member that the file does not list is refused while it can be reached', async () => {
  const site = await clusterOf(floorRelease, floorVersion)
  const beside = (reachable: boolean) => {
    const members = [member('n1'), member('auto-1', { reachable, report: report({ version: tooOld }) })]
    const releases = releasesIn({ ...statusOf({ members }), version: floorRelease })
    changeReports(site, (own) => ({ ...own, releases }))
  }
  beside(true)
  await refuses(site, olderNode('auto-1'))
  beside(false)
  await succeeds(site)
})

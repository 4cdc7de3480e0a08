// An operator upgrades one node at a time, although the cluster is below the floor. The upgraded node says what to do.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { buildPreviousRelease, whyNoPreviousRelease } from '../../../../scripts/harness/previous-release.ts'
import { patientElections, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { releases } from '../../../../scripts/release/list.ts'
import { command } from '../../../tools/cluster/command.ts'
import { RecordedCluster } from '../../../tools/recorded/recorded-cluster.ts'

const release = releases.find(({ clusterVersion }) => clusterVersion === 12) ?? assert.fail()
const step = 'runs an older release, so stop all nodes, upgrade them, and start them'

test('a rolling upgrade from the data of version 12 is refused with the step, which loses nothing', async (t) => {
  const cluster = await RecordedCluster.unpack(t, release)
  const { nodes, manifest } = cluster
  const upgraded = nodes.start('n1')
  const standIns = await Promise.all(['n2', 'n3'].map((id) => startStandIn(t, nodes.get(id), upgraded)))

  for (const { id, call } of standIns)
    await until(`the log to name the step for ${id}`, async () => {
      await call()
      return upgraded.log.join('').includes(`${id} ${step}`)
    })
  await until('the status to name the step', async () => {
    for (const { call } of standIns) await call()
    const { exitCode, out } = await command(upgraded, 'status')
    return exitCode !== 0 && out.replaceAll(/\s+/g, ' ').includes(step)
  })
  assert.equal((await tryWrite(upgraded)).code, 'no-leader')
  assert.equal((await nodes.status('n1'))?.lastIndex, manifest.lastIndexes.n1)

  await nodes.kill('n1', 'SIGTERM')
  for (const { stop } of standIns) await stop()
  await cluster.start('n1', 'n2', 'n3')
  await cluster.assertHolds(manifest.acknowledged)
  await cluster.assertEqualStores()
  await cluster.finishWorkflows('n1', manifest.acknowledged)
})

test('a follower reports a critical problem while a leader of the previous release stays below the floor', {
  skip: whyNoPreviousRelease(),
}, async (t) => {
  const cluster = await RecordedCluster.unpack(t, release)
  const { nodes, manifest } = cluster
  for (const node of nodes.sidecars) node.env = { ...node.env, ...patientElections }
  // Only n1 can win, because its log is longer. It raises the version only when n3 has answered.
  nodes.start('n1', (await buildPreviousRelease()).program)
  await cluster.start('n2')
  const follower = nodes.get('n2')

  const problem = await until('a problem that names only n3', async () =>
    (await nodes.status('n2'))?.problems.find(({ what }) => what.endsWith('version 12, because n3 is not reachable.')),
  )
  assert.deepEqual([problem.name, problem.severity], ['upgrade-pending', 'critical'])
  assert.ok(problem.next?.includes(step), String(problem.next))
  assert.equal((await fetch(`${follower.apiUrl}/readyz`)).status, 503)
  assert.equal((await tryWrite(follower)).code, 'upgrade-pending')

  await cluster.start('n3')
  await cluster.assertHolds(manifest.acknowledged)
  await cluster.finishWorkflows('n2', manifest.acknowledged)
})

/** Returns the answer. `assertHolds` would later find the key, if the write took effect. */
async function tryWrite({ apiUrl }: SidecarProcess): Promise<{ readonly code?: string }> {
  const request = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: '1' }
  return await (await fetch(`${apiUrl}/v1/kv/refused?timeout=5s`, request)).json()
}

/**
 * Stands in for a node of the recorded release, with the bytes that it has sent on the same data. `greeting` begins its
 * call to n1, and `answer` is its reply to a greeting of version 14.
 */
async function startStandIn(t: TestContext, { id, peerAddress }: SidecarProcess, upgraded: SidecarProcess) {
  const file = new URL('../../../tools/recorded/clusters/0.8.0-greetings.json', import.meta.url)
  const { greeting, answer } = JSON.parse(await readFile(file, 'utf8'))[id]
  const portOf = (address: string) => Number(address.split(':')[1])
  const ignoringErrors = (socket: Socket) => socket.on('error', () => {})
  const server = createServer((socket) => ignoringErrors(socket).once('data', () => socket.end(answer, 'base64')))
  await once(server.listen(portOf(peerAddress), '127.0.0.1'), 'listening')
  const stop = () => new Promise((resolve) => server.close(resolve))
  t.after(stop)

  async function call(): Promise<void> {
    const socket = ignoringErrors(connect(portOf(upgraded.peerAddress), '127.0.0.1'))
    socket.resume().write(greeting, 'base64')
    await new Promise((resolve) => socket.once('close', resolve))
  }
  return { id, call, stop }
}

// The section "Deploy", while clients write: a new version, a release that forgets to raise the version, and the way
// back.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import type { Release, VersionedState } from '../machines/versioned-application.ts'
import type { World } from '../world.ts'

/** The program that the unit `application@orders` starts. */
function programOf(release: Release): string {
  return `#!/bin/sh\nexec /opt/node /opt/programs/test/real/systemd/machines/versioned-application.mjs ${release}\n`
}

export async function checkDeployments(world: World): Promise<void> {
  const { operator, members, clients } = world
  const [n1] = world.machines
  await world.install(`printf %s '${programOf('first')}' >/usr/local/bin/orders`)
  const states = () => Promise.all(members.map(stateOf))
  const releases = async () => (await states()).map(({ release }) => release)
  const deployRelease = async (release: Release) => {
    await writeFile(join(operator.directory, 'orders-2'), programOf(release))
    await world.follow('Deploy')
  }
  // The first machine leads, so that each deployment has to hand over.
  const leadFromFirst = async () => {
    const leader = await world.leader()
    if (leader !== n1) await leader.sh('raft-sidecar transfer n1')
    await clients.write(10)
  }

  await leadFromFirst()
  await deployRelease('second')
  assert.deepEqual(await releases(), ['second', 'second', 'second'])
  const variables = await n1.sh('cat /proc/$(systemctl show -P MainPID application@orders)/environ')
  assert.ok(variables.split('\0').includes('RAFT_APP_URL=http://127.0.0.1:8080/raft'), 'the unit names the hooks')
  await until('version 2 on every node', async () =>
    (await states()).every(({ effects }) => effects.at(-1)?.version === 2),
  )
  for (const { effects } of await states())
    assert.match(effects.map(({ version }) => version).join(''), /^1+2+$/, 'a replay keeps the version of a command')
  await world.follow('Deploy', 1)

  await leadFromFirst()
  await assert.rejects(
    deployRelease('forgetful'),
    /On a replay, the application of n1 answered command \d+ differently/,
  )
  assert.deepEqual(await releases(), ['forgetful', 'second', 'second'])
  const ready = await Promise.all(members.map(async ({ address }) => (await fetch(`http://${address}:4002/readyz`)).ok))
  assert.deepEqual(ready, [false, true, true])
  await clients.write(10)

  await deployRelease('second')
  await world.follow('Deploy', 1)
  for (const { effects } of await states())
    assert.deepEqual(new Set(effects.map(({ price }) => price)), new Set([1, 10]))
  await world.settled()
  if (clients.failed > 0) assert.fail(`A deployment must fail no request: ${clients.report()}`)
}

async function stateOf({ address }: Machine): Promise<VersionedState> {
  return (await (await fetch(`http://${address}:8080/state`)).json()) as VersionedState
}

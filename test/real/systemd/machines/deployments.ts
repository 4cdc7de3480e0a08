// The runbook "Deploy", while clients write: a new version, a release that forgets to raise the version, and the way
// back.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { until } from '../../../../scripts/harness/until.ts'
import type { Clients } from './clients.ts'
import type { Machine } from './machine.ts'
import type { Operator } from './operator.ts'
import type { Release, VersionedState } from './versioned-application.ts'

/** The program that the unit `application@orders` starts. */
export function programOf(release: Release): string {
  return `#!/bin/sh\nexec /opt/node /opt/programs/test/real/systemd/machines/versioned-application.mjs ${release}\n`
}

interface Cluster {
  readonly operator: Operator
  readonly members: readonly Machine[]
  readonly clients: Clients
}

/** The machines run the first release. */
export async function checkDeployments(
  { operator, members, clients }: Cluster,
  [choose = '', deploy = '', compare = '']: readonly string[],
): Promise<void> {
  const [n1] = members as [Machine]
  const states = () => Promise.all(members.map(stateOf))
  const releases = async () => (await states()).map(({ release }) => release)
  const deployRelease = async (release: Release) => {
    await writeFile(join(operator.home, 'orders-2'), programOf(release))
    await operator.paste(`${choose}\n${deploy}`)
  }
  // The first machine leads, so that each deployment has to hand over.
  const leadFromFirst = async () => {
    const { id } = JSON.parse(await n1.sh('raft-sidecar leader --json')) as { readonly id: string }
    if (id !== n1.name) await members.find(({ name }) => name === id)?.sh('raft-sidecar transfer n1')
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
  await operator.paste(compare)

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
  await operator.paste(compare)
  for (const { effects } of await states())
    assert.deepEqual(new Set(effects.map(({ price }) => price)), new Set([1, 10]))
  if (clients.failed > 0) assert.fail(`A deployment must fail no request: ${clients.report()}`)
}

async function stateOf({ address }: Machine): Promise<VersionedState> {
  return (await (await fetch(`http://${address}:8080/state`)).json()) as VersionedState
}

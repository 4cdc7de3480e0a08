// The time of one operation through a follower, when hops between the nodes and syncs take time. The servers start
// once, for all cases.

import { freePorts } from '../harness/ports.ts'
import { Cluster } from './cluster.ts'
import { Interrupted } from './connection.ts'
import type { Delays } from './delays.ts'
import type { Contender } from './deployment.ts'
import { Program } from './program.ts'
import type { Setup } from './programs/zones/instance.ts'
import type { Operation, ZonesProgram } from './programs/zones/main.ts'
import { type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'

export const zoneCases = {
  proposal: { operation: 'proposal', load: 'alone' },
  webhook: { operation: 'webhook', load: 'alone' },
  write: { operation: 'write', load: 'alone' },
  read: { operation: 'read', load: 'alone' },
  start: { operation: 'start', load: 'alone' },
  result: { operation: 'result', load: 'alone' },
  'write-12': { operation: 'write', load: 'amongOthers' },
  'add-12': { operation: 'add', load: 'amongOthers' },
} as const satisfies Record<string, { operation: Operation; load: keyof ZonesProgram }>

interface Zones {
  readonly instances: Program<ZonesProgram>
  /** The position of the leader among the three nodes. */
  leader(): Promise<number>
}

export interface ZonesContender extends Contender<Zones> {
  readonly operations: readonly Operation[]
}

export function measureZones(
  contenders: readonly ZonesContender[],
  titles: readonly (keyof typeof zoneCases)[],
  { rounds, forMs, warmUpMs, ...delays }: Turns & Delays,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = []
    for (const { name, operations, start } of contenders) {
      const cases = titles.filter((title) => operations.includes(zoneCases[title].operation))
      if (cases.length > 0) subjects.push({ name, cases, ...(await start(own)) })
    }
    for (const { cases, instances } of subjects) {
      for (const title of cases)
        await instances.call('warmUp', { operation: zoneCases[title].operation, forMs: warmUpMs })
    }
    const measurements: Measurement[] = []
    for (const title of titles) {
      const { operation, load } = zoneCases[title]
      const measure = async (zones: Zones) => {
        const leader = await zones.leader()
        const figures = await zones.instances.call(load, { operation, leader, forMs, ...delays })
        if ((await zones.leader()) !== leader) throw new Interrupted('The leader changed')
        return figures
      }
      const compared = subjects.filter(({ cases }) => cases.includes(title))
      measurements.push(...(await measureInTurn(compared, new Map([[title, null]]), rounds, measure)))
    }
    return measurements
  })
}

/** Keys and jobs have a cluster without APP_URL, as they have for most users. */
export function sidecarsInZones(system: System): ZonesContender[] {
  return [
    onCluster(system, 'hooks', ['proposal', 'webhook']),
    onCluster(system, 'store', ['write', 'read', 'start', 'result', 'add']),
  ]
}

export function etcdInZones(system: System): ZonesContender {
  return onCluster(system, 'etcd', ['proposal', 'webhook', 'write', 'read'])
}

function onCluster(system: System, kind: Setup['kind'], operations: readonly Operation[]): ZonesContender {
  async function start(own: Own): Promise<Zones> {
    const cluster = own(await Cluster.prepare(system))
    const setups: Setup[] = []
    for (const node of cluster.nodes) {
      const [ownPort = 0] = await freePorts(1)
      cluster.start(node, kind === 'hooks' ? { APP_URL: `http://127.0.0.1:${ownPort}/raft` } : {})
      setups.push({ kind, directory: system.checkout ?? '', port: node.apiPort, ownPort })
    }
    const leader = async () => cluster.nodes.indexOf(await cluster.leader())
    return { instances: await startZoneInstances(own, setups), leader }
  }
  return { name: system.name, operations, start }
}

export async function startZoneInstances(own: Own, setups: readonly Setup[]): Promise<Program<ZonesProgram>> {
  const instances = own(await Program.start<ZonesProgram>('zones/main', []))
  await instances.call('start', setups)
  return instances
}

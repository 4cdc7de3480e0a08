// Counters and workflows on three nodes of Restate. Each record of its log is on two disks before it counts, which is a
// majority.

import { existsSync } from 'node:fs'
import os from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../harness/ports.ts'
import { until } from '../harness/until.ts'
import { Callers } from './callers.ts'
import { accepts, ask, http } from './connection.ts'
import { type Delays, peerHost } from './delays.ts'
import type { Contender } from './deployment.ts'
import { Program } from './program.ts'
import type { RestateProgram, Setup } from './programs/restate.ts'
import type { Own } from './scope.ts'
import { Server } from './server.ts'
import type { System } from './systems.ts'
import { startZoneInstances, type ZonesContender } from './zones.ts'

/** The package without a platform in its name would also install a script that reports the installation. */
const serverPackage = `@restatedev/restate-server-linux-${process.arch}`
/** One for each node. The default of 24 is meant for more cores, and lets fewer calls share a disk write. */
const partitions = 3

export function installedRestate(directory: string, kind: Setup['kind'], cores: System['cores']): Contender<Callers>[] {
  if (!canRun(directory)) return []
  const start = async (own: Own) => {
    const nodes = await startNodes(own, directory, { cores, partitions })
    const instances: Program<RestateProgram>[] = []
    for (const { ingressPort, adminPort } of nodes) {
      const [ownPort = 0] = await freePorts(1)
      const setup: Setup = { kind, directory, ingressPort, adminPort, ownPort }
      const instance = own(await Program.start<RestateProgram>('restate', [JSON.stringify(setup)]))
      await instance.call('register', null)
      instances.push(instance)
    }
    const pids = nodes.map(({ server }) => server.pid)
    return new Callers('restate', instances, pids)
  }
  return [{ name: 'restate', start }]
}

export function restateInZones(directory: string, cores: System['cores'], delays: Delays): ZonesContender[] {
  if (!canRun(directory)) return []
  const kind = 'restate' as const
  const start = async (own: Own) => {
    // With one partition, the cluster has one leader and two followers.
    const nodes = await startNodes(own, directory, { cores, delays, partitions: 1 })
    const [ownPort = 0] = await freePorts(1)
    const setups = nodes.map(({ ingressPort: port, adminPort }) => ({ kind, directory, port, adminPort, ownPort }))
    const leader = () => until('a leader of Restate', () => findLeader(nodes))
    return { instances: await startZoneInstances(own, setups), leader }
  }
  return [{ name: kind, operations: ['proposal', 'start', 'result', 'add'], start }]
}

/** The position of the node that leads the only partition. */
async function findLeader(nodes: readonly { readonly peerPort: number }[]): Promise<number | null> {
  for (const [at, { peerPort }] of nodes.entries()) {
    const metrics = await ask(peerPort, http('GET', '/metrics'))
    if (/^restate_num_active_partition_leaders\S* 1$/m.test(metrics)) return at
  }
  return null
}

/** Says how to install what is missing in `directory`. */
function canRun(directory: string): boolean {
  const modules = join(directory, 'node_modules')
  const missing = [serverPackage, '@restatedev/restate-sdk'].filter((name) => !existsSync(join(modules, name)))
  if (missing.length > 0) {
    const command = `npm install --prefix ${directory} ${missing.join(' ')}`
    console.log(`Restate is left out because it is not installed: run "${command}"`)
    return false
  }
  // Restate 1.8 asks GitHub for its newest release, even when its telemetry is off.
  if (Object.values(os.networkInterfaces()).some((addresses) => addresses?.some(({ internal }) => !internal))) {
    const command = `unshare -rn sh -c 'ip link set lo up && npm run bench -- OPTIONS'`
    console.log(`Restate is left out because it would contact GitHub. Run it without a network: ${command}`)
    return false
  }
  return true
}

async function startNodes(
  own: Own,
  directory: string,
  { cores, delays, partitions }: Pick<System, 'cores' | 'delays'> & { readonly partitions: number },
) {
  const program = join(directory, 'node_modules', serverPackage, 'bin/restate-server')
  const peerPorts = await freePorts(3)
  const addresses = peerPorts.map((port) => `http://127.0.0.1:${port}`)
  const nodes = []
  for (const [at, peerPort] of peerPorts.entries()) {
    const [ingressPort = 0, adminPort = 0] = await freePorts(2)
    const settings = `
      node-name = "n${at + 1}"
      auto-provision = ${at === 0}
      default-replication = 2
      default-num-partitions = ${partitions}
      disable-telemetry = true
      log-filter = "warn"
      listen-mode = "tcp"
      bind-address = "${peerHost(delays)}:${peerPort}"
      advertised-host = "127.0.0.1"
      advertised-address = "${addresses[at]}"
      metadata-client.addresses = ${JSON.stringify(addresses)}
      ingress.bind-address = "127.0.0.1:${ingressPort}"
      admin.bind-address = "127.0.0.1:${adminPort}"`
    const command = [program, '--config-file', 'restate.toml']
    const server = own(
      new Server('Restate', { command, cores: cores?.[at], delays, peerPort, files: { 'restate.toml': settings } }),
    )
    nodes.push({ ingressPort, adminPort, peerPort, server })
  }
  for (const { server, ingressPort } of nodes)
    await server.untilReady(() => accepts(ingressPort, http('GET', '/restate/health')))
  return nodes
}

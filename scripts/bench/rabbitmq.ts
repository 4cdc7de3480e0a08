// The service of service.ts on three nodes of RabbitMQ. Its quorum queue confirms a message once the disks of a
// majority have it, as a sidecar does with a job.

import { randomUUID } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts } from '../harness/ports.ts'
import { until } from '../harness/until.ts'
import { connects } from './connection.ts'
import { type Delays, peerHost } from './delays.ts'
import type { Contender } from './deployment.ts'
import type { Own } from './scope.ts'
import { Server } from './server.ts'
import { Service, startInstances } from './service.ts'
import type { System } from './systems.ts'
import { startZoneInstances, type ZonesContender } from './zones.ts'

const nodeNames = ['n1@localhost', 'n2@localhost', 'n3@localhost']
const serverScript = 'lib/rabbitmq/sbin/rabbitmq-server'
/** Messages that a consumer may hold. RabbitMQ recommends 100 to 300 for throughput. */
const prefetch = 100

export function installedRabbitMq(directory: string, cores: System['cores']): Contender<Service>[] {
  if (!isInstalled(directory)) return []
  const library = 'rabbitmq' as const
  const start = async (own: Own) => {
    const nodes = await startNodes(own, directory, { cores })
    const setups = nodes.map(({ port }) => ({ library, directory, port, slots: prefetch, hasOptions: false }))
    const instances = await startInstances(own, setups)
    await until('a copy of the queue on each node of RabbitMQ', () => nodes.every(hasQueue))
    const pids = nodes.map(({ server }) => server.pid)
    return new Service(library, instances, pids)
  }
  return [{ name: library, start }]
}

export function rabbitMqInZones(directory: string, cores: System['cores'], delays: Delays): ZonesContender[] {
  if (!isInstalled(directory)) return []
  const kind = 'rabbitmq' as const
  const start = async (own: Own) => {
    const nodes = await startNodes(own, directory, { cores, delays })
    const setups = nodes.map(({ port }) => ({ kind, directory, port }))
    const instances = await startZoneInstances(own, setups)
    await until('a copy of a queue on each node of RabbitMQ', () => nodes.every(hasQueue))
    // A queue is led by the node through which it was declared.
    return { instances, leader: async () => 0 }
  }
  return [{ name: kind, operations: ['start', 'add'], start }]
}

/** Says how to install what is missing in `directory`. */
function isInstalled(directory: string): boolean {
  const prefix = join(directory, 'rabbitmq')
  const commands: string[] = []
  if (!existsSync(join(prefix, serverScript)))
    commands.push(`micromamba create -y -p ${prefix} -c conda-forge rabbitmq-server`)
  if (!existsSync(join(directory, 'node_modules/amqplib'))) commands.push(`npm install --prefix ${directory} amqplib`)
  if (commands.length > 0) {
    console.log(`RabbitMQ is left out because it is not installed: run "${commands.join(' && ')}"`)
    return false
  }
  return true
}

async function startNodes(own: Own, directory: string, { cores, delays }: Pick<System, 'cores' | 'delays'>) {
  const prefix = join(directory, 'rabbitmq')
  const mapperPort = await startPortMapper(own, prefix)
  const cookie = randomUUID()
  const nodes = []
  for (const [at, name] of nodeNames.entries()) {
    const [port = 0, peerPort = 0] = await freePorts(2)
    const settings = [
      `listeners.tcp.default = 127.0.0.1:${port}`,
      'cluster_formation.peer_discovery_backend = classic_config',
      ...nodeNames.map((member, number) => `cluster_formation.classic_config.nodes.${number + 1} = ${member}`),
    ]
    const server = new Server('RabbitMQ', {
      command: [join(prefix, serverScript)],
      cores: cores?.[at],
      delays,
      peerPort,
      files: { 'rabbitmq.conf': `${settings.join('\n')}\n`, plugins: '[].\n', '.erlang.cookie': cookie },
      env: (home) => ({
        PATH: `${join(prefix, 'bin')}:${process.env.PATH}`,
        ERL_AFLAGS: `-start_epmd false -kernel inet_dist_use_interface {${peerHost(delays).replaceAll('.', ',')}}`,
        // The library for syslog opens a socket during the start, although it is not used.
        RABBITMQ_SERVER_START_ARGS: '-syslog protocol {rfc3164,udp,[{ip,{127,0,0,1}}]}',
        ERL_EPMD_PORT: String(mapperPort),
        // The script then replaces itself with the server, so the process that is measured and killed is the server.
        RUNNING_UNDER_SYSTEMD: 'true',
        // Unbound. By default, all three nodes would bind their busiest thread to the same core.
        RABBITMQ_SCHEDULER_BIND_TYPE: 'u',
        RABBITMQ_NODENAME: name,
        RABBITMQ_DIST_PORT: String(peerPort),
        RABBITMQ_CONFIG_FILE: join(home, 'rabbitmq.conf'),
        RABBITMQ_ENABLED_PLUGINS_FILE: join(home, 'plugins'),
        RABBITMQ_MNESIA_BASE: home,
        RABBITMQ_LOG_BASE: home,
        RABBITMQ_LOGS: '-',
      }),
    })
    nodes.push({ name, port, server: own(server) })
  }
  // On a busy machine or with long hops, the whole start takes more than one time-out.
  for (const stage of ['Logging:', 'Starting broker', 'boot step recovery', 'startup complete']) {
    for (const { server } of nodes) await server.untilReady((output) => output.includes(stage))
  }
  return nodes
}

/** Erlang would otherwise start a port mapper that listens on all interfaces, and that outlives the benchmark. */
async function startPortMapper(own: Own, prefix: string): Promise<number> {
  const [port = 0] = await freePorts(1)
  const command = [join(prefix, 'bin/epmd'), '-address', '127.0.0.1', '-port', String(port)]
  await own(new Server('epmd', { command })).untilReady(() => connects(port))
  return port
}

/** The directory of a queue begins with its virtual host, and 2F stands for "/". */
function hasQueue({ name, server }: { name: string; server: Server }): boolean {
  return readdirSync(join(server.directory, name, 'quorum', name)).some((file) => file.startsWith('2F_'))
}

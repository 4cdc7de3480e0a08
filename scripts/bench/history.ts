// What going back costs: commands and starts while past segments are kept, and `restore --until` itself.

import { execFile } from 'node:child_process'
import { readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { freePorts } from '../harness/ports.ts'
import { until } from '../harness/until.ts'
import { Cluster } from './cluster.ts'
import { accepts, ask, http } from './connection.ts'
import { Load } from './load.ts'
import { Program } from './program.ts'
import type { Application } from './programs/application.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { Node, System } from './systems.ts'
import { measureLoad, send } from './throughput.ts'

type Settings = Readonly<Record<string, string>>

const MiB = 2 ** 20
const timeoutMs = 60_000
/** A process that has ended no longer has its peak in /proc. */
const printPeak = `import { readFileSync } from 'node:fs'
process.on('exit', () => console.error(readFileSync('/proc/self/status', 'utf8')))`

export function measureWithBackups(systems: readonly System[], clients: number, turns: Turns): Promise<Measurement[]> {
  return inScope(async (own) => {
    const clusters: Cluster[] = []
    for (const system of systems) {
      const cluster = own(await Cluster.start(system))
      clusters.push(cluster)
      await backUp(cluster)
      await measureLoad(cluster, 'commands', clients, turns.warmUpMs)
    }
    return await measureInTurn(clusters, new Map([['commands', null]]), turns.rounds, async (cluster) => ({
      ...(await measureLoad(cluster, 'commands', clients, turns.forMs)),
      'past MiB': pastMiB(cluster.nodes[0]),
    }))
  })
}

/** Every system gets the same commands, so that the logs which a start reads are equal. */
export function measureStart(systems: readonly System[], sizeMiB: number, rounds: number): Promise<Measurement[]> {
  return inScope(async (own) => {
    const clusters: Cluster[] = []
    for (const system of systems) {
      const cluster = own(await Cluster.prepare(system, { MAX_LOG_ENTRIES: '1' }))
      const [node] = cluster.nodes
      clusters.push(cluster)
      cluster.start(node, alone(node))
      await backUp(cluster)
      await new Load(node.apiPort, 4, cluster.requests('commands', 1, MiB / 8), 8 * sizeMiB).end()
      await ask(node.apiPort, cluster.request('snapshot')(0, 0), timeoutMs)
      const segments = () => readdirSync(node.directory).filter((name) => name.endsWith('.segment'))
      await until(`${system.name} to compact its log`, () => segments().length <= 2)
      await cluster.stop(node, 'SIGTERM')
    }
    return await measureInTurn(clusters, new Map([['start', null]]), rounds, async (cluster) => {
      const [node] = cluster.nodes
      const beganMs = performance.now()
      cluster.start(node, alone(node))
      while (!(await accepts(node.apiPort, http('GET', '/health/leader')))) await pause(5)
      const startMs = performance.now() - beganMs
      await cluster.stop(node, 'SIGTERM')
      return { 'start ms': startMs, 'past MiB': pastMiB(node) }
    })
  })
}

export function measureRestore(system: System, commands: number, rounds: number): Promise<Measurement[]> {
  return inScope(async (own) => {
    const histories = [await historyOf(own, system, 10 * commands), await historyOf(own, system, commands)]
    return await measureInTurn(histories, new Map([['restore', null]]), rounds, ({ restore }) => restore())
  })
}

/** A stopped node with a backup, and this many commands after it. */
async function historyOf(own: Own, system: System, commands: number) {
  const { cluster, settings, backup } = await startWithBackup(own, system)
  const [node] = cluster.nodes
  await send(cluster, 'batches', commands)
  const last = await ask(node.apiPort, cluster.request('commands')(0, 128), timeoutMs)
  const [, index = ''] = /"index":(\d+)/.exec(last) ?? []
  await cluster.stop(node, 'SIGTERM')
  const restore = () => timeRestore(cluster, [backup, '--log', node.directory, '--until', index], settings)
  return { name: commands.toLocaleString('en'), restore }
}

/** One node that keeps all its past log, after a backup. Without an application, a restore would omit the commands. */
export async function startWithBackup(own: Own, system: System, env: Settings = {}) {
  const cluster = own(await Cluster.prepare(system, { PAST_LOG_BYTES: '64GiB', ...env }))
  const [node] = cluster.nodes
  const [port = 0] = await freePorts(1)
  const instance = own(await Program.start<Application>('application', [system.checkout ?? '', node.apiPort]))
  await instance.call('listen', port)
  const settings = { ...alone(node), APP_URL: `http://127.0.0.1:${port}/raft` }
  cluster.start(node, settings)
  return { cluster, settings, backup: await backUp(cluster) }
}

/** Restores into the unused directory of the second node. */
export function timeRestore(cluster: Cluster, words: readonly string[], settings: Settings): Promise<Figures> {
  const { directory } = cluster.nodes[1]
  rmSync(directory, { recursive: true, force: true })
  return timeCommand(cluster, ['restore', ...words], { ...settings, DATA_DIR: directory })
}

export async function timeCommand(cluster: Cluster, words: readonly string[], settings: Settings = {}) {
  const env = { ...settings, NODE_OPTIONS: `--import data:text/javascript;base64,${btoa(printPeak)}` }
  const beganMs = performance.now()
  const { stderr } = await run(cluster, words, env)
  return {
    seconds: (performance.now() - beganMs) / 1000,
    'peak MiB': Number(/VmHWM:\s*(\d+)/.exec(stderr)?.[1]) / 1024,
  }
}

/** Takes a regular backup, after which the nodes keep past segments. Returns its path. */
async function backUp(cluster: Cluster): Promise<string> {
  const path = `${cluster.nodes[0].directory}.snapshot`
  await send(cluster, 'commands', 1)
  // A new cluster takes no report until it has raised its version.
  await until(`${cluster.name} to know of a backup`, async () => {
    await run(cluster, ['snapshot', path, '--force', '--max-age', '1h'])
    return (await ask(cluster.nodes[0].apiPort, http('GET', '/v1/status'), timeoutMs)).includes('"maxAgeMs":3600000')
  })
  return path
}

/** Runs the command line beside the first node. */
function run({ system, nodes }: Cluster, words: readonly string[], settings: Settings = {}) {
  const { program, args, env } = system.launch(nodes[0], nodes)
  return promisify(execFile)(program, [...args.slice(0, -1), ...words], { env: { ...env, ...settings } })
}

function alone({ name, peerPort }: Node) {
  return { MEMBERS: `${name}=127.0.0.1:${peerPort}` }
}

export function pastMiB({ directory }: Node): number {
  const names = readdirSync(directory).filter((name) => name.endsWith('.segment.past'))
  return (
    names.reduce((sum, name) => sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0), 0) / MiB
  )
}

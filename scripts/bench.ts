// `npm run bench`: measures this checkout beside other systems in one run, because the figures of two runs on a shared
// machine cannot be compared.

import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { basename, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { measureFailOver } from './bench/fail-over.ts'
import { measureRecovery } from './bench/recovery.ts'
import { differences, distributions, summarize, table } from './bench/report.ts'
import type { Measurement } from './bench/rounds.ts'
import { floor, installedEtcd, type System, sidecar } from './bench/systems.ts'
import { loads, measureThroughput } from './bench/throughput.ts'
import { project } from './build/compile.ts'

interface Part {
  /** One line that explains the columns of the table. */
  readonly columns: string
  readonly measure: (systems: readonly System[]) => Promise<Measurement[]>
}

const usage = `npm run bench -- [OPTIONS]
  --against DIR     another checkout of raft-sidecar with its packages installed; it is built first
  --without NAMES   leaves out floor, etcd or both: --without floor,etcd
  --part PART       throughput (default), fail-over, log or snapshots
  --rounds N        default 12, or 50 for fail-over; four times as many halve the noise
  --json FILE       writes the results and all measurements
Only for --part throughput:
  --load KIND       commands (default), keys, reads or batches
  --clients N,N,…   default 1,64,256
  --seconds N       length of one measurement, default 1
Only for --part log and snapshots:
  --writes N        default 500,000 commands of 128 bytes, or 100,000 keys of 1 KiB`

const { values: options } = parseArgs({
  options: {
    help: { type: 'boolean' },
    against: { type: 'string' },
    without: { type: 'string', default: '' },
    part: { type: 'string', default: 'throughput' },
    rounds: { type: 'string' },
    json: { type: 'string' },
    load: { type: 'string', default: 'commands' },
    clients: { type: 'string', default: '1,64,256' },
    seconds: { type: 'string', default: '1' },
    writes: { type: 'string' },
  },
})
if (options.help) {
  console.log(usage)
  process.exit()
}
const rounds = positive(options.rounds ?? (options.part === 'fail-over' ? '50' : '12'))
const throughput = {
  kind: loads.find((kind) => kind === options.load) ?? refuse(`--load ${options.load}`),
  clients: options.clients.split(',').map(positive),
  seconds: positive(options.seconds),
  rounds,
}
const recoveryColumns =
  'join, restart: time until the node has caught up. p99: writes of 8 clients during the snapshot and the join. peak: memory of the leader.'
const parts: Readonly<Record<string, Part>> = {
  throughput: {
    columns: 'µs: CPU time of one node per command. MiB: memory of one node.',
    measure: (systems) => measureThroughput(systems, throughput),
  },
  'fail-over': {
    columns:
      'Time until a client of another node can write. all started: measured from the moment when the last node accepts connections.',
    measure: (systems) => measureFailOver(systems, rounds),
  },
  log: {
    columns: recoveryColumns,
    measure: (systems) => measureRecovery(systems, 'log', positive(options.writes ?? '500000'), rounds),
  },
  snapshots: {
    columns: recoveryColumns,
    measure: (systems) => measureRecovery(systems, 'snapshots', positive(options.writes ?? '100000'), rounds),
  },
}
const { columns, measure } = parts[options.part] ?? refuse(`--part ${options.part}`)
// The exit handlers of the clusters end their processes.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

const systems: System[] = [sidecar('working tree', project)]
const other = options.against === undefined ? null : buildCheckout(resolve(options.against))
if (other !== null) systems.push(other)
const without = options.without.split(',')
if (!without.includes('floor')) systems.push(floor)
if (!without.includes('etcd')) {
  const etcd = installedEtcd()
  if (etcd === null) console.log('etcd is left out because it is not installed: run "apt-get install etcd-server"')
  else systems.push(etcd)
}

const measurements = await measure(systems)
const names = systems.map(({ name }) => name)
const results = summarize(measurements, names)
if (options.part === 'fail-over') console.log(`${distributions(measurements, names)}\n\n${columns}`)
else console.log(`${table(results)}\n\nMedians ± noise. ratio: working tree ÷ the system above it.\n${columns}`)
if (other !== null) console.log(differences(results, other.name))
if (options.json !== undefined) {
  const machine = { node: process.version, cpu: cpus()[0]?.model, cores: cpus().length }
  const commits = [project, options.against ?? project].map(commitOf)
  const report = { date: new Date(), machine, commits, options, results, measurements }
  writeFileSync(options.json, JSON.stringify(report, null, 2))
}

function commitOf(directory: string): string {
  return spawnSync('git', ['describe', '--always', '--dirty'], { cwd: directory, encoding: 'utf8' }).stdout.trim()
}

function positive(text: string): number {
  return Number(text) > 0 ? Number(text) : refuse(`${text}: it is not a positive number`)
}

function refuse(what: string): never {
  console.error(`Cannot use ${what}.\n${usage}`)
  process.exit(64)
}

function buildCheckout(directory: string): System {
  const { status } = spawnSync('npm', ['run', '--silent', 'build'], { cwd: directory, stdio: ['ignore', 2, 2] })
  if (status === 0) return sidecar(basename(directory), directory)
  console.error(`Cannot build ${directory}. If its packages are missing, run "npm ci" there.`)
  process.exit(1)
}

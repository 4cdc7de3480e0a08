// `npm run bench`: measures this checkout beside other systems in one run, because the figures of two runs on a shared
// machine cannot be compared.

import { spawnSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { applicationCases, measureApplication } from './bench/application.ts'
import { measureBacklog, measureDrain } from './bench/backlog.ts'
import { backupCases, measureBackups } from './bench/backups.ts'
import { type Callers, measureQuickCalls, measureSlowCalls } from './bench/callers.ts'
import { measureClients } from './bench/clients.ts'
import { pin } from './bench/cores.ts'
import { prepareDelays } from './bench/delays.ts'
import type { Contender } from './bench/deployment.ts'
import { measureFailOver } from './bench/fail-over.ts'
import { workflowsOn } from './bench/five-steps.ts'
import { measureFleet, measureIdle, measureJoin } from './bench/fleet.ts'
import { measureFootprint, measureSlowLoad } from './bench/footprint.ts'
import { measureRestore, measureStart, measureWithBackups } from './bench/history.ts'
import { measureChildren, measureEmptyNode, measureTurns } from './bench/job-features.ts'
import { bursts, listenerCases, measureListeners } from './bench/listeners.ts'
import { countersOn, measureEntries } from './bench/machine.ts'
import { count, listOf, oneOf, positive, positiveOrZero, readOptions, refuse } from './bench/options.ts'
import { installedRabbitMq, rabbitMqInZones } from './bench/rabbitmq.ts'
import { measureRecovery } from './bench/recovery.ts'
import { installedRedis } from './bench/redis.ts'
import { differences, distributions, summarize, table } from './bench/report.ts'
import { installedRestate, restateInZones } from './bench/restate.ts'
import { type Measurement, withoutDisturbedRounds } from './bench/rounds.ts'
import { measureRouting, routingCases } from './bench/routing.ts'
import { onRedis, onSidecars, type Service } from './bench/service.ts'
import {
  fullLoads,
  measureColdStart,
  measureFullLoad,
  measureInARow,
  measureLowRate,
  measureMemory,
  measureWarmStart,
} from './bench/service-cases.ts'
import { measureExpiry, measureLocks, measureWatches } from './bench/store.ts'
import { etcdVersion, floor, installedEtcd, type System, sidecar } from './bench/systems.ts'
import { incidents, measureTail, tailCases } from './bench/tail.ts'
import { loads, measureThroughput } from './bench/throughput.ts'
import { measureCommands, measureLoading, measureTransfers } from './bench/wallets.ts'
import { measureDelivered, measureDisk, measurePauses } from './bench/webhooks.ts'
import { measureLongWorkflow, measureWaiting } from './bench/workflows.ts'
import { etcdInZones, measureZones, sidecarsInZones, zoneCases } from './bench/zones.ts'
import { project } from './build/compile.ts'
import { buildPreviousRelease, commitOfRelease, previousRelease } from './harness/previous-release.ts'
import { whyNotAllProxies } from './harness/routed-cluster.ts'

interface Part {
  /** Explains the columns of the table. */
  readonly columns: string
  readonly measure: (systems: readonly System[]) => Promise<Measurement[]>
}

const options = readOptions(process.argv.slice(2))
const part = options.part === 'throughput' && options.load === 'application' ? 'application' : options.part
const partsWithCases = [
  'listeners',
  'application',
  'headline',
  'jobs',
  'clients',
  'machine',
  'webhooks',
  'store',
  'fleet',
  'history',
  'backups',
  'routing',
  'tail',
  'footprint',
  'zones',
]
const hasCases = partsWithCases.includes(part)
if (options.case !== undefined && (!hasCases || part === 'clients'))
  refuse(
    '--case without --load application, or --part listeners, headline, jobs, machine, webhooks, store, fleet, history, backups, routing, tail, footprint or zones',
  )
if (part === 'routing' && whyNotAllProxies())
  refuse('--part routing without its proxies: run "apt-get install haproxy nginx caddy"')
const usualRounds =
  { listeners: '3', 'fail-over': '50', jobs: '7', tail: '3', footprint: '3' }[part] ?? (hasCases ? '6' : '12')
const rounds = count('rounds', options.rounds ?? usualRounds)
// At the rate of the part tail, a regular snapshot comes every 25 seconds.
const usualSeconds =
  { listeners: '3', zones: '0.7', jobs: '1', headline: '1', tail: '26', footprint: '15' }[part] ??
  (hasCases ? '2' : '1')
const seconds = positive('seconds', options.seconds ?? usualSeconds)
const warmUpSeconds = positive(
  'warm-up',
  options['warm-up'] ?? { listeners: '5', zones: '1.5', tail: '7', footprint: '180' }[part] ?? '3',
)
const turns = { rounds, forMs: seconds * 1000, warmUpMs: warmUpSeconds * 1000 }
const delays = {
  hopMs: positiveOrZero('hop-ms', options['hop-ms'] ?? '0.75'),
  syncMs: positiveOrZero('sync-ms', options['sync-ms'] ?? '2'),
}
const hasDelays = part === 'zones' || (options['hop-ms'] ?? options['sync-ms']) !== undefined
const whyNoDelays = hasDelays ? prepareDelays() : null
if (whyNoDelays !== null) refuse(`delays between the nodes: ${whyNoDelays}`)
const usualClients = part === 'application' || part === 'webhooks' ? '256' : hasCases ? '64' : '1,64,256'
const clients = (options.clients ?? usualClients).split(',').map((text) => count('clients', text))
const size = options.size === undefined ? null : count('size', options.size)
const without = listOf(options.without ?? (part === 'headline' ? 'bullmq-replicas' : ''))
const cores = options.pin === undefined ? undefined : pinLoad(options.pin)
const ours: System = { ...sidecar('working tree', project), cores, profiles: pathOf(options.profile) }
const adapter: System = { ...ours, name: 'bullmq-adapter' }
const quickJobCases = [
  ...(Object.keys(fullLoads) as (keyof typeof fullLoads)[]),
  ...(['in-a-row', 'idle', 'cold', 'low-rate', 'drain', 'empty'] as const),
]
const jobCases = [
  ...quickJobCases,
  'memory',
  'backlog',
  'children',
  'turns',
  'five-steps',
  'many-steps',
  'messages',
] as const
const headlineCases = [...quickJobCases, 'clients', 'every-node'] as const
const wakeUpsColumn = 'wake-ups: how often the main threads of all nodes wake up for each job or call.'
const recoveryColumns =
  'join, restart: time until the node has caught up. p99: writes of 8 clients during the snapshot and the join. peak: memory of the leader.'
const parts: Readonly<Record<string, Part>> = {
  listeners: {
    columns: `Each case is bytes of a command : callers. per second, p50, p99: until all three listeners have a command.
µs: CPU time of one process per command.`,
    measure(systems) {
      const sidecars = systems.filter(({ checkout }) => checkout !== undefined)
      return measureListeners([...sidecars, ...etcd()], chosenCases([...listenerCases.keys()]), turns)
    },
  },
  throughput: {
    columns: 'µs: CPU time of one node per command. MiB: memory of one node.',
    measure(systems) {
      const kind = oneOf('load', options.load, loads)
      return measureThroughput(systems, { kind, clients, seconds, rounds })
    },
  },
  application: {
    columns:
      'µs: CPU time per call, of one node or of all clients. MiB: memory of the largest node, from the first round to the last.',
    measure: (systems) =>
      measureCases(Object.keys(applicationCases) as (keyof typeof applicationCases)[], (name) =>
        measureApplication(systems, name, clients, turns),
      ),
  },
  jobs: {
    columns: `jobs/s: from the first add to the last stored result. nodes µs, clients µs: CPU time per job of all servers, and of
all instances. MiB: memory of the largest server.
${wakeUpsColumn}`,
    measure: (systems) =>
      measureCases(jobCases, (name) => measureJobs(systems, name), jobCases.slice(0, Object.keys(fullLoads).length)),
  },
  headline: {
    columns: `µs: CPU time per job or call, of the named processes. MiB: memory of the largest server. start: time from an add to
the start of its job. \`npm run bench -- --help\` describes the cases.
${wakeUpsColumn}`,
    measure: (systems) =>
      measureCases(headlineCases, (name) => {
        if (name === 'clients') return measureClients(ours, slots(), turns, ['typescript', 'go'])
        if (name !== 'every-node') return measureJobs(systems, name)
        return measureApplication([...systems, ...etcd()], name, [256], turns)
      }),
  },
  clients: {
    columns: 'done/s: from the first add to the last stored result. µs: CPU time of one process per job.',
    measure: () => measureClients(hasDelays ? { ...ours, delays } : ours, slots(), turns),
  },
  zones: {
    columns: `all nodes: the mean of the three nodes' callers, with those of the leader.
Restate's leader calls its handlers without a hop.`,
    measure() {
      const titles = chosenCases(Object.keys(zoneCases) as (keyof typeof zoneCases)[])
      const servers = resolve(options.servers)
      const compared = [
        ...[ours, ...others].flatMap((system) => sidecarsInZones({ ...system, cores, delays })),
        ...etcd().map((system) => etcdInZones({ ...system, delays })),
        ...(without.includes('rabbitmq') ? [] : rabbitMqInZones(servers, cores, delays)),
        ...(without.includes('restate') ? [] : restateInZones(servers, cores, delays)),
      ]
      return measureZones(compared, titles, { ...turns, ...delays })
    },
  },
  machine: {
    columns: `µs: CPU time per command, of the named processes. block: the longest block of the event loop.
wait: the longest call during a snapshot. to load: the smallest heap limit with which the snapshot loads.
${wakeUpsColumn}`,
    measure: () =>
      measureCases(['counter', 'low-rate', 'entries', 'transfers', 'commands', 'loading'], (name) => {
        const [earlier, rows] = [others.map((system) => ({ ...system, cores })), size ?? 1_000_000]
        if (name === 'transfers') return measureTransfers(ours, earlier, { ...turns, rows, callers: slots() })
        if (name === 'commands') return measureCommands(rows, turns)
        if (name === 'loading') return measureLoading(rows)
        if (name === 'entries') return measureEntries(ours, size ?? 100_000, { ...turns, clients })
        const counters = [ours, ...earlier].map((system) => countersOn(system, 'defineMachine'))
        counters.push(...restate('counters'))
        if (name === 'low-rate') return measureSlowCalls(counters, size ?? 10, turns)
        const onHooks = countersOn({ ...ours, name: 'createHooks' }, 'createHooks')
        return measureQuickCalls([...counters, onHooks], name, { ...turns, clients })
      }),
  },
  webhooks: {
    columns: `In the case disk, all but the last system have listeners. In delivered, only the first has.
µs: CPU time per command. MiB: the largest node.
at once: the most instances that were taking a snapshot. snapshots: the fewest that one instance took.`,
    measure: (systems) =>
      measureCases(['every-node', 'delivered', 'disk', 'pauses'], (name) => {
        const earlier = others.map((system) => ({ ...system, cores }))
        if (name === 'delivered') return measureDelivered(ours, earlier, turns)
        if (name === 'disk') return measureDisk(ours, earlier, size ?? 1_000_000, Math.ceil(rounds / 3))
        if (name === 'pauses') return measurePauses([ours, ...earlier], size ?? 500, slots(), turns)
        return measureApplication(systems, name, clients, turns)
      }),
  },
  store: {
    columns: `CPU %: share of one core. new entries: growth of the log. events %: changes that one watch got as events; after
a reset, it got the current items instead. lag: time from the end of the load until all watches have a last write.`,
    measure: () =>
      measureCases(['expiry', 'locks', 'watches'], (name) => {
        if (name === 'expiry') return measureExpiry(ours, size ?? 1_000_000, turns)
        if (name === 'locks') return measureLocks(ours, size ?? 10_000, turns)
        return measureWatches(ours, size ?? 1_000, clients, turns)
      }),
  },
  fleet: {
    columns: 'µs: CPU time of one node per command. %: share of one core. other: a member that stands by.',
    measure: () =>
      measureCases(['connections', 'application', 'idle', 'join'], (name) => {
        if (name === 'idle') return measureIdle(size ?? 15)
        if (name === 'join') return measureJoin(ours, size ?? 100, rounds)
        return measureFleet(ours, name, size ?? 15, clients, turns)
      }),
  },
  history: {
    columns: `past MiB: the past segments of one node, which keeps none unless a fifth of its disk is free.
start: time until a single node leads. In the case restore, each line is a number of commands.`,
    measure(systems) {
      const sidecars = systems.filter(({ checkout }) => checkout !== undefined)
      return measureCases(['commands', 'start', 'restore'], (name) => {
        if (name === 'commands') return measureWithBackups(sidecars, slots(), { ...turns, rounds: 3 * rounds })
        if (name === 'start') return measureStart(sidecars, size ?? 1024, 3 * rounds)
        return measureRestore(ours, size ?? 100_000, rounds)
      })
    },
  },
  backups: {
    columns: `Each line of save and serve is the length of the node's log. node ms: CPU time of the node.
peak: memory of the command. past MiB: the node's past segments, which it keeps only while a fifth of its disk is free.`,
    measure: () => measureBackups(ours, chosenCases(backupCases), { minutes: size ?? 60, rounds }),
  },
  routing: {
    columns: `Times count from the fault. sent: when the last request that failed was sent. slow checks: each takes 300 ms.
The users send about 50 requests per second through each proxy, repeat none, and give up after 5 s.
Targets of the case faults: no failed request in a transfer or a restart. sent: 3000 ms after a fault of the node, and
4000 ms after one of the application. events(): 3000 ms.`,
    measure: () =>
      measureCases(routingCases, (name) =>
        measureRouting([ours, ...others], name, { replaySeconds: size ?? 60, rounds }),
      ),
  },
  tail: {
    columns: `Each write counts from its scheduled time, during the event and its aftermath. event s: the event alone.
failed: writes that got an error. elections: growth of the term.`,
    measure(systems) {
      const names = chosenCases(tailCases)
      const installed = etcd()
      if (installed.length > 0 && names.includes('backup') && spawnSync('etcdctl', ['version']).error !== undefined)
        refuse('--case backup without etcdctl: run "apt-get install etcd-client", or add --without etcd')
      const sidecars = systems.filter(({ checkout }) => checkout !== undefined)
      return measureTail([...sidecars, ...installed], names, { ...turns, megabytes: size })
    },
  },
  footprint: {
    columns: `MiB: anonymous memory of the largest node. MiB later: the same, ${seconds} s after the burst. CPU ms: of all three nodes.
node ms: CPU time of one restart. status ms: CPU time of \`raft-sidecar status\` beyond that of Node.js itself.
long pauses: garbage collections of all nodes that took over 50 ms. slow writes: commands that took over 50 ms.`,
    measure(systems) {
      const sidecars = systems.filter(({ checkout }) => checkout !== undefined)
      const plan = { rounds, forMs: turns.forMs, settleMs: turns.warmUpMs }
      const measure = (name: string) =>
        name === 'hour'
          ? measureSlowLoad(sidecars, 60_000 * (size ?? 60))
          : measureFootprint([...sidecars, ...etcd()], { ...plan, isIdleOnly: name === 'idle' })
      return measureCases(['node', 'idle', 'hour'], measure, ['node'])
    },
  },
  'fail-over': {
    columns:
      'Time until a client of another node can write. all started: measured from the moment when the last node accepts connections.',
    measure: (systems) => measureFailOver(systems, rounds),
  },
  log: {
    columns: recoveryColumns,
    measure: (systems) => measureRecovery(systems, 'log', count('writes', options.writes ?? '500000'), rounds),
  },
  snapshots: {
    columns: recoveryColumns,
    measure: (systems) => measureRecovery(systems, 'snapshots', count('writes', options.writes ?? '100000'), rounds),
  },
}
const { columns, measure } = parts[oneOf('part', part, Object.keys(parts))] as Part
// The exit handlers of the clusters end their processes, and a second signal must not interrupt that.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => process.exit(1))
// Each cluster and each server has such a handler.
process.setMaxListeners(0)

const against =
  part === 'headline' && options.against.length === 0 ? [commitOfRelease(previousRelease)] : options.against
const others: System[] = []
for (const checkout of against) {
  const other = await buildCheckout(checkout)
  others.push({ ...other, profiles: ours.profiles && join(ours.profiles, other.name) })
}
const systems: System[] = [ours, ...others]
if (!without.includes('floor')) systems.push(floor)
if (part === 'application' || !hasCases) systems.push(...etcd())

const all = await measure(systems.map((system) => ({ ...system, cores })))
const { kept: measurements, remarks } = withoutDisturbedRounds(all)
const names = systems.map(({ name }) => name)
const results = [...new Set(measurements.map((one) => one.case))].flatMap((name) => {
  // The systems take turns in changing order, so only the first round has the right one, even if it was disturbed.
  const order = all.filter((one) => one.case === name.replace(/^!/, '')).map(({ system }) => system)
  const own = measurements.filter((one) => one.case === name)
  return summarize(own, [...new Set([...names, ...order])], order[0] === 'typescript')
})
const ratio = results.some(({ system }) => system === 'typescript')
  ? 'the first line ÷ the line above it. For the clients, it is the line above ÷ typescript'
  : 'the first line ÷ the line above it'
if (part === 'fail-over' || part === 'routing') console.log(`${distributions(measurements, names)}\n\n${columns}`)
else console.log(`${table(results)}\n\nMedians ± noise. ratio: ${ratio}.\n${columns}`)
if (all.some(({ system }) => system === 'etcd')) console.log(`etcd ${etcdVersion()}, Node.js ${process.versions.node}.`)
if (part === 'listeners') for (const burst of bursts(measurements, ours.name)) console.log(burst)
if (hasDelays) console.log(`Through a follower, with ${delays.hopMs} ms a hop and ${delays.syncMs} ms a sync.`)
for (const { case: name, ratios } of summarize(measurements, [ours.name, adapter.name], true)) {
  const share = ratios['jobs/s']?.median.toFixed(2)
  if (share !== undefined) console.log(`${name}: BullMQ on sidecars does ${share} × the jobs of our own client.`)
}
for (const { name } of others) console.log(differences(results, name))
for (const remark of remarks) console.log(remark)
if (part === 'tail') for (const incident of incidents(all)) console.log(incident)
if (options.json !== undefined) {
  const machine = { node: process.version, cpu: cpus()[0]?.model, cores: cpus().length }
  const commits = [project, ...against].map((given) => (existsSync(given) ? commitOf(given) : given))
  const report = { date: new Date(), machine, commits, options, results, measurements: all }
  writeFileSync(options.json, JSON.stringify(report, null, 2))
}

function measureJobs(systems: readonly System[], name: (typeof jobCases)[number]): Promise<Measurement[]> {
  const sidecars = systems.filter(({ checkout }) => checkout !== undefined)
  // The backend for BullMQ is compared only by its rate.
  const services = (hasAdapter = false) => contenders(sidecars, hasAdapter && !without.includes(adapter.name))
  const onlyNodes = sidecars.map((system) => onSidecars(system, 'raft-sidecar', options['with-options']))
  if (name === 'in-a-row') return measureInARow(onlyNodes, 5 * turns.forMs)
  if (name === 'memory') return measureMemory(services(), 5 * turns.forMs, 1000 * (size ?? 120))
  if (name === 'idle') return measureWarmStart(services(), turns)
  if (name === 'cold') return measureColdStart(services(), Math.ceil(rounds / 2))
  if (name === 'low-rate') return measureLowRate(services(), size ?? 10, turns)
  if (name === 'drain') return measureDrain(sidecars, size ?? 300_000, slots(), rounds)
  if (name === 'backlog') return measureBacklog(ours, others[0] ?? null, size ?? 1_000_000, slots(), turns)
  if (name === 'children') return measureChildren(ours, size ?? 10_000, slots(), rounds)
  if (name === 'turns') return measureTurns(ours, size ?? 1_000_000, slots(), rounds)
  if (name === 'five-steps') {
    const workflows = sidecars.map((system) => workflowsOn(system, Math.max(...clients)))
    return measureQuickCalls([...workflows, ...restate('workflows')], name, { ...turns, clients })
  }
  if (name === 'many-steps') return measureLongWorkflow(ours, size ?? 1000, rounds)
  if (name === 'messages') return measureWaiting(ours, size ?? 100_000, slots())
  if (name === 'empty') return measureEmptyNode(sidecars, rounds)
  return measureFullLoad(services(true), name, turns)
}

function contenders(sidecars: readonly System[], hasAdapter: boolean): Contender<Service>[] {
  const hasOptions = options['with-options']
  return [
    ...sidecars.map((system) => onSidecars(system, 'raft-sidecar', hasOptions)),
    ...(hasAdapter ? [onSidecars(adapter, 'bullmq-adapter', hasOptions)] : []),
    ...installedRedis(pathOf(options.packages) ?? project, without).map((redis) => onRedis(redis, cores, hasOptions)),
    ...(without.includes('rabbitmq') || hasOptions ? [] : installedRabbitMq(resolve(options.servers), cores)),
  ]
}

function restate(kind: 'counters' | 'workflows'): Contender<Callers>[] {
  return without.includes('restate') ? [] : installedRestate(resolve(options.servers), kind, cores)
}

function etcd(): System[] {
  if (without.includes('etcd')) return []
  const installed = installedEtcd()
  if (installed !== null) return [{ ...installed, cores }]
  console.log('etcd is left out because it is not installed: run "apt-get install etcd-server"')
  return []
}

function slots(): number {
  return clients.length === 1 ? Number(clients[0]) : refuse(`several numbers of --clients for ${part}`)
}

async function measureCases<Name extends string>(
  known: readonly Name[],
  measure: (name: Name) => Promise<Measurement[]>,
  byDefault = known,
): Promise<Measurement[]> {
  const measurements: Measurement[] = []
  for (const name of chosenCases(known, byDefault)) measurements.push(...(await measure(name)))
  return measurements
}

function chosenCases<Name extends string>(known: readonly Name[], byDefault = known): readonly Name[] {
  return options.case?.split(',').map((name) => oneOf('case', name.trim(), known)) ?? byDefault
}

/** Pins this process, and with it the programs that it starts. Returns the cores of the nodes. */
function pinLoad(text: string): string[] {
  const lists = text.split('/')
  // Trying each list shows that its cores exist. The last one stays.
  if (lists.length === 4 && lists.every((cores) => pin(process.pid, cores))) return lists.slice(0, 3)
  return refuse(`--pin ${text}: it needs taskset, and four lists of cores that this machine has`)
}

function pathOf(given: string | undefined): string | undefined {
  return given === undefined ? undefined : resolve(given)
}

function commitOf(directory: string): string {
  return spawnSync('git', ['describe', '--always', '--dirty'], { cwd: directory, encoding: 'utf8' }).stdout.trim()
}

/** `given` is a directory or a commit. */
async function buildCheckout(given: string): Promise<System> {
  if (!existsSync(given)) {
    const { directory } = await buildPreviousRelease(given).catch((error: Error) =>
      refuse(`--against ${given}: it is not a directory, or a commit that can be built. ${error.message.trim()}`),
    )
    return sidecar(given.slice(0, 8), directory)
  }
  const directory = resolve(given)
  const build = () => spawnSync('npm', ['run', '--silent', 'build'], { cwd: directory, stdio: ['ignore', 2, 2] })
  if (options['no-build'] || build().status === 0) return sidecar(basename(directory), directory)
  console.error(`Cannot build ${directory}. If its packages are missing, run "npm ci" there.`)
  process.exit(1)
}

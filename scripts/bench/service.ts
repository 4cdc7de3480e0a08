// Jobs as teams deploy them: three instances of a service, each of which adds and works through its own sidecar.
// The same instances run beside them with BullMQ, on Redis and on sidecars. A measurement counts only if every job ran
// exactly once.

import { setTimeout as pause } from 'node:timers/promises'
import { project } from '../build/compile.ts'
import { cpuMs, memoryMiB } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { servedOf } from './load.ts'
import { profile } from './profiles.ts'
import { Program } from './program.ts'
import type { Instance, Setup } from './programs/instance.ts'
import type { Redis } from './redis.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'

interface Case {
  readonly bytes: number
  /** Adds at a time in each instance. */
  readonly callers: number
  /** Pause after each add. It is long enough for a queue to finish one job before it gets the next. */
  readonly pauseMs?: number
}

export const serviceCases = {
  '128:1': { bytes: 128, callers: 1 },
  '128:20': { bytes: 128, callers: 20 },
  '2048:20': { bytes: 2048, callers: 20 },
  '32768:4': { bytes: 32_768, callers: 4 },
  idle: { bytes: 128, callers: 1, pauseMs: 30 },
} satisfies Record<string, Case>

interface Subject {
  readonly name: string
  readonly instances: readonly Program<Instance>[]
  /** Process ids of the nodes, or of the Redis servers. */
  readonly servers: readonly number[]
  readonly cluster?: Cluster
}

/** Jobs that each instance runs at a time. */
const slots = 20
/** More jobs than one instance adds in one turn. */
const numbersPerTurn = 1e7
/** Time for the system before to end its work in the background, such as a snapshot. */
const settleMs = 100
let nextNumber = 1e9

/** Each case starts its own servers, so that their memory and their warm-up do not depend on the cases before. */
export function measureService(
  systems: readonly System[],
  withAdapter: System | null,
  others: readonly Redis[],
  title: keyof typeof serviceCases,
  hasOptions: boolean,
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  const load: Case = serviceCases[title]
  return inScope(async (own) => {
    const setup = { bytes: load.bytes, slots, hasOptions }
    const subjects: Subject[] = []
    for (const system of systems) {
      if (system.checkout !== undefined)
        subjects.push(
          await startSidecars(own, system, { ...setup, library: 'raft-sidecar', directory: system.checkout }),
        )
    }
    if (withAdapter !== null)
      subjects.push(await startSidecars(own, withAdapter, { ...setup, library: 'bullmq-adapter', directory: project }))
    for (const { name, packages, start } of others) {
      const { port, pids } = await start(own, systems[0]?.cores)
      const setups = [port, port, port].map((port) => ({ ...setup, library: name, directory: packages, port }))
      subjects.push({ name, servers: pids, instances: await startInstances(own, setups) })
    }
    for (const subject of subjects) await run(subject, { ...load, pauseMs: 0 }, warmUpMs)
    const measurements = await measureInTurn(subjects, new Map([[title, load]]), rounds, async (subject) => {
      await pause(settleMs)
      return await run(subject, load, forMs)
    })
    // Only the last round has the peak, because it is one value for the whole life of a process.
    const peaks = new Map(subjects.map(({ name, servers }) => [name, servers.map((pid) => memoryMiB(pid).peak)]))
    for (const subject of subjects) {
      const { cluster, instances } = subject
      const clients = { instance: instances[0]?.pid ?? Number.NaN }
      if (cluster !== undefined) await profile(cluster, title, clients, (forMs) => run(subject, load, forMs))
    }
    return measurements.map((one) =>
      one.round < rounds
        ? one
        : { ...one, figures: { ...one.figures, 'peak MiB': Math.max(...(peaks.get(one.system) ?? [])) } },
    )
  })
}

async function startSidecars(own: Own, system: System, setup: Omit<Setup, 'port'>): Promise<Subject> {
  const cluster = own(await Cluster.start(system))
  await cluster.leader()
  const setups = cluster.nodes.map(({ apiPort }): Setup => ({ ...setup, port: apiPort }))
  const servers = cluster.nodes.map((node) => cluster.pid(node))
  return { name: system.name, cluster, servers, instances: await startInstances(own, setups, system) }
}

async function startInstances(own: Own, setups: readonly Setup[], system?: System): Promise<Program<Instance>[]> {
  const instances: Program<Instance>[] = []
  for (const setup of setups)
    instances.push(own(await Program.start<Instance>('instance', [JSON.stringify(setup)], system)))
  // An instance answers when its worker is ready.
  for (const instance of instances) await instance.call('finish', null)
  return instances
}

async function run(
  { name, instances, servers }: Subject,
  { callers, pauseMs = 0 }: Case,
  forMs: number,
): Promise<Figures> {
  const sumMs = (pids: readonly number[]) => pids.reduce((sum, pid) => sum + cpuMs(pid), 0)
  const clocks = () => ({
    nodes: sumMs(servers),
    clients: sumMs(instances.map(({ pid }) => pid)),
    wall: performance.now(),
  })
  const before = clocks()
  const added = await Promise.all(
    instances.map(async (instance) => {
      nextNumber += numbersPerTurn
      const firstNumber = nextNumber
      const { requests } = await instance.call('add', { callers, forMs, pauseMs, firstNumber })
      return { firstNumber, count: requests }
    }),
  )
  await instances[0]?.call('finish', null)
  const after = clocks()
  const started = await Promise.all(instances.map((instance) => instance.call('takeStarted', null)))
  const numbers = started.flatMap(({ numbers }) => numbers)
  assertEachRanOnce(name, added, numbers)
  if (pauseMs > 0) {
    const waitsMs = started.flatMap(({ waitsMs }) => waitsMs)
    const { p50Ms, p99Ms } = servedOf(waitsMs, 0)
    return { 'start p50 ms': p50Ms, 'start p99 ms': p99Ms }
  }
  const perJobUs = (clock: keyof typeof after) => (1000 * (after[clock] - before[clock])) / numbers.length
  return { 'jobs/s': 1e6 / perJobUs('wall'), 'nodes µs': perJobUs('nodes'), 'clients µs': perJobUs('clients') }
}

export function assertEachRanOnce(
  system: string,
  added: readonly { readonly firstNumber: number; readonly count: number }[],
  started: readonly number[],
): void {
  const left = new Set(
    added.flatMap(({ firstNumber, count }) => Array.from({ length: count }, (_, at) => firstNumber + at)),
  )
  for (const number of started) {
    if (!left.delete(number)) throw new Error(`${system} ran job ${number} twice, or without an add`)
  }
  if (left.size > 0) throw new Error(`${system} did not run ${left.size} of its jobs`)
}

// The job queue: beside BullMQ and pg-boss, and with many waiting jobs beside itself with few.

import { setTimeout as pause } from 'node:timers/promises'
import { project } from '../build/compile.ts'
import { cpuMs } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { servedOf } from './load.ts'
import type { OtherQueue } from './other-queues.ts'
import { profile } from './profiles.ts'
import { Program } from './program.ts'
import type { Library, QueueUser } from './programs/queue-user.ts'
import { builtClient } from './programs/serve.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'
import { commandBytes, measureCalls, memoryOf } from './throughput.ts'

interface Subject {
  readonly name: string
  readonly adder: Program<QueueUser>
  readonly worker: Program<QueueUser>
  readonly cluster?: Cluster
}

/** Long enough for a queue to finish one job before it gets the next. */
const idlePauseMs = 10
const fewJobs = 1_000

export async function addAndWork({ adder, worker }: Subject, slots: number, forMs: number): Promise<Figures> {
  const before = { adder: cpuMs(adder.pid), worker: cpuMs(worker.pid), ms: performance.now() }
  const { requests, perSecond } = await adder.call('add', { callers: slots, forMs, pauseMs: 0 })
  await worker.call('finish', requests)
  return {
    'done/s': (1000 * requests) / (performance.now() - before.ms),
    'added/s': perSecond,
    'adder µs': (1000 * (cpuMs(adder.pid) - before.adder)) / requests,
    'worker µs': (1000 * (cpuMs(worker.pid) - before.worker)) / requests,
  }
}

/**
 * One process adds, and one works. Both have `slots` jobs in progress. Both use the leader, or each uses a follower.
 */
export function measureQueues(
  systems: readonly (System & { readonly library?: Library })[],
  others: readonly OtherQueue[],
  slots: number,
  through: 'leader' | 'followers',
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  const busy = (subject: Subject, forMs: number) => addAndWork(subject, slots, forMs)

  async function idle({ adder, worker }: Subject, forMs: number): Promise<Figures> {
    const { requests } = await adder.call('add', { callers: 1, forMs, pauseMs: idlePauseMs })
    const { p50Ms, p99Ms } = await worker.call('finish', requests)
    return { 'start p50 ms': p50Ms, 'start p99 ms': p99Ms }
  }

  return inScope(async (own) => {
    /** The worker uses the first port, and the adder the last one. */
    async function startUsers(library: Library, directory: string, ports: readonly number[], system?: System) {
      const start = async (port = 0) =>
        own(await Program.start<QueueUser>('queue-user', [library, directory, port], system))
      const worker = await start(ports[0])
      await worker.call('work', slots)
      return { worker, adder: await start(ports.at(-1)) }
    }

    const subjects: Subject[] = []
    for (const system of systems) {
      if (system.checkout === undefined) continue
      const cluster = own(await Cluster.start(system))
      const leader = await cluster.leader()
      const nodes = through === 'leader' ? [leader] : cluster.nodes.filter((node) => node !== leader)
      const ports = nodes.map(({ apiPort }) => apiPort)
      subjects.push({
        name: system.name,
        cluster,
        ...(await startUsers(system.library ?? 'raft-sidecar', system.checkout, ports, system)),
      })
    }
    for (const { name, packages, start } of others) {
      // The single server gets the cores of all three nodes.
      const port = await start(own, systems[0]?.cores?.join(','))
      subjects.push({ name, ...(await startUsers(name, packages, [port])) })
    }
    for (const subject of subjects) await busy(subject, warmUpMs)
    const prefix = through === 'leader' ? '' : 'followers, '
    const cases = new Map([
      [`${prefix}${slots} at a time`, busy],
      [`${prefix}idle queue`, idle],
    ])
    const measurements = await measureInTurn(subjects, cases, rounds, (subject, measure) => measure(subject, forMs))
    for (const subject of subjects) {
      const { cluster, adder, worker } = subject
      if (cluster !== undefined)
        await profile(cluster, `${prefix}jobs`, { adder: adder.pid, worker: worker.pid }, (forMs) =>
          busy(subject, forMs),
        )
    }
    return measurements
  })
}

/** Without another checkout, the backlog is measured beside a short one. */
export function measureBacklog(
  system: System,
  other: System | null,
  jobs: number,
  slots: number,
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const many = await startBacklog(own, system, other === null ? 'many' : system.name, jobs, slots)
    const subjects = [
      many,
      await startBacklog(own, other ?? system, other?.name ?? 'few', other === null ? fewJobs : jobs, slots),
    ]
    const memory = (title: string) =>
      measureInTurn(subjects, new Map([[title, null]]), 1, ({ cluster }) => memoryOf(cluster))
    const filled = await memory('jobs waiting')
    for (const { run } of subjects) await run(warmUpMs)
    const costs = await measureInTurn(subjects, new Map([['add and take', null]]), rounds, ({ run }) => run(forMs))
    const used = await memory('after the load')
    await profile(many.cluster, 'backlog', {}, many.run)
    return [...filled, ...costs, ...used]
  })
}

async function startBacklog(own: Own, system: System, label: string, jobs: number, slots: number) {
  const cluster = own(await Cluster.start(system))
  const leader = await cluster.leader()
  const queue = own(builtClient(system.checkout ?? project, leader.apiPort)).queue<string, void>('bench')
  const data = 'x'.repeat(commandBytes - 2)
  for (let left = jobs; left > 0; left -= fewJobs) await queue.addMany(new Array(Math.min(left, fewJobs)).fill(data))
  await cluster.settle()

  /** Each job adds another one, so the number of waiting jobs stays the same. */
  async function cycle(forMs: number) {
    const latenciesMs: number[] = []
    const beganMs = performance.now()
    const addAnother = async () => {
      const calledMs = performance.now()
      await queue.add(data)
      latenciesMs.push(performance.now() - calledMs)
    }
    const worker = queue.work(addAnother, { slots, stopOnSignals: false })
    await pause(forMs)
    await worker.stop()
    return servedOf(latenciesMs, performance.now() - beganMs)
  }

  const run = (forMs: number) => measureCalls(cluster, leader, process.pid, () => cycle(forMs))
  return { name: `${label}: ${jobs.toLocaleString('en')}`, cluster, run }
}

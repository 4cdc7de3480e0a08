// The job queue with many waiting jobs: what they cost, and how quickly they drain.

import { setTimeout as pause } from 'node:timers/promises'
import { project } from '../build/compile.ts'
import { cpuMs } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { servedOf } from './load.ts'
import { profile } from './profiles.ts'
import { builtClient } from './programs/serve.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'
import { commandBytes, measureCalls, memoryOf } from './throughput.ts'

const fewJobs = 1_000
const data = 'x'.repeat(commandBytes - 2)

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

/** One worker runs all jobs of a backlog, an equal part in each round. */
export function measureDrain(
  systems: readonly System[],
  jobs: number,
  slots: number,
  rounds: number,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = []
    for (const system of systems) subjects.push({ name: system.name, ...(await fill(own, system, jobs)) })
    const part = Math.floor(jobs / rounds)
    const measurements = await measureInTurn(subjects, new Map([['drain', null]]), rounds, async (subject) => {
      // A worker may start some more jobs than it should, and the last round gets the rest.
      return await drain(subject, Math.min(part, (await subject.queue.info()).waiting), slots)
    })
    for (const system of systems.filter(({ profiles }) => profiles !== undefined)) {
      const subject = await fill(own, system, jobs)
      await profile(subject.cluster, 'drain', {}, () => drain(subject, jobs, slots))
    }
    return measurements
  })
}

async function drain(
  { cluster, queue }: Awaited<ReturnType<typeof fill>>,
  jobs: number,
  slots: number,
): Promise<Figures> {
  const nodesMs = () => cluster.nodes.reduce((sum, node) => sum + cpuMs(cluster.pid(node)), 0)
  const before = { nodesMs: nodesMs(), workerMs: cpuMs(process.pid), wallMs: performance.now() }
  let started = 0
  await new Promise((resolve) => {
    const count = () => void (++started === jobs && resolve(worker.stop()))
    const worker = queue.work(count, { slots, stopOnSignals: false })
  })
  return {
    'jobs/s': (1000 * started) / (performance.now() - before.wallMs),
    'nodes µs': (1000 * (nodesMs() - before.nodesMs)) / started,
    'clients µs': (1000 * (cpuMs(process.pid) - before.workerMs)) / started,
  }
}

async function fill(own: Own, system: System, jobs: number) {
  const cluster = own(await Cluster.start(system))
  const leader = await cluster.leader()
  const queue = own(builtClient(system.checkout ?? project, leader.apiPort)).queue<string, void>('bench')
  for (let left = jobs; left > 0; left -= fewJobs) await queue.addMany(new Array(Math.min(left, fewJobs)).fill(data))
  await cluster.settle()
  return { cluster, leader, queue }
}

async function startBacklog(own: Own, system: System, label: string, jobs: number, slots: number) {
  const { cluster, leader, queue } = await fill(own, system, jobs)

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

  const run = (forMs: number) => measureCalls(cluster, leader, [process.pid], () => cycle(forMs))
  return { name: `${label}: ${jobs.toLocaleString('en')}`, cluster, run }
}

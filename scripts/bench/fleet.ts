// What members without a vote cost: five nodes alone beside five with others, and a node that joins a large store.

import { setTimeout as pause } from 'node:timers/promises'
import { cpuMs } from '../harness/process-usage.ts'
import { ClusterProcesses, type SidecarProcess } from '../harness/processes.ts'
import { until } from '../harness/until.ts'
import { Load, loadFor, type Served } from './load.ts'
import { Program } from './program.ts'
import type { Application } from './programs/application.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { Request, System } from './systems.ts'
import { commandBytes, keys } from './throughput.ts'

const voters = 5
/** V8 compiles and collects garbage for minutes after a start, because an idle node runs its code so rarely. */
const idleAfterMs = 300_000
const idleForMs = 20_000
const valueBytes = 1000

interface Subject {
  readonly name: string
  readonly cluster: ClusterProcesses
}

/** `kind`: plain connections, or one application with the client. */
export function measureFleet(
  system: System,
  kind: 'connections' | 'application',
  others: number,
  clients: readonly number[],
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = []
    for (const subject of await startBoth(own, others)) {
      const { apiPort } = await subject.cluster.leader()
      const request = (number: number) => (system.requests.commands as Request)(number % keys, commandBytes)
      const client =
        kind === 'application' && own(await Program.start<Application>('application', [`${system.checkout}`, apiPort]))
      const run = (callers: number, forMs: number): Promise<Served> =>
        client
          ? client.call('run', { call: 'propose', callers, forMs, keys, bytes: commandBytes })
          : loadFor(apiPort, callers, request, forMs)
      await run(Math.max(...clients), warmUpMs)
      subjects.push({ ...subject, run })
    }
    const cases = new Map(clients.map((count) => [`${kind} ${count}`, count]))
    return await measureInTurn(subjects, cases, rounds, async ({ cluster, run }, callers) => {
      const spent = await countCpuMs(cluster)
      const { requests, perSecond, p99Ms } = await run(callers, forMs)
      // Work that the other members put off would otherwise count for nothing, and disturb the next measurement.
      await untilCaughtUp(cluster)
      return { 'per second': perSecond, 'p99 ms': p99Ms, ...spent('µs', 1000 / requests) }
    })
  })
}

export function measureIdle(others: number): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = await startBoth(own, others)
    await pause(idleAfterMs)
    return await measureInTurn(subjects, new Map([['idle', null]]), 1, async ({ cluster }) => {
      const spent = await countCpuMs(cluster)
      await pause(idleForMs)
      return spent('%', 100 / idleForMs)
    })
  })
}

/** Time from the start of a process until it stands by, with the store loaded. */
export function measureJoin(system: System, megabytes: number, rounds: number): Promise<Measurement[]> {
  return inScope(async (own) => {
    const cluster = await start(own, voters + rounds, voters)
    const request = (number: number) => (system.requests.keys as Request)(number, valueBytes)
    await new Load((await cluster.leader()).apiPort, 64, request, (megabytes * 1e6) / valueBytes).end()
    for (const { id, apiUrl } of cluster.sidecars.slice(0, voters)) {
      await cluster.caughtUp(id)
      await (await fetch(`${apiUrl}/v1/snapshot`, { method: 'POST' })).text()
    }
    const waiting = cluster.sidecars.slice(voters)
    return await measureInTurn([system], new Map([['join', null]]), rounds, async () => {
      const { id } = waiting.shift() as SidecarProcess
      const startedMs = performance.now()
      cluster.start(id)
      const { snapshot } = await until(`${id} to stand by`, async () => {
        const status = await cluster.status(id)
        const own = status?.members.find(({ self }) => self)
        return own?.role === 'standby' && status?.storeIndex === status?.commitIndex && status
      })
      const seconds = (performance.now() - startedMs) / 1000
      await cluster.kill(id)
      return { 'snapshot MB': (snapshot?.sizeBytes ?? 0) / 1e6, 'stands by s': seconds }
    })
  })
}

/** Asks only the leader, because a member that serves requests is not idle, and fetches the log more often. */
async function untilCaughtUp(cluster: ClusterProcesses): Promise<void> {
  const { id } = await cluster.leader()
  const { commitIndex = 0 } = (await cluster.status(id)) ?? {}
  await until('all members to catch up', async () => {
    await pause(250)
    return (await cluster.status(id))?.members.every(({ matchIndex }) => (matchIndex ?? 0) >= commitIndex)
  })
}

async function startBoth(own: Own, others: number): Promise<readonly Subject[]> {
  return [
    { name: `${voters} and ${others} others`, cluster: await start(own, voters + others, voters + others) },
    { name: `${voters} alone`, cluster: await start(own, voters, voters) },
  ]
}

/** Prepares `size` nodes with the default settings, and starts the first `running` of them. */
async function start(own: Own, size: number, running: number): Promise<ClusterProcesses> {
  const env = () => ({ SEGMENT_BYTES: '16MiB', LOG_LEVEL: 'warn' })
  const cluster = own(await ClusterProcesses.start({ size, founders: voters, env }))
  process.once('exit', () => {
    for (const { id } of cluster.sidecars) cluster.signal(id, 'SIGKILL')
  })
  await cluster.serve()
  for (const { id } of cluster.sidecars.slice(voters, running)) cluster.start(id)
  await until('all nodes to have their role', async () => {
    const { members = [] } = (await cluster.status((await cluster.leader()).id)) ?? {}
    return members.filter(({ role }) => role !== 'joining').length === running
  })
  return cluster
}

/** Returns a function that says how much CPU time a node of each role has used since, multiplied by `factor`. */
async function countCpuMs(cluster: ClusterProcesses): Promise<(unit: string, factor: number) => Figures> {
  const leader = await cluster.leader()
  const { members = [] } = (await cluster.status(leader.id)) ?? {}
  const spentMs = (id: string) => cpuMs(cluster.get(id).child?.pid ?? 0)
  const before = new Map(members.map(({ id }) => [id, spentMs(id)]))
  return (unit, factor) => {
    const mean = (role: string) => {
      const ids = members.filter((member) => (member.leader ? 'leader' : member.role) === role).map(({ id }) => id)
      return (factor * ids.reduce((sum, id) => sum + spentMs(id) - (before.get(id) ?? 0), 0)) / ids.length
    }
    return {
      [`leader ${unit}`]: mean('leader'),
      [`follower ${unit}`]: mean('voter'),
      [`other ${unit}`]: mean('standby'),
    }
  }
}

// The slowest writes through a follower, at a fixed rate, during an event such as a backup. The clusters of all systems
// stay up between their turns, but only one of them has work at a time.

import { randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../harness/until.ts'
import type { Cluster } from './cluster.ts'
import { accepts, connects } from './connection.ts'
import { ConnectionPool } from './connection-pool.ts'
import { realClock, writeDuring } from './fixed-rate.ts'
import { loadFor, servedOf } from './load.ts'
import { flushDisk, operationTimeoutMs, operatorOf, runCommand, takeSnapshot } from './operators.ts'
import { profile } from './profiles.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope } from './scope.ts'
import type { Node, System } from './systems.ts'
import { portOf, type Subject, startMachine, startStore } from './tail-subjects.ts'

export const tailCases = ['empty', 'backup', 'rejoin', 'snapshot', 'compare'] as const
type Case = (typeof tailCases)[number]

/** `forMs` is the length of the case `empty`. The other cases last as long as their events. */
interface Plan extends Turns {
  /** Size of the full store and of the machine. Null for their usual sizes. */
  readonly megabytes: number | null
}

interface Roles {
  readonly leader: Node
  /** The follower that gets the writes. */
  readonly follower: Node
  readonly other: Node
}

type Event = () => Promise<unknown>

const rate = { perSecond: 200, clock: realClock }
/** Writes that do not count. They wake a cluster that has waited for its turn, and give a snapshot something new. */
const leadInMs = 500
/** Writes still count for this long after an event, because a node then deletes its old snapshot. */
const aftermathMs = 3_500

export async function measureTail(
  systems: readonly System[],
  chosen: readonly Case[],
  plan: Plan,
): Promise<Measurement[]> {
  const sidecars = systems.filter(({ checkout }) => checkout !== undefined)
  // The cases of a group share their clusters, because filling takes long.
  const groups = [
    { cases: ['empty'], able: systems, start: startStore, megabytes: 0 },
    { cases: ['backup', 'rejoin'], able: systems, start: startStore, megabytes: plan.megabytes ?? 300 },
    { cases: ['snapshot', 'compare'], able: sidecars, start: startMachine, megabytes: plan.megabytes ?? 50 },
  ] as const
  const measurements: Measurement[] = []
  for (const { cases, able, start, megabytes } of groups) {
    const names = cases.filter((name) => chosen.includes(name))
    if (names.length === 0) continue
    await inScope(async (own) => {
      const subjects: Subject[] = []
      for (const system of able) {
        console.log(`Starting ${system.name} with ${megabytes} MB, for ${names.join(' and ')}`)
        const subject = await start(own, system, megabytes)
        await loadFor(portOf(subject, await subject.cluster.follower()), 3, subject.request, plan.warmUpMs)
        await subject.cluster.settle()
        subjects.push(subject)
      }
      for (const name of names) {
        const measure = (subject: Subject) =>
          measureTurn(subject, name, plan).catch((cause) => {
            // measureInTurn would only leave out a turn in which a node has refused the event.
            throw new Error(`Cannot measure the case ${name} on ${subject.name}`, { cause })
          })
        measurements.push(...(await measureInTurn(subjects, new Map([[name, null]]), plan.rounds, measure)))
        for (const subject of subjects) await profileTurn(subject, name, plan)
      }
    })
  }
  return measurements
}

/** A sentence for each turn with failed writes or an election, which the medians would hide. */
export function incidents(measurements: readonly Measurement[]): string[] {
  return measurements.flatMap(({ case: name, system, round, figures: { failed, elections } }) =>
    failed || elections
      ? [`WARNING: ${name}, ${system}, round ${round}: failed writes: ${failed}, elections: ${elections}.`]
      : [],
  )
}

async function measureTurn(subject: Subject, name: Case, { forMs }: Plan): Promise<Figures> {
  const { cluster } = subject
  const roles = await rolesOf(cluster)
  const term = () => operatorOf(cluster).term(roles.follower)
  const termBefore = await term()
  const event = name === 'empty' ? () => pause(forMs) : await prepareEvent(cluster, name, roles)
  let eventMs = Number.NaN
  const { latenciesMs, errors } = await underLoad(subject, roles.follower, async () => {
    const beganMs = performance.now()
    await event()
    eventMs = performance.now() - beganMs
    if (name !== 'empty') await pause(aftermathMs)
  })
  const { p50Ms, p99Ms, longestMs } = servedOf(latenciesMs, eventMs)
  const figures = {
    'p50 ms': p50Ms,
    'p99 ms': p99Ms,
    'max ms': longestMs,
    ...(name !== 'empty' && { 'event s': eventMs / 1000 }),
    failed: errors.length,
    elections: (await term()) - termBefore,
  }
  const cells = Object.entries(figures).map(([title, value]) => `${title} ${Number(value.toFixed(1))}`.padEnd(15))
  console.log(`${name.padEnd(10)}${subject.name.padEnd(16)}${cells.join('').trimEnd()}`)
  if (errors.length > 0) console.log(`  The first failed write: ${errors[0]}`)
  return figures
}

/** Repeats the event with the profiler on, if the system has a directory for profiles. */
async function profileTurn(subject: Subject, name: Case, { forMs }: Plan): Promise<void> {
  const { cluster, instances } = subject
  if (cluster.system.profiles === undefined) return
  const roles = await rolesOf(cluster)
  const event = name === 'empty' ? () => pause(forMs) : await prepareEvent(cluster, name, roles)
  const instance = instances.get(roles.follower)
  await underLoad(subject, roles.follower, async () => {
    if (name !== 'rejoin') return await profile(cluster, name, instance ? { instance: instance.pid } : {}, event)
    const joined = event()
    // The profiler's signal would end a process that has only just started.
    await until('the empty node to listen', () => connects(roles.other.apiPort))
    await profile(cluster, name, { joining: cluster.pid(roles.other) }, () => joined)
  })
}

/** Each turn has a new pool, so it cannot use the connections that an earlier stall has opened. */
function underLoad(subject: Subject, follower: Node, event: Event) {
  return inScope(async (own) => {
    await flushDisk(follower)
    const pool = own(new ConnectionPool(portOf(subject, follower)))
    const write = () => pool.send(subject.request())
    const leadIn = await writeDuring(pause(leadInMs), write, rate)
    const { latenciesMs, errors } = await writeDuring(event(), write, rate)
    await subject.cluster.settle()
    return { latenciesMs, errors: [...leadIn.errors, ...errors] }
  })
}

async function prepareEvent(cluster: Cluster, name: Exclude<Case, 'empty'>, roles: Roles): Promise<Event> {
  const { leader, follower, other } = roles
  switch (name) {
    case 'backup':
      // Each backup gets a new file, because deleting the last one would stall the disk.
      return () => operatorOf(cluster).backUp(leader, `${leader.directory}-backup-${randomUUID()}`)
    case 'rejoin': {
      await cluster.stop(other, 'SIGTERM')
      const settings = await operatorOf(cluster).reset(other, leader)
      return () => rejoin(cluster, other, settings)
    }
    case 'snapshot':
      return () => takeSnapshot(cluster, follower)
    case 'compare':
      return () => runCommand(cluster, leader, ['compare', '--timeout', '60s'])
    default:
      return name satisfies never
  }
}

/** Ends when the node answers a linearizable read. With a large store, that can take longer than `until` waits. */
async function rejoin(cluster: Cluster, node: Node, settings: Record<string, string>): Promise<void> {
  cluster.start(node, settings)
  const deadlineMs = performance.now() + operationTimeoutMs
  while (!(await accepts(node.apiPort, cluster.request('reads')(0, 0)))) {
    if (performance.now() > deadlineMs) throw new Error(`Timed out waiting for ${node.name} to catch up`)
    await pause(100)
  }
}

async function rolesOf(cluster: Cluster): Promise<Roles> {
  const leader = await cluster.leader()
  const [follower, other] = cluster.nodes.filter((node) => node !== leader) as [Node, Node]
  return { leader, follower, other }
}

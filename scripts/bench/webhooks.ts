// What delivery costs: listeners beside applications with APP_URL, and the pauses for automatic snapshots.

import assert from 'node:assert/strict'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts } from '../harness/ports.ts'
import { Cluster } from './cluster.ts'
import { together } from './load.ts'
import { Program } from './program.ts'
import type { Application, Pause } from './programs/application.ts'
import { type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'
import { commandBytes, keys, measureCalls, send } from './throughput.ts'

type Receiver = 'listener' | 'hooks' | 'none'
type Subject = Awaited<ReturnType<typeof start>>

/** One caller waits for its own instance: for a listener with `wait=delivered`, and for hooks as usual. */
export function measureDelivered(ours: System, others: readonly System[], turns: Turns): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = [await start(own, ours, 'listener')]
    for (const system of [...others, { ...ours, name: 'with APP_URL' }])
      subjects.push(await start(own, system, 'hooks'))
    async function measure(subject: Subject, isAtLeader: boolean, forMs = turns.forMs) {
      const { cluster, instances } = subject
      const leader = await cluster.leader()
      const instance = instances[cluster.nodes.findIndex((node) => (node === leader) === isAtLeader)]
      assert.ok(instance !== undefined)
      const calls = { call: 'propose', callers: 1, forMs, keys, bytes: commandBytes } as const
      const pids = instances.map(({ pid }) => pid)
      return await measureCalls(cluster, leader, pids, () =>
        instance.call('run', { ...calls, waitsForListener: subject === subjects[0] }),
      )
    }
    const cases = new Map([
      ['at the leader', true],
      ['at a follower', false],
    ])
    await measureInTurn(subjects, cases, 1, (subject, isAtLeader) => measure(subject, isAtLeader, turns.warmUpMs))
    return await measureInTurn(subjects, cases, turns.rounds, measure)
  })
}

/** Each round sends the same nodes that many more commands. */
export function measureDisk(
  ours: System,
  others: readonly System[],
  commands: number,
  rounds: number,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects: Subject[] = []
    for (const system of [ours, ...others]) subjects.push(await start(own, system, 'listener'))
    subjects.push(await start(own, { ...ours, name: 'no application' }, 'none'))
    const cases = new Map([[`disk ${commands}`, null]])
    return await measureInTurn(subjects, cases, rounds, async ({ cluster, catchUp }) => {
      await send(cluster, 'batches', commands)
      await catchUp()
      await cluster.settle()
      return { 'disk MiB': Math.max(...cluster.nodes.map(({ directory }) => diskMiB(directory))) }
    })
  })
}

/** Reports the worst moment of all rounds, which a median would hide. */
export function measurePauses(
  systems: readonly System[],
  pauseMs: number,
  callers: number,
  turns: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects: Subject[] = []
    for (const system of systems) subjects.push(await start(own, system, 'hooks'))
    for (const instance of subjects.flatMap(({ instances }) => instances)) await instance.call('slowSnapshots', pauseMs)
    const loads = await measureInTurn(
      subjects,
      new Map([[`pauses ${callers}`, null]]),
      turns.rounds,
      async ({ run }) => {
        const { perSecond, longestMs } = await run(callers, turns.forMs)
        return { 'per second': perSecond, 'longest ms': longestMs }
      },
    )
    const worst = await measureInTurn(subjects, new Map([['paused', null]]), 1, async ({ instances, run }) => {
      // Instances that have taken no snapshot would seem to take turns.
      for (let more = 0; more < 60; more++) {
        const pauses = await Promise.all(instances.map((instance) => instance.call('pauses', null)))
        const fewest = Math.min(...pauses.map(({ length }) => length))
        if (fewest > 0) return { 'at once': mostAtOnce(pauses.flat()), snapshots: fewest }
        await run(callers, 1000)
      }
      throw new Error('An instance has taken no snapshot during a minute of load')
    })
    return [...loads, ...worst]
  })
}

export function mostAtOnce(pauses: readonly Pause[]): number {
  const countAt = (atMs: number) => pauses.filter(({ fromMs, untilMs }) => fromMs <= atMs && atMs < untilMs).length
  return Math.max(0, ...pauses.map(({ fromMs }) => countAt(fromMs)))
}

async function start(own: Own, system: System, receiver: Receiver) {
  const cluster = own(await Cluster.prepare(system))
  const instances: Program<Application>[] = []
  for (const node of cluster.nodes) {
    if (receiver === 'none') {
      cluster.start(node)
      continue
    }
    const [port = 0] = await freePorts(1)
    const instance = own(await Program.start<Application>('application', [system.checkout ?? '', node.apiPort], system))
    await instance.call(receiver === 'hooks' ? 'listen' : 'startListener', port)
    instances.push(instance)
    cluster.start(node, { [receiver === 'hooks' ? 'APP_URL' : 'APP_WEBHOOK_URL']: `http://127.0.0.1:${port}/raft` })
  }
  await cluster.leader()
  const catchUp = () => Promise.all(instances.map((instance) => instance.call('catchUp', null)))
  await catchUp()
  async function run(callers: number, forMs: number) {
    const calls = { call: 'propose', callers, forMs, keys, bytes: commandBytes } as const
    const beganMs = performance.now()
    const served = together(await Promise.all(instances.map((instance) => instance.call('run', calls))))
    await catchUp()
    return { ...served, perSecond: (1000 * served.requests) / (performance.now() - beganMs) }
  }
  return { name: system.name, cluster, instances, run, catchUp }
}

function diskMiB(directory: string): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  const blocks = names.map((name) => statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0)
  return (512 * blocks.reduce((sum, count) => sum + count, 0)) / 2 ** 20
}

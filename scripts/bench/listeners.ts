// The main job: commands with idempotency keys, through a follower to three listeners. In etcd, a command is a put, and
// a listener is a watch. A command counts when the last listener has it. The callers and each listener have a process.

import assert from 'node:assert/strict'
import { statfsSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { freePorts } from '../harness/ports.ts'
import { cpuMs } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { Interrupted } from './connection.ts'
import { buildEtcdProgram } from './etcd-program.ts'
import { keysPerMinute, roomAtMs, type UsedKeys } from './key-budget.ts'
import { type Served, servedOf } from './load.ts'
import { profile } from './profiles.ts'
import { Program } from './program.ts'
import type { Listener } from './programs/listener.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { Node, System } from './systems.ts'
import { measureCalls } from './throughput.ts'

interface Case {
  readonly bytes: number
  readonly callers: number
}

export const listenerCases: ReadonlyMap<string, Case> = new Map(
  [128, 16_384, 524_288].flatMap((bytes) => [1, 64].map((callers) => [`${bytes}:${callers}`, { bytes, callers }])),
)

/** A load ends early at either limit, so that it fits into our keys of one minute, and into etcd's quota. */
const mostPerLoad = { commands: 100_000, bytes: 2 ** 30 }
/** Each member of etcd writes a put twice. */
const neededDiskBytes = 3 * 2 * mostPerLoad.bytes

export function measureListeners(
  systems: readonly System[],
  titles: readonly string[],
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = []
    for (const system of systems) {
      const etcdProgram = system.checkout === undefined ? buildEtcdProgram('etcd-watcher') : undefined
      if (etcdProgram !== null) subjects.push(await start(own, system, etcdProgram))
    }
    const cases = new Map([...listenerCases].filter(([title]) => titles.includes(title)))
    await measureInTurn(subjects, cases, 1, ({ measure }, of) => measure(of, warmUpMs))
    const measurements = await measureInTurn(subjects, cases, rounds, ({ measure }, of) => measure(of, forMs))
    for (const subject of subjects) for (const [title, of] of cases) await subject.profile(title, of)
    return measurements
  })
}

/** `heardMs` has a list for each listener. The rate counts from the first proposal to the last arrival. */
export function deliveredOf(sentMs: readonly number[], heardMs: readonly (readonly number[])[]): Served {
  let [beganMs, endedMs] = [Number.POSITIVE_INFINITY, 0]
  const latenciesMs = sentMs.map((atMs, number) => {
    const lastMs = Math.max(...heardMs.map((times) => times[number] ?? assert.fail('A listener lacks a command')))
    beganMs = Math.min(beganMs, atMs)
    endedMs = Math.max(endedMs, lastMs)
    return lastMs - atMs
  })
  return servedOf(latenciesMs, endedMs - beganMs)
}

/** A sentence for each case whose rate the default settings allow only in a burst. */
export function bursts(measurements: readonly Measurement[], system: string): string[] {
  const perSecond = keysPerMinute / 60
  const above = measurements.filter((one) => one.system === system && (one.figures['per second'] ?? 0) > perSecond)
  const [lasting, keys] = [Math.round(perSecond), keysPerMinute].map((number) => number.toLocaleString('en'))
  return [...new Set(above.map((one) => one.case))].map(
    (title) =>
      `${title}: a rate above ${lasting} per second lasts for only ${keys} commands, unless you raise MAX_IDEMPOTENCY_KEYS.`,
  )
}

async function start(own: Own, system: System, etcdProgram: string | undefined) {
  const cluster = own(await Cluster.prepare(system))
  const startProgram = async ({ apiPort }: Node) =>
    own(
      etcdProgram === undefined
        ? await Program.start<Listener>('listener', [system.checkout ?? '', apiPort], system)
        : new Program<Listener>(etcdProgram, [apiPort]),
    )
  const listeners: Program<Listener>[] = []
  const listening: Promise<void>[] = []
  for (const node of cluster.nodes) {
    const [port = 0] = await freePorts(1)
    const listener = await startProgram(node)
    listeners.push(listener)
    // A watch begins only when its cluster has a leader, so all nodes must start first.
    listening.push(listener.call('listen', port))
    cluster.start(node, { APP_WEBHOOK_URL: `http://127.0.0.1:${port}/raft` })
  }
  await Promise.all(listening)
  let through = await cluster.follower()
  let proposer = await startProgram(through)
  const used: UsedKeys[] = []
  let nextNumber = 0

  /** Does what a load needs first, so that none of it is timed. Returns the leader. */
  async function prepare(): Promise<Node> {
    const { bavail, bsize } = statfsSync(through.directory)
    if (bavail * bsize < neededDiskBytes)
      throw new Error(`Cannot measure with less than ${neededDiskBytes / 2 ** 30} GiB free. Set TMPDIR to another disk`)
    if (etcdProgram === undefined) await pause(Math.max(0, roomAtMs(used, mostPerLoad.commands) - performance.now()))
    const leader = await cluster.leader()
    if (leader === through) {
      proposer.close()
      through = await cluster.follower()
      proposer = await startProgram(through)
    }
    return leader
  }

  async function run({ bytes, callers }: Case, forMs: number): Promise<Served> {
    const [first, count] = [nextNumber, Math.min(mostPerLoad.commands, mostPerLoad.bytes / bytes)]
    const { sentMs, failure } = await proposer.call('propose', { first, count, bytes, callers, forMs })
    nextNumber += sentMs.length
    used.push({ count: sentMs.length, endedMs: performance.now() })
    if (failure !== undefined) throw new Interrupted(failure)
    const commands = { first, count: sentMs.length, bytes }
    return deliveredOf(sentMs, await Promise.all(listeners.map((listener) => listener.call('heard', commands))))
  }

  async function measure(of: Case, forMs: number): Promise<Figures> {
    const leader = await prepare()
    const spentMs = () => listeners.reduce((sum, { pid }) => sum + cpuMs(pid), 0) / listeners.length
    const [beforeMs, first] = [spentMs(), nextNumber]
    try {
      const figures = await measureCalls(cluster, leader, [proposer.pid], () => run(of, forMs))
      const listenerUs = (1000 * (spentMs() - beforeMs)) / (nextNumber - first)
      await proposer.call('compact', null)
      return { ...figures, 'listener µs': listenerUs }
    } finally {
      await cluster.settle()
    }
  }

  return {
    name: system.name,
    measure,
    async profile(title: string, of: Case) {
      if (system.profiles === undefined) return
      await prepare()
      const programs = { client: proposer.pid, listener: listeners[0]?.pid ?? Number.NaN }
      await profile(cluster, title, programs, (forMs) => run(of, forMs))
    },
  }
}

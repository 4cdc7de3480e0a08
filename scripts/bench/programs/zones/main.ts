// The three instances of one system. They share a process, so that one clock times a message from zone to zone.

import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../../harness/until.ts'
import { connects } from '../../connection.ts'
import type { Delays } from '../../delays.ts'
import { repeatCalls } from '../../load.ts'
import type { Figures } from '../../rounds.ts'
import { percentile } from '../../statistics.ts'
import { anyCounter } from '../caller.ts'
import { serve } from '../serve.ts'
import { onEtcd } from './etcd.ts'
import type { Instance, Setup } from './instance.ts'
import { onRabbitMq } from './rabbitmq.ts'
import { onRestate } from './restate.ts'
import { onHooks, onStore } from './sidecar.ts'

interface Timing {
  readonly call: keyof Instance
  /** The zone in which a handler must get the message. */
  readonly handler?: 'next' | 'any'
  /** Otherwise, the time ends when the call returns. */
  readonly endsAtHandler?: true
}

const operations = {
  proposal: { call: 'propose' },
  webhook: { call: 'propose', handler: 'next', endsAtHandler: true },
  write: { call: 'set' },
  read: { call: 'get' },
  start: { call: 'add', handler: 'next', endsAtHandler: true },
  result: { call: 'run', handler: 'next' },
  add: { call: 'add', handler: 'any' },
} satisfies Record<string, Timing>
export type Operation = keyof typeof operations

interface Turn extends Delays {
  readonly operation: Operation
  readonly leader: number
  readonly forMs: number
}

const starters = { hooks: onHooks, store: onStore, etcd: onEtcd, rabbitmq: onRabbitMq, restate: onRestate }
const callersPerZone = 4
/** Random pauses of up to this length let the calls meet every phase of a server's timers. */
const tickMs = 30
/** A message then has about 128 bytes. */
const padding = 'x'.repeat(76)
const instances: Instance[] = []
/** Messages that have not reached their handlers, by id. */
const awaited = new Map<number, (atMs: number) => void>()
let nextId = 0

function arrived(id: number): void {
  awaited.get(id)?.(performance.now())
  awaited.delete(id)
}

async function timeMs(operation: Operation, zone: number): Promise<number> {
  const { call, handler, endsAtHandler }: Timing = operations[operation]
  const send = instances[zone]?.[call] ?? assert.fail(`This system has no ${operation}`)
  const id = nextId++
  const arrival = handler && new Promise<number>((resolve) => awaited.set(id, resolve))
  const beganMs = performance.now()
  await send({ id, key: anyCounter(), to: handler === 'next' ? (zone + 1) % 3 : 'any', padding })
  return (arrival && endsAtHandler ? await arrival : performance.now()) - beganMs
}

async function timesMs({ operation, forMs }: Turn, zone: number, callers: number, pauseMs: () => number) {
  const times: number[] = []
  await repeatCalls(callers, forMs, async () => {
    await pause(pauseMs())
    times.push(await timeMs(operation, zone))
  })
  return times
}

/** Jobs that are left would take the cores from the next system. */
async function finish(): Promise<void> {
  await until('every job to start', () => awaited.size === 0)
}

function figuresOf(times: readonly number[]): Figures {
  const sorted = Float64Array.from(times).sort()
  return { 'p50 ms': percentile(sorted, 0.5), 'p90 ms': percentile(sorted, 0.9) }
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length
}

const functions = {
  async start(setups: readonly Setup[]) {
    for (const [zone, setup] of setups.entries()) {
      await until(`the node on port ${setup.port} to listen`, () => connects(setup.port))
      instances.push(await starters[setup.kind]({ ...setup, zone, arrived }))
    }
  },

  async warmUp({ operation, forMs }: Pick<Turn, 'operation' | 'forMs'>) {
    await Promise.all(instances.map((_, zone) => repeatCalls(2 * callersPerZone, forMs, () => timeMs(operation, zone))))
    await finish()
  },

  /** One call at a time through the follower after the leader. The next zone then has the other follower. */
  async alone(turn: Turn): Promise<Figures> {
    // The work that a call leaves, such as storing a job's result, must end before the next call.
    const quietMs = 2 + 5 * turn.hopMs + 2 * turn.syncMs
    return figuresOf(await timesMs(turn, (turn.leader + 1) % 3, 1, () => quietMs + tickMs * Math.random()))
  },

  async amongOthers(turn: Turn): Promise<Figures> {
    // Callers without pauses would fall into step, and share every batch.
    const pauseMs = () => Math.max(4, 2 * turn.hopMs + turn.syncMs) * Math.random()
    const byZone = await Promise.all(instances.map((_, zone) => timesMs(turn, zone, callersPerZone, pauseMs)))
    await finish()
    return { ...figuresOf(byZone.toSpliced(turn.leader, 1).flat()), 'all nodes ms': mean(byZone.map(mean)) }
  },
}
export type ZonesProgram = typeof functions

await serve(functions)

// One application makes many calls at a time, which its client sends together. Each takes effect exactly once.

import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { memoryMiB } from '../../../../scripts/harness/process-usage.ts'
import { until } from '../../../../scripts/harness/until.ts'
import type { Actor } from './actor.ts'
import { machineMs, patient } from './actor-messages.ts'
import type { Figure, Stage } from './stage.ts'

const samples = 10

export async function callUnderKills(stage: Stage, durationMs: number, kills: number): Promise<Figure[]> {
  const [own] = stage.nodes
  const caller = stage.actor(own, { type: 'caller', lanes: 256 })
  const { atMs: startedMs } = await caller.said('ready')
  const events = [
    ...Array.from({ length: samples }, (_, i) => ({ share: (i + 1) / samples, kill: null })),
    ...Array.from({ length: kills }, (_, kill) => ({ share: (kill + 1) / (kills + 1), kill })),
  ].sort((a, b) => a.share - b.share)
  const memory = new Map(stage.cluster.sidecars.map((sidecar) => [sidecar, [] as number[]]))
  for (const { share, kill } of events) {
    await pause(Math.max(0, startedMs + share * durationMs - machineMs()))
    const before = own.application.state.counts[0]
    await until('the calls to continue', () => {
      stage.assertNoCrash()
      return own.application.state.counts[0] !== before
    })
    if (kill === null) {
      for (const [{ child }, values] of memory) values.push(Math.round(memoryMiB(child?.pid).now))
    } else {
      const [leader, follower] = await stage.ranked()
      await stage.restart([leader, own][kill % 3] ?? follower, 'SIGKILL')
    }
  }
  const seconds = (machineMs() - startedMs) / 1000
  const writes = await finishCalls(stage, caller)
  return [
    { name: 'killed sidecars', value: kills },
    { name: 'writes, each once on every node', value: writes },
    { name: 'writes per second', value: writes / seconds },
    ...[...memory].map(([{ id }, values]) => ({
      name: `MiB of ${id}, every ${durationMs / samples / 1000} s`,
      value: values.join(' '),
    })),
  ]
}

/** Asserts that every node holds exactly the acknowledged writes, and returns their number. */
export async function finishCalls(stage: Stage, caller: Actor): Promise<number> {
  caller.order({ type: 'finish' })
  const { counts } = await caller.said('counted')
  for (const { id, client, application } of stage.nodes) {
    await client.barrier(patient)
    const held = { ...application.state.counts }
    for await (const { key, value } of client.kv.list<number>({ prefix: 'lane/', consistency: 'local' })) {
      held[Number(key.slice('lane/'.length))] = value
    }
    assert.deepEqual(held, { ...counts }, `${id} does not hold exactly the acknowledged writes`)
  }
  return counts.reduce((sum, count) => sum + count, 0)
}

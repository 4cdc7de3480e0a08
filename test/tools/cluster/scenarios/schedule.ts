// A schedule under killed leaders: every application gets each due time once.

import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import { patient } from './actor-messages.ts'
import type { Figure, Stage } from './stage.ts'

export async function scheduleUnderKills(
  stage: Stage,
  everyMs: number,
  times: number,
  kills: number,
): Promise<Figure[]> {
  const [{ client, application }] = stage.nodes
  async function reach(count: number): Promise<void> {
    for (let next = 1; next <= count; next++)
      await until(`due time ${next}`, () => application.state.due.length >= next)
  }
  await client.schedule('beat', { every: everyMs, command: 'beat' })
  for (let kill = 1; kill <= kills; kill++) {
    await reach(Math.floor((times * kill) / (kills + 1)))
    const [leader] = await stage.ranked()
    // The kills come 0 to 40 ms after a due time, so that some meet its entry before the commit.
    const sinceMs = Date.now() - (application.state.due[0]?.dueMs ?? 0)
    await pause(everyMs - (sinceMs % everyMs) + (40 * kill) / kills)
    await stage.restart(leader, 'SIGKILL')
  }
  await reach(Math.max(times, application.state.due.length + 1))
  await client.unschedule('beat')
  for (const node of stage.nodes) await node.client.barrier(patient)
  const { due } = application.state
  const firstMs = due[0]?.dueMs ?? 0
  assert.deepEqual(
    due.map(({ dueMs }) => dueMs - firstMs),
    due.map((_, i) => i * everyMs),
  )
  for (const node of stage.nodes) assert.deepEqual(node.application.state.due, due, `${node.id} got other commands`)
  return [
    { name: 'killed leaders', value: kills },
    { name: 'due times, each once on every node', value: due.length },
    { name: 'ms from a due time to its entry, longest', value: Math.max(...due.map(({ lateMs }) => lateMs)) },
  ]
}

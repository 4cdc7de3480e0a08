// What becomes of a lock or a running job when its process dies, is blocked, is cut off, or loses its sidecar.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import { messageOf } from '../../../../src/server/base/errors.ts'
import type { Actor } from './actor.ts'
import { machineMs, patient } from './actor-messages.ts'
import type { Figure, Stage, StageNode } from './stage.ts'

/** One process has a lock or a job, and a process on another node is ready to take it. */
export interface Contest {
  readonly owner: Actor
  readonly rival: Actor
  /** Waits until the rival has it, and returns that time. */
  passedOn(): Promise<number>
  /** Asserts that the owner has had it all the time, and lets the owner finish. */
  assertKept(): Promise<void>
}

type Begin = (stage: Stage, here: StageNode, there: StageNode) => Promise<Contest>

export async function heldLock(stage: Stage, here: StageNode, there: StageNode): Promise<Contest> {
  const lock = randomUUID()
  const owner = stage.actor(here, { type: 'holder', lock })
  const { token } = await owner.said('held')
  const rival = stage.actor(there, { type: 'holder', lock })
  await until('the rival to wait in line', async () => {
    for await (const { waiting } of there.client.locks({ prefix: lock })) return waiting === 1
    return false
  })
  async function mayWrite(fencingToken: number): Promise<boolean> {
    const write = { if: [{ lock, fencingToken }], then: [{ set: lock, value: fencingToken }] }
    return (await there.client.transaction(write, patient)).succeeded
  }
  async function passedOn(): Promise<number> {
    const next = await rival.said('held')
    assert(next.token > token, `Token ${next.token} follows token ${token}`)
    assert.deepEqual([await mayWrite(token), await mayWrite(next.token)], [false, true])
    return next.atMs
  }
  async function assertKept(): Promise<void> {
    assert(await mayWrite(token), 'The store refuses the token of the holder')
    assert.deepEqual(rival.all('held'), [])
    owner.order({ type: 'finish' })
    await passedOn()
    assert.deepEqual([owner.all('held').length, owner.all('lost')], [1, []])
  }
  return { owner, rival, passedOn, assertKept }
}

export async function runningJob(stage: Stage, here: StageNode, there: StageNode): Promise<Contest> {
  const part = { type: 'worker', queue: randomUUID(), slots: 1 } as const
  const queue = there.client.queue(part.queue)
  const { id } = await queue.add(1)
  const owner = stage.actor(here, { ...part, waits: true })
  const { token } = await owner.said('started')
  const rival = stage.actor(there, { ...part, waits: false })
  await rival.said('ready')
  async function passedOn(): Promise<number> {
    const next = await rival.said('started')
    assert(next.token > token, `Token ${next.token} follows token ${token}`)
    assert.deepEqual(await queue.result(id, patient), { number: 1, token: next.token })
    return next.atMs
  }
  async function assertKept(): Promise<void> {
    owner.order({ type: 'finish' })
    assert.deepEqual(await queue.result(id, patient), { number: 1, token })
    assert.deepEqual([owner.all('started').length, owner.all('lost'), rival.all('started')], [1, [], []])
  }
  return { owner, rival, passedOn, assertKept }
}

/** The owner runs on each node in turn. */
export async function killOwners(stage: Stage, begin: Begin, kills: number): Promise<Figure[]> {
  const timesMs: number[] = []
  for (let [here, there, third] = stage.nodes; timesMs.length < kills; [here, there, third] = [there, third, here]) {
    const { owner, rival, passedOn } = await begin(stage, here, there)
    const killedMs = machineMs()
    await owner.kill()
    const passedMs = await passedOn()
    assert(passedMs > killedMs, 'The rival took over while the owner was alive')
    timesMs.push(passedMs - killedMs)
    await rival.kill()
  }
  return [
    { name: `ms until another process has it, longest of ${kills} kills`, value: Math.max(...timesMs), atMost: 1000 },
  ]
}

export async function blockOwner({ owner, assertKept }: Contest, ms: number): Promise<Figure[]> {
  const blockedMs = machineMs()
  owner.order({ type: 'block', ms })
  await pause(ms)
  const { atMs } = await owner.said('awake')
  await assertKept()
  return [{ name: 'ms for which the process was blocked and kept it', value: atMs - blockedMs }]
}

export async function cutOffHolder(stage: Stage, here: StageNode, there: StageNode): Promise<Figure[]> {
  const { owner, rival, passedOn } = await heldLock(stage, here, there)
  const role = (await here.client.isLeader()) ? 'leader' : 'follower'
  const cutMs = machineMs()
  stage.cutOff(here)
  const passedMs = await passedOn()
  const lost = await owner.said('lost')
  assert(lost.atMs < passedMs, `Two processes held the lock for ${lost.atMs - passedMs} ms`)
  stage.network.heal()
  rival.order({ type: 'finish' })
  const again = await owner.said('held', 1)
  assert(again.token > (await rival.said('held')).token, 'The first holder got the lock back with an old token')
  return [
    { name: `${role}: ms until the holder hears "lost"`, value: lost.atMs - cutMs },
    {
      name: `${role}: ms until another process has the lock`,
      value: passedMs - cutMs,
      atMost: role === 'leader' ? 15_000 : 12_000,
    },
  ]
}

/** `afterMs` is the time in which a session that was not continued would end. */
export async function restartAll(stage: Stage, contests: readonly Contest[], afterMs: number): Promise<Figure[]> {
  const timesMs: number[] = []
  for (const node of await stage.ranked()) {
    const startedMs = machineMs()
    await stage.restart(node, 'SIGTERM')
    timesMs.push(Math.round(machineMs() - startedMs))
  }
  await pause(afterMs)
  for (const { assertKept } of contests) {
    await assertKept().catch((error: unknown) => {
      assert.fail(`${messageOf(error)}\nThe restarts took ${timesMs.join(', ')} ms. A lock outlasts about 6,500 ms.`)
    })
  }
  return [
    { name: 'ms for each restart', value: timesMs.join(' ') },
    { name: 'locks and running jobs that were kept', value: contests.length },
  ]
}

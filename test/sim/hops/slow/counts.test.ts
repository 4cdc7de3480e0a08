// What each lone operation waits for, in virtual time. h is a one-way hop, and s is a sync. L is the leader, and A and
// B are followers. `AB` means that the caller is at A, and that the webhook, worker or next holder is at B.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { soakTest } from '../../../tools/variants.ts'
import { untilEvent } from '../../instances/kit.ts'
import type { Profile } from '../../profile.ts'
import type { Scene } from '../../scene.ts'
import { nodeOf, timeoutMs } from '../../year/kit.ts'
import { type Begin, type Cast, count, play, slowDisks, slowLinks, steadyProfile } from '../kit.ts'
import { call, jobResult, jobStart, lockHandover, type Operation, read, step, webhook, write } from '../operations.ts'

/** For each route, the counts with three voters and with five. */
type Counts = Readonly<Record<string, readonly string[]>>

const answer: Counts = { L: ['2h+1s', '2h+1s'], A: ['2h+1s', '4h+1s'] }
const oneWay: Counts = { LA: ['1h+1s', '3h+1s'], AL: ['3h+1s', '3h+1s'], AB: ['2h+1s', '4h+1s'] }
const hooks = {
  app: { memory: 'durable', lacksPositionHook: false, offersSnapshots: true, rejectedShare: 0, rejecting: 'all' },
} as const

test('a write keeps its hops', () => assertCounts(write, answer))
test('a read keeps its hops', () => assertCounts(read, { L: ['2h+0s', '2h+0s'], A: ['2h+0s', '4h+0s'] }))
test('the result of a command keeps its hops', () => assertCounts(call, answer, hooks))
soakTest('a step keeps its hops', () => assertCounts(step, answer))
soakTest('a command for the hooks of another machine keeps its hops', () => assertCounts(webhook, oneWay, hooks))
test('a command for the listener of another machine keeps its hops', () =>
  assertCounts(webhook, oneWay, { listener: 'plain' }))
test('the handover of a lock keeps its hops', () => assertCounts(lockHandover, oneWay))
test('the start of a job keeps its hops', () => assertCounts(jobStart, oneWay))
soakTest('the result of a job keeps its hops', () =>
  assertCounts(jobResult, { LA: ['4h+2s', '6h+2s'], AL: ['4h+2s', '6h+2s'], AB: ['4h+2s', '8h+2s'] }),
)

test('a follower whose disk hangs learns of a commit without a timer', () =>
  play(steadyProfile(3), (scene, { A }) => {
    A.disk.hungUntilMs = scene.world.nowMs + 1000
    assert.equal(count(scene, write(scene, A)), '4h+1s')
  }))

test('a member that fetches from a follower which only relays hears of a commit within a tick', () =>
  play({ ...steadyProfile(6), learners: 1 }, (scene, { L }) => {
    const learner = scene.members[5] ?? assert.fail()
    const tickMs = scene.profile.raft.heartbeatIntervalMs / 10
    scene.run(6000)
    for (const pauseMs of [200, 270, 340, 410, 480]) {
      // An unused member pauses between its requests.
      scene.result(nodeOf(learner).readBarrier('store', timeoutMs))
      scene.run(pauseMs)
      count(scene, write(scene, L))
      const { commitIndex } = nodeOf(L)
      scene.run(tickMs + 3 * slowDisks.hopMs)
      assert.equal(nodeOf(learner).commitIndex, commitIndex)
    }
  }))

async function assertCounts(operation: Operation, expected: Counts, change: Partial<Profile> = {}): Promise<void> {
  const found: Record<string, string[]> = {}
  for (const route of Object.keys(expected)) {
    const [from, to = from] = [...route] as [keyof Cast, (keyof Cast)?]
    // Each route gets new clusters, because a node that was used lately hears of commits sooner.
    const script = (scene: Scene, cast: Cast) => countAtPhases(scene, operation(scene, cast[from], cast[to]))
    const countWith = (voters: number, delays = slowDisks) =>
      play({ ...steadyProfile(voters, delays), ...change }, script)
    const three = [...(await countWith(3)), ...(await countWith(3, slowLinks))]
    found[route] = [three, await countWith(5)].map((counts) => [...new Set(counts)].join(' or '))
  }
  assert.deepEqual(found, expected)
}

/** Times after a heartbeat: while it travels, around a tick, before the next one, and when all nodes are idle again. */
const phasesMs = [0.31, 11.17, 29.43, 151.71, 296.59, 299.23, 6047.87]

function countAtPhases(scene: Scene, begin: Begin): string[] {
  let round = 0
  scene.watchers.push({
    sent: (message) => {
      if (message.type === 'AppendEntries') round = message.round
    },
  })
  return phasesMs.map((phaseMs) => {
    scene.run(50)
    const before = round
    untilEvent(scene, () => round > before)
    scene.run(phaseMs)
    return count(scene, begin)
  })
}

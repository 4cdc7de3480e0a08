// LEADER_PRIORITY brings the leadership to a preferred voter, and never makes it go back and forth for long.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../scripts/harness/test-seed.ts'
import { orInSoak } from '../../tools/variants.ts'
import type { Member } from '../member.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'

const minuteMs = 60_000

function profileWith(priorities: readonly number[]): Profile {
  const app = {
    memory: 'durable',
    lacksPositionHook: false,
    offersSnapshots: true,
    rejectedShare: 0,
    rejecting: 'all',
  } as const
  return { ...calmProfile(priorities.length), seed: testSeed, priorities, app }
}

/** Starts stopped nodes, as a supervisor does, and sends a command every few seconds. */
function pass(scene: Scene, forMs: number, eachSecond: () => void = () => {}): void {
  for (let second = 0; second < forMs / 1000; second++) {
    for (const member of scene.members) if (!member.isOff) member.start()
    if (second % 5 === 0) void scene.write(scene.members.at(-1) as Member)
    scene.run(1000)
    eachSecond()
  }
}

function moveTo(scene: Scene, member: Member): void {
  scene.result(scene.untilManaged().node?.transferLeadership(member.id, 5000))
  scene.until(`${member.id} leads`, () => scene.leader === member)
}

const termOf = (scene: Scene) => scene.leader?.node?.currentTerm
const reasonsOn = (member: Member | undefined) =>
  member?.node?.status().members.find(({ leader }) => leader)?.report?.passedOver

test('the voter with the highest priority leads, and the leader then stays for ten calm minutes', () =>
  Scene.play(profileWith([1, 0, 100, 2, 1]), (scene) => {
    const [, small, preferred] = scene.members as [Member, Member, Member]
    moveTo(scene, small)
    pass(scene, 30_000)
    assert.equal(scene.leader, small)
    pass(scene, 40_000)
    assert.equal(scene.leader, preferred)
    const term = termOf(scene)
    pass(scene, 10 * minuteMs)
    assert.equal(termOf(scene), term)
    assert.equal(reasonsOn(small), undefined)
  }))

test('a small machine that has won an election hands over within seconds, but leads while it must', () =>
  Scene.play(profileWith([1, 1, 0]), (scene) => {
    const [first, second, small] = scene.members as [Member, Member, Member]
    moveTo(scene, first)
    pass(scene, 70_000)
    moveTo(scene, small)
    first.switchOff()
    pass(scene, 2000)
    assert.equal(scene.leader, small)
    pass(scene, 3000)
    assert.equal(scene.leader, second)

    if (second.app) second.app.isDown = true
    void second.node?.propose({ kind: 'json', payload: Buffer.from('1') }, 5000).catch(() => {})
    pass(scene, 2 * minuteMs)
    assert.equal(scene.leader, small)
    assert.deepEqual(reasonsOn(second), [
      { id: 'n1', reason: 'the leader does not reach it' },
      { id: 'n2', reason: 'its application fails' },
    ])
  }))

test('while two preferred voters wait, the status names the one that is due first', () =>
  Scene.play(profileWith([1, 100, 2]), (scene) => {
    const [small, highest] = scene.members as [Member, Member]
    moveTo(scene, small)
    pass(scene, 20_000)
    highest.stop()
    pass(scene, 10_000)
    assert.deepEqual(
      reasonsOn(small)?.map(({ id, reason }) => [id, /^it must wait/.test(reason)]),
      [
        ['n3', true],
        ['n2', true],
      ],
    )
  }))

test('a leader that stops hands over to the highest priority', () =>
  Scene.play(profileWith([100, 0, 1, 2, 1]), (scene) => {
    const [first] = scene.members as [Member]
    moveTo(scene, first)
    pass(scene, 5000)
    first.stop()
    scene.until('another voter leads', () => ![undefined, first].includes(scene.leader))
    assert.equal(scene.leader?.id, 'n4')
  }))

/** Each fault begins when the preferred voter has led for a few seconds. It returns the function that ends it. */
const faults: Readonly<Record<string, (scene: Scene, preferred: Member) => () => void>> = {
  crashes: (_, preferred) => {
    preferred.switchOff()
    return () => preferred.switchOn()
  },
  'has an application that fails': (_, { app, node }) => {
    if (app) app.isDown = true
    void node?.propose({ kind: 'json', payload: Buffer.from('1') }, 5000).catch(() => {})
    return () => app?.heal()
  },
  // The link stays broken, but no connection shows that.
  'cannot reach one voter': ({ network }, { id }) => {
    network.block(id, 'n3', true)
    network.block('n3', id, true)
    return () => {}
  },
}

for (const [name, strike] of Object.entries(faults).slice(0, orInSoak(1, undefined))) {
  test(`a preferred voter that ${name} whenever it has the leadership gets it ever more rarely`, () =>
    Scene.play(profileWith([2, 1, 1]), (scene) => {
      const [preferred, other] = scene.members as [Member, Member]
      const random = scene.world.random('strikes')
      const pausesMs: number[] = []
      moveTo(scene, preferred)
      while (pausesMs.length < 3) {
        pass(scene, random.between(1000, 8000))
        const end = strike(scene, preferred)
        scene.until('another voter leads', () => ![undefined, preferred].includes(scene.leader), 90_000)
        end()
        const lostMs = scene.world.trueMs
        for (let second = 0; scene.leader !== preferred; second++) {
          assert.ok(second < 17 * 60, `It does not lead: ${JSON.stringify(reasonsOn(other))}`)
          if (second === 10 * 60)
            assert.match(String(reasonsOn(other)?.[0]?.reason), /^it must wait (5m \d+s|6m( \d+s)?|7m), after 3 short/)
          pass(scene, 1000)
        }
        pausesMs.push(scene.world.trueMs - lostMs)
      }
      assert.deepEqual(
        pausesMs.map((pauseMs) => Math.round(pauseMs / minuteMs)),
        [1, 4, 16],
      )
    }))
}

test('a preferred voter does not get the leadership while its connection to another voter is closed', () =>
  Scene.play(profileWith([2, 1, 1]), (scene) => {
    const [preferred, leader] = scene.members as [Member, Member]
    moveTo(scene, leader)
    const term = termOf(scene)
    scene.network.block('n1', 'n3', true)
    scene.network.reset('n1', 'n3')
    pass(scene, 3 * minuteMs)
    assert.equal(termOf(scene), term)
    assert.deepEqual(reasonsOn(leader), [{ id: 'n1', reason: 'it does not reach n3' }])
    scene.network.block('n1', 'n3', false)
    scene.until('the preferred voter leads', () => scene.leader === preferred)
  }))

test('a priority gives no vote', () =>
  Scene.play({ ...profileWith([1, 1, 1, 100]), learners: 1 }, (scene) => {
    scene.untilManaged()
    const term = termOf(scene)
    pass(scene, 2 * minuteMs)
    assert.equal(termOf(scene), term)
    assert.deepEqual(reasonsOn(scene.leader), [{ id: 'n4', reason: 'it has no vote' }])
  }))

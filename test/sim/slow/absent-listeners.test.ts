// What a cluster keeps for the listener of a member that is down, and for how long.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findProblems } from '../../../src/server/node/status/diagnosis.ts'
import { isMember } from '../../../src/server/raft/configuration.ts'
import { propose } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'
import type { SimListener } from '../world/listener.ts'

type Host = Member & { readonly listener: SimListener }

const overADayMs = 25 * 3_600_000

/** The script gets the leader, and then the others from the last one on. */
function play(profile: Partial<Profile>, script: (scene: Scene, ...hosts: Host[]) => void): Promise<void> {
  const calm = calmProfile(profile.members ?? 3)
  const short = { raft: { ...calm.raft, maxLogEntries: 2 }, snapshots: { ...calm.snapshots, threshold: 10 } }
  return Scene.play({ ...calm, ...short, listener: 'plain', ...profile }, (scene) => {
    const leader = scene.untilManaged()
    scene.run(10_000)
    script(scene, ...([leader, ...scene.members.filter((member) => member !== leader).reverse()] as Host[]))
  })
}

function running(scene: Scene): Member[] {
  return scene.members.filter(({ node }) => node !== null)
}

/** Returns the index of the command, when the reports have told of its delivery. */
function command(scene: Scene): number {
  const { index } = propose(scene, scene.untilManaged())
  scene.run(10_000)
  return index
}

/** Enough for several snapshots. */
function writeKeys(scene: Scene, count = 60): void {
  for (let written = 0; written < count; written++) {
    assert.ok(scene.result(scene.write(scene.untilManaged())))
    scene.run(6000 / count)
  }
  scene.run(3000)
}

function restart(scene: Scene): void {
  const members = running(scene)
  for (const member of members) member.crash()
  for (const member of members) member.start()
  scene.run(10_000)
}

function stop(scene: Scene, member: Member): void {
  member.crash()
  scene.run(5000)
}

function problemsOf(scene: Scene): string[] {
  const settings = { appUrl: null, heapLimitBytes: 2 ** 40, tokenFile: null }
  return running(scene).map(({ node }) =>
    findProblems(node?.status() ?? assert.fail(), settings)
      .map(({ name, what, next }) => `${name}: ${what} ${next}`)
      .join('\n'),
  )
}

function assertShortLogs(scene: Scene): void {
  for (const { node, id } of running(scene)) {
    const { firstIndex, lastIndex, compactionBlocked } = node?.status() ?? assert.fail()
    assert.ok(lastIndex - firstIndex < 20, `${id} keeps ${firstIndex} to ${lastIndex}`)
    assert.equal(compactionBlocked, null)
  }
}

/** Starts the member, and returns the requests that its listener gets. */
function bringBack(scene: Scene, host: Host): string[] {
  const requests: string[] = []
  const hookFor = host.listener.hookFor.bind(host.listener)
  host.listener.hookFor = (owner) => {
    const hook = hookFor(owner)
    return {
      ...hook,
      post(request) {
        const { isMissed, after, commands } = request
        requests.push(`${isMissed ? 'missed ' : ''}${after}: ${commands.map(({ index }) => index)}`)
        return hook.post(request)
      },
    }
  }
  host.start()
  scene.run(20_000)
  return requests
}

function loseForADay(scene: Scene, absent: Member): void {
  absent.crash()
  scene.run(70_000)
  restart(scene)
  scene.world.suspendedMs += overADayMs
  scene.run(80_000)
}

for (const [kind, profile] of [
  ['voter', {}],
  ['learner', { members: 4, learners: 1 }],
] as const)
  test(`the log is kept from the first command that the listener of a ${kind} lacks, also after restarts`, () =>
    play(profile, (scene, _leader, absent) => {
      const first = command(scene)
      stop(scene, absent)
      restart(scene)
      writeKeys(scene)
      assertShortLogs(scene)
      const second = command(scene)
      writeKeys(scene)
      restart(scene)
      writeKeys(scene)
      scene.run(60_000)
      for (const { node } of running(scene)) assert.ok((node?.status().firstIndex ?? 0) > second - 20)
      for (const problems of problemsOf(scene)) assert.match(problems, /log-grows: .* for the listener of/)
      assert.deepEqual(bringBack(scene, absent), [`${first}: ${second}`])
      assertShortLogs(scene)
      assert.equal(problemsOf(scene).join(''), '')
    }))

test('a listener that returns before the first command of the cluster is told of no gap', () =>
  play({}, (scene, _leader, absent) => {
    stop(scene, absent)
    writeKeys(scene)
    assertShortLogs(scene)
    const requests = bringBack(scene, absent)
    const first = command(scene)
    assert.deepEqual(requests, [`0: ${first}`])
  }))

test('a member that has returned through a snapshot can bring another one its command', () =>
  play({ members: 5 }, (scene, leader, early, late) => {
    const first = command(scene)
    for (const member of [early, late]) stop(scene, member)
    writeKeys(scene)
    const second = command(scene)
    writeKeys(scene)
    early.start()
    writeKeys(scene)
    scene.result(leader.node?.transferLeadership(early.id, 5000))
    assert.deepEqual(bringBack(scene, late), [`${first}: ${second}`])
  }))

test('a long lull is known when all nodes stop together, and one of them stays away', () =>
  play({}, (scene, _leader, absent) => {
    command(scene)
    writeKeys(scene, 1000)
    absent.crash()
    restart(scene)
    writeKeys(scene)
    assertShortLogs(scene)
  }))

test('commands cause no other entries while all members are present', () =>
  play({}, (scene) => {
    const first = command(scene)
    assert.deepEqual([command(scene), command(scene)], [first + 1, first + 2])
  }))

test('a permanent member stays listed after a day, and its listener misses nothing', () =>
  play({ members: 5, arePermanent: true }, (scene, _leader, absent) => {
    const first = command(scene)
    loseForADay(scene, absent)
    const second = command(scene)
    writeKeys(scene)
    for (const problems of problemsOf(scene)) assert.match(problems, /member-lost: .* MEMBERS names/)
    assert.deepEqual(bringBack(scene, absent), [`${first}: ${second}`])
  }))

for (const [end, cause] of [
  ['a day has passed', (scene) => (scene.world.suspendedMs += overADayMs)],
  ['it returns', (_scene, absent) => absent.start()],
  [
    'it is removed',
    (scene, { id }) => scene.result(scene.leader?.node?.changeMembers({ kind: 'remove', name: id }, 5000, false)),
  ],
] satisfies [string, (scene: Scene, absent: Member) => unknown][])
  test(`every node warns of a departed listener until ${end}`, () =>
    play({ members: 5 }, (scene, _leader, absent) => {
      loseForADay(scene, absent)
      assert.equal(isMember(scene.invariants.configuration, absent.id), false)
      writeKeys(scene)
      restart(scene)
      for (const problems of problemsOf(scene)) assert.match(problems, new RegExp(`listener-departed: ${absent.id} `))
      cause(scene, absent)
      scene.until('the warning ends', () => !problemsOf(scene).join().includes('listener-departed'))
    }))

test('a member without a listener departs without a warning', () =>
  play({ members: 5, listener: null }, (scene, _leader, absent) => {
    loseForADay(scene, absent)
    assert.equal(problemsOf(scene).join(''), '')
  }))

test('a node with a listener refuses a command with a version, and does not advise hooks', () =>
  play({}, (_scene, leader) => {
    assert.match(leader.node?.admitVersion(2)?.message ?? '', /A listener has no versions\. Propose .* without one\.$/)
  }))

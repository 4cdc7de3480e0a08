// Instances that differ, in short scripts. The invariants check meanwhile which one is blamed, and what leaves.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProposalError } from '../../../../src/server/base/errors.ts'
import { encodeSet } from '../../../../src/server/store/command.ts'
import type { Scene } from '../../scene.ts'
import { flawsOf, isTrueOf } from '../deviation.ts'
import {
  command,
  findingOf,
  type Host,
  play,
  propose,
  proposeTelling,
  restart,
  setAside,
  untilApplied,
  untilEvent,
} from '../kit.ts'
import { evidenceAgainst, whatIsUnnamed } from '../naming.ts'

function assertIdle(scene: Scene): void {
  scene.run(15_000)
  const { commitIndex } = scene.invariants
  scene.run(30_000)
  assert.equal(scene.invariants.commitIndex, commitIndex)
}

/** Returns the index of the command at which the replay stops. */
function replayWithWrongRules(scene: Scene, host: Host, between: () => void = () => {}): number {
  const index = proposeTelling(scene, host)
  scene.run(2000)
  between()
  host.app.changeRules(true)
  scene.until('the replay stops', () => host.pastDifference?.isStopped === true)
  assert.equal(host.pastDifference?.index, index)
  return index
}

test('an idle cluster appends nothing, with equal instances and with one that is set aside', () =>
  play({ machine: { digest: true } }, (scene, leader, follower) => {
    propose(scene, leader)
    assertIdle(scene)
    assert.equal(scene.invariants.model.application.lastIndex, 0)
    setAside(scene, follower)
    assertIdle(scene)
  }))

test('a finding names the first command that differs, also for a member without a vote', () =>
  play({ members: 4, learners: 1 }, (scene, leader) => {
    const learner = scene.members[3] as Host
    propose(scene, learner)
    learner.app.goWrong('shown')
    // So one answer shows both differences.
    scene.network.isLost = ({ type, from }) => type === 'HashesRequest' && from === learner.id
    const index = proposeTelling(scene, leader)
    proposeTelling(scene, leader)
    scene.run(2000)
    scene.network.heal()
    scene.until('the instance is set aside', () => learner.isSetAside)
    assert.equal(findingOf(scene, learner)?.index, index)
    const quotes = scene.result(leader.node?.quoteResults(index))
    assert.match(quotes.get(learner.id)?.result ?? '', /flawed/)
    assert.doesNotMatch(quotes.get(leader.id)?.result ?? 'flawed', /flawed/)
  }))

test('a leader that is set aside refuses commands, barriers and backups, serves keys, and hands over', () =>
  play({}, (scene, leader) => {
    setAside(scene, leader)
    const { node } = leader
    assert.throws(() => propose(scene, leader), { code: 'set-aside' })
    assert.throws(() => scene.result(node?.readBarrier('application', 5000, 'read-index')), { code: 'set-aside' })
    assert.throws(() => scene.result(node?.openBackup()), { code: 'set-aside' })
    assert.ok(scene.result(scene.write(leader)))
    scene.until('another member leads', () => scene.leader !== undefined && scene.leader !== leader)
  }))

// The node refused the commands one by one, and committed the later lines for the store.
test('a node that is set aside refuses a batch with a command as a whole', () =>
  play({}, (scene, _, follower) => {
    setAside(scene, follower)
    const set = { kind: 'store', payload: encodeSet('a', Buffer.from('1'), null) } as const
    assert.throws(() => scene.result(follower.node?.proposeBatch([command(), set], 'applied', 5000)), {
      code: 'set-aside',
    })
  }))

test('requests that wait when their node is set aside get nothing of its instance', () =>
  play({}, (scene, leader, follower) => {
    follower.app.goWrong('shown')
    proposeTelling(scene, follower)
    follower.app.delayMs = 2000
    const results = [1, 2].map((number) => follower.node?.propose(command(`late-${number}`), 20_000))
    const barrier = follower.node?.readBarrier('application', 20_000, 'read-index')
    const backup = follower.node?.openBackup()
    const ends = scene.result(Promise.allSettled([barrier, backup, ...results]))
    const [refusals, answers] = [ends.slice(0, 2), ends.slice(2)]
    for (const end of refusals) assert.equal(end.status === 'rejected' && end.reason.code, 'set-aside')
    for (const end of answers)
      assert.doesNotMatch(end.status === 'fulfilled' ? JSON.stringify(end) : 'flawed', /flawed/)
    assert.equal(findingOf(scene, leader), null)
  }))

// Seed 729280740.
test('a batch that waits when its node is set aside keeps only the results of other instances and of the store', () =>
  play({}, (scene, _, follower) => {
    follower.app.goWrong('shown')
    const index = proposeTelling(scene, follower, 'early-')
    follower.app.delayMs = 2000
    const repeat = command(scene.invariants.committed(index)?.entry.key)
    const set = { kind: 'store', payload: encodeSet('a', Buffer.from('1'), null) } as const
    const batch = follower.node?.proposeBatch([repeat, set, command('late')], 'applied', 20_000)
    const [early, ...others] = scene.result(batch)
    assert.ok(follower.isSetAside)
    assert.ok(early instanceof ProposalError)
    assert.deepEqual([early.code, early.outcome, early.committed?.index], ['result-unknown', 'committed', index])
    assert.deepEqual(
      others.map((answer) => 'result' in answer && !JSON.stringify(answer).includes('flawed')),
      [true, true],
    )
  }))

test('a batch that outlasts a finding withholds the results from before it', () =>
  play({}, (scene, leader, follower) => {
    follower.app.goWrong('shown')
    const index = proposeTelling(scene, follower, 'early-')
    follower.app.delayMs = 4000
    const repeat = command(scene.invariants.committed(index)?.entry.key)
    const batch = follower.node?.proposeBatch([repeat, command('late')], 'applied', 20_000)
    scene.until('the instance is set aside', () => follower.isSetAside)
    scene.result(leader.node?.accept(follower.id, 5000))
    const [early] = scene.result(batch)
    assert.equal(early instanceof ProposalError && early.code, 'result-unknown')
  }))

test('a node that is set aside gives its kept results to no other member', () =>
  play({}, (scene, leader, wrong, asking) => {
    const index = setAside(scene, wrong)
    const key = scene.invariants.committed(index)?.entry.key
    for (const member of [asking, leader]) restart(scene, member, 'crash')
    untilApplied(scene)
    for (const member of [asking, leader]) member.crash()
    for (const member of [asking, leader]) member.start()
    untilApplied(scene)
    scene.until('a member leads', () => scene.leader !== undefined)
    assert.ok(wrong.knows(index))
    assert.throws(() => propose(scene, asking, key), { code: 'result-unknown' })
  }))

test('a leader stops sending its snapshot when it is set aside, and the next leader sends its own', () =>
  play(
    { members: 5, raft: { maxLogEntries: 0 }, snapshots: { bytesPerSecond: 100, chunkBytes: 16 } },
    (scene, leader, behind) => {
      behind.crash()
      leader.app.goWrong('hidden')
      propose(scene, leader)
      scene.run(5000)
      for (const { node } of scene.members) if (node !== null) scene.result(node.takeSnapshot())
      let chunks = 0
      scene.watchers.push({ sent: ({ type }) => (chunks += Number(type === 'SnapshotChunk')) })
      scene.run(1000)
      behind.start()
      untilEvent(scene, () => chunks > 0)
      setAside(scene, leader)
      untilApplied(scene)
      assert.equal(behind.app.flaw, undefined)
    },
  ))

test('an instance that is not deterministic gets a finding, and nothing stops', () =>
  play({ memory: 'none', machine: { deterministic: false } }, (scene, _, follower) => {
    proposeTelling(scene, follower)
    scene.run(2000)
    follower.app.changeRules(true)
    proposeTelling(scene, follower)
    scene.until('it is outvoted', () => findingOf(scene, follower)?.isOutvoted === true)
    assert.equal(follower.pastDifference?.isStopped, false)
    scene.run(5000)
    propose(scene, follower)
  }))

test('two voters that differ are both named, and neither is outvoted', () =>
  play({ members: 2 }, (scene, leader, follower) => {
    follower.app.goWrong('shown')
    const index = proposeTelling(scene, leader)
    scene.run(10_000)
    for (const member of [leader, follower]) {
      const finding = findingOf(scene, member)
      assert.deepEqual([finding?.index, finding?.isOutvoted], [index, false])
    }
    assert.throws(() => scene.result(leader.node?.repair(follower.id, null, 5000)), /no majority agrees/)
  }))

test('no instance is set aside when half of the running ones would be', () =>
  play({ members: 6, learners: 3 }, (scene, leader) => {
    const learners = scene.members.slice(3)
    for (const { app } of learners) app?.goWrong('shown')
    proposeTelling(scene, leader)
    scene.until('all three are outvoted', () => learners.every((member) => findingOf(scene, member)?.isOutvoted))
    scene.run(5000)
    assert.ok(!learners.some(({ isSetAside }) => isSetAside))
  }))

test('a replay with changed rules stops, also across restarts of its node, until the right rules return', () =>
  play({ memory: 'none' }, (scene, leader, follower) => {
    replayWithWrongRules(scene, follower, () => restart(scene, follower, 'stop'))
    const { position } = follower.app
    scene.run(1000)
    restart(scene, follower, 'crash')
    propose(scene, leader)
    scene.run(5000)
    assert.equal(follower.app.position, position)
    follower.app.changeRules(false)
    untilApplied(scene)
    scene.run(5000)
    assert.equal(follower.pastDifference, null)
    assert.equal(findingOf(scene, follower), null)
  }))

test('accept lets all instances continue with changed rules, also after the next replay', () =>
  play({ memory: 'none' }, (scene, leader, ...followers) => {
    const hosts = [leader, ...followers]
    replayWithWrongRules(scene, leader)
    for (const { app } of followers) app.changeRules(true)
    scene.until('all have stopped', () => hosts.every((host) => host.pastDifference?.isStopped))
    scene.result(leader.node?.accept(null, 5000))
    untilApplied(scene)
    proposeTelling(scene, leader)
    for (const { app } of hosts) app.restart()
    untilApplied(scene)
    scene.run(5000)
    for (const host of hosts) assert.deepEqual([host.pastDifference, findingOf(scene, host)], [null, null])
  }))

// Seed 332013289, a false alarm of the checker: it looked only at the members that it had healed.
test('a comparison that a wrong instance asks for says that the states differ, and the checker agrees', () =>
  play({ machine: { digest: true } }, (scene, leader, follower) => {
    propose(scene, leader)
    untilApplied(scene)
    follower.app.goWrong('hidden')
    const compared = scene.result(follower.node?.compareStates(5000))
    const flaws = flawsOf(scene.members)
    assert.equal(compared.outcome, 'different')
    assert.deepEqual([isTrueOf(compared, flaws), isTrueOf({ ...compared, outcome: 'equal' }, flaws)], [true, false])
  }))

// Seed 188620731, a false alarm of the checker: it looked at the instance before its sidecar had restored it.
test('a restarted instance gets its wrong state back during a comparison, and the checker agrees that it differs', () =>
  play({ memory: 'none', machine: { digest: true }, snapshots: { threshold: 5 } }, (scene, leader, follower) => {
    propose(scene, leader)
    untilApplied(scene)
    follower.app.goWrong('hidden')
    while (!follower.hasFlawedSnapshot) propose(scene, leader)
    untilApplied(scene)
    follower.app.restart()
    assert.equal(follower.app.flaw, undefined)
    const compared = scene.result(leader.node?.compareStates(5000))
    assert.deepEqual([compared.outcome, isTrueOf(compared, flawsOf(scene.members))], ['different', true])
  }))

test('accept ends a finding, and the next wrong result begins another one', () =>
  play({}, (scene, leader, follower) => {
    setAside(scene, follower)
    scene.result(leader.node?.accept(follower.id, 5000))
    scene.run(10_000)
    assert.equal(findingOf(scene, follower), null)
    const index = proposeTelling(scene, follower)
    scene.until('the instance is set aside', () => follower.isSetAside)
    assert.equal(findingOf(scene, follower)?.index, index)
  }))

// Seed 591200054: the simulated operator waited for a command that no node would take.
test('an instance that is set aside, and then the only member, serves again after accept', () =>
  play({}, (scene, leader, wrong, other) => {
    setAside(scene, wrong)
    for (const { id } of [other, leader])
      scene.result(leader.node?.changeMembers({ kind: 'remove', name: id }, 10_000, false))
    scene.until('the last member leads', () => scene.leader === wrong)
    assert.throws(() => propose(scene, wrong), { code: 'set-aside' })
    scene.result(wrong.node?.accept(null, 5000))
    assert.ok(propose(scene, wrong).index > 0)
  }))

// Seed 591200556, a false alarm of the checker: a snapshot had spread the wrong state to a majority.
test('a right instance that a wrong majority has set aside is not blamed for their results', () =>
  play({}, (scene, leader, right, other) => {
    for (const { app } of [leader, other]) app.goWrong('shown')
    proposeTelling(scene, leader)
    right.app.delayMs = 2000
    const results = [1, 2].map((number) => right.node?.propose(command(`late-${number}`), 20_000))
    const answers = scene.result(Promise.all(results))
    assert.ok(right.isSetAside)
    assert.match(JSON.stringify(answers), /flawed/)
    for (const answer of answers) if (answer !== undefined) right.givesResult(answer)
  }))

test('digests find a wrong state that reaches no result, and equal digests end the finding', () =>
  play({ memory: 'none', machine: { digest: true } }, (scene, leader, follower) => {
    const compare = () => scene.result(leader.node?.compareStates(10_000))
    propose(scene, follower)
    assert.equal(compare().outcome, 'equal')
    follower.app.goWrong('hidden')
    const { outcome, index } = compare()
    assert.equal(outcome, 'different')
    scene.until('the instance is set aside', () => follower.isSetAside)
    assert.deepEqual([findingOf(scene, follower)?.by, findingOf(scene, follower)?.index], ['digests', index])
    follower.app.restart()
    untilApplied(scene)
    assert.equal(compare().outcome, 'equal')
    scene.until('the finding ends', () => findingOf(scene, follower) === null)
    follower.app.isDown = true
    assert.equal(compare().outcome, 'incomplete')
  }))

test('a comparison continues after a failed digest, and names the failure if it lasts until the timeout', () =>
  play({ machine: { digest: true } }, (scene, leader, follower) => {
    propose(scene, leader)
    untilApplied(scene)
    scene.run(5000)
    follower.app.failingDigests = 3
    assert.equal(scene.result(leader.node?.compareStates(10_000)).outcome, 'equal')
    follower.app.failingDigests = Number.POSITIVE_INFINITY
    const beganMs = scene.world.nowMs
    const { outcome, instances } = scene.result(leader.node?.compareStates(10_000))
    assert.deepEqual([outcome, instances.flatMap(({ problem }) => problem ?? [])], ['incomplete', ['out of order']])
    assert.ok(scene.world.nowMs - beganMs <= 10_000)
  }))

test('a backup that is being opened when its node is set aside is refused', () =>
  play({}, (scene, leader, follower) => {
    follower.app.goWrong('shown')
    proposeTelling(scene, leader)
    untilEvent(scene, () => follower.isAt(scene.invariants.commitIndex))
    void follower.node?.takeSnapshot()
    untilEvent(scene, () => follower.hasFlawedSnapshot)
    follower.disk.hungUntilMs = scene.world.nowMs + 1500
    assert.ok(!follower.isSetAside)
    assert.throws(() => scene.result(follower.node?.openBackup()), { code: 'set-aside' })
  }))

test('the download of a backup ends when its node is set aside, and does not continue after the repair', () =>
  play({}, (scene, leader, follower) => {
    propose(scene, follower)
    const backup = scene.result(follower.node?.openBackup())
    const read = (from = backup) => scene.result(from.read(Buffer.alloc(8), 0))
    assert.equal(read(), 8)
    setAside(scene, follower)
    assert.throws(read, { code: 'set-aside' })
    scene.result(leader.node?.repair(follower.id, null, 20_000))
    scene.until('the instance serves again', () => !follower.isSetAside)
    assert.throws(read, { code: 'set-aside' })
    assert.equal(read(scene.result(follower.node?.openBackup())), 8)
  }))

/** Some instances go wrong, and the slow ones keep the right side from a majority. */
function splitWithoutMajority(scene: Scene, leader: Host, wrong: readonly Host[], slow: readonly Host[]): void {
  for (const { app } of wrong) app.goWrong('shown')
  for (const { app } of slow) app.delayMs = 600_000
  proposeTelling(scene, leader)
  scene.run(1000)
}

function change(scene: Scene, { node }: Host, kind: 'demote' | 'promote', { id }: Host): void {
  scene.result(node?.changeMembers({ kind, name: id }, 10_000, false))
}

// Seed 611200280: the answers of a voter and a former voter counted as the majority of the three that were left.
test('the result of a former voter outvotes no instance', () =>
  play({ members: 5 }, (scene, leader, wrong, former, right, slow) => {
    splitWithoutMajority(scene, leader, [wrong, former], [slow])
    // The right voters judge first, while the answers of the wrong instances still count.
    scene.network.isLost = ({ type, from }) => type === 'MemberReport' && [wrong.id, former.id].includes(from)
    for (const host of [slow, former]) change(scene, leader, 'demote', host)
    scene.run(1000)
    assert.deepEqual([findingOf(scene, leader)?.isOutvoted, findingOf(scene, right)?.isOutvoted], [false, false])
    scene.network.heal()
    scene.until('the two right voters outvote the third', () => findingOf(scene, wrong)?.isOutvoted === true)
    scene.run(5000)
    assert.deepEqual([findingOf(scene, leader), findingOf(scene, right)], [null, null])
  }))

test('the vote of a former voter makes no wrong result that of a majority', () =>
  play({ members: 6, learners: 1 }, (scene, leader) => {
    const learner = scene.members[5] as Host
    const others = scene.members.slice(0, 5).filter((each) => each !== leader)
    const [wrong, former, slow, late] = others as [Host, Host, Host, Host]
    splitWithoutMajority(scene, leader, [wrong, former, learner], [slow, late])
    change(scene, leader, 'demote', former)
    change(scene, leader, 'promote', learner)
    scene.run(2000)
    // This one asks only now, so it learns whether the others claim a majority.
    late.app.delayMs = 0
    restart(scene, late, 'crash')
    scene.until('it has compared its result', () => findingOf(scene, late) !== null)
    assert.deepEqual([findingOf(scene, leader)?.isOutvoted, findingOf(scene, late)?.isOutvoted], [false, false])
  }))

// Seed 873558263: the checker demanded the first wrong result, although no other voter could dispute it at the time.
test('an instance that went wrong as the only voter is set aside for its next wrong result among three', () =>
  play({ members: 4 }, (scene, wrong, late, ...others) => {
    for (const host of [late, ...others]) change(scene, wrong, 'demote', host)
    late.crash()
    wrong.app.goWrong('shown')
    const first = proposeTelling(scene, wrong)
    scene.until('the others differ from the only voter', () => others.every((host) => findingOf(scene, host) !== null))
    for (const { id } of others) scene.result(wrong.node?.accept(id, 5000))
    for (const host of others) change(scene, wrong, 'promote', host)
    const next = proposeTelling(scene, wrong)
    scene.until('another member leads', () => wrong.isSetAside && scene.leader !== undefined && scene.leader !== wrong)
    late.start()
    untilApplied(scene, [late])
    change(scene, late, 'promote', late)
    scene.run(5000)
    assert.equal(evidenceAgainst(scene, wrong, scene.members)[0]?.index, first)
    assert.equal(findingOf(scene, wrong)?.index, next)
    assert.equal(whatIsUnnamed(scene, scene.members), null)
  }))

const slowSnapshots = { bytesPerSecond: 100, chunkBytes: 16 }

test('a member that needs a slow snapshot catches up although the only voter is set aside', () =>
  play({ members: 4, learners: 1, raft: { maxLogEntries: 0 }, snapshots: slowSnapshots }, (scene, leader) => {
    const lagging = scene.members[3] as Host
    const [wrong, other] = scene.members.filter((each) => each !== leader) as [Host, Host]
    lagging.crash()
    for (let count = 0; count < 5; count++) propose(scene, leader)
    assert.ok(scene.result(scene.write(leader, 1000)))
    scene.run(5000)
    for (const { node } of scene.members) if (node !== null) scene.result(node.takeSnapshot())
    setAside(scene, wrong)
    for (const host of [other, leader]) change(scene, leader, 'demote', host)
    scene.until('the only voter leads', () => scene.leader === wrong)
    scene.run(5000)
    lagging.start()
    scene.until('it catches up', () => lagging.isAt(scene.invariants.commitIndex), 90_000)
    assert.ok(lagging.isSetAside)
  }))

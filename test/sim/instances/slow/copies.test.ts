// Instances that are restored from the snapshot of a member whose state is disputed.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { differingInstances } from '../../../../src/server/node/status/problems/differing-instances.ts'
import { decodeState } from '../../invariants/state-text.ts'
import type { Scene } from '../../scene.ts'
import {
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
import { whatIsUnnamed } from '../naming.ts'

const shortLog = { raft: { maxLogEntries: 0 } }
const withDigests = { ...shortLog, machine: { digest: true } }

/** Afterwards, a member that is down needs a snapshot from each of these. */
function compact(scene: Scene, ...hosts: Host[]): void {
  assert.ok(scene.result(scene.write(hosts[0] as Host)))
  scene.run(5000)
  for (const { node } of hosts) scene.result(node?.takeSnapshot())
  scene.run(1000)
}

function returnAsCopy(scene: Scene, host: Host): void {
  host.start()
  scene.until('it has the wrong state', () => host.app.flaw !== undefined, 60_000)
}

/** The leader differs from the only other running instance, and then sends its state to the third. */
function copyDisputed(scene: Scene, leader: Host, copy: Host): void {
  copy.crash()
  leader.app.goWrong('shown')
  proposeTelling(scene, leader)
  scene.until('there is a finding', () => findingOf(scene, leader) !== null)
  compact(scene, leader)
  returnAsCopy(scene, copy)
}

function assertUndecided(scene: Scene, right: Host): number {
  const index = proposeTelling(scene, right)
  scene.run(15_000)
  assert.equal(findingOf(scene, right)?.isOutvoted, false)
  return index
}

function problemsOf({ node }: Host): string {
  const status = node?.status() ?? assert.fail()
  return differingInstances(status, status.machine ?? assert.fail())
    .map(({ what }) => what)
    .join('\n')
}

test('a copy of a disputed state outvotes no instance, also after restarts', async () => {
  for (const memory of ['durable', 'none'] as const)
    await play({ ...withDigests, memory }, (scene, leader, right, copy) => {
      copyDisputed(scene, leader, copy)
      assert.equal(copy.recordOf(copy.id)?.finding?.copiedFrom, leader.id)
      assertUndecided(scene, right)
      compact(scene, copy)
      copy.app.restart()
      restart(scene, copy, 'crash')
      untilApplied(scene)
      assert.equal(scene.result(right.node?.compareStates(10_000)).outcome, 'different')
      const index = assertUndecided(scene, right)
      for (const { report } of right.node?.status().members ?? [])
        assert.ok((report?.instance?.sharedIndex ?? index) < index)
      assert.match(problemsOf(right), new RegExp(`passed such a finding on to ${copy.id}`))
    })
})

test('a node saves the state that a disputed one replaces', () =>
  play(shortLog, (scene, leader, _right, copy) => {
    const { index } = propose(scene, copy)
    copyDisputed(scene, leader, copy)
    const file = copy.disk.durableFiles.get(`/${copy.id}/replaced-state-${copy.recordOf(copy.id)?.copy?.index}`)
    const saved = decodeState(file?.durable.bytes.toString() ?? '')
    assert.deepEqual([saved?.position, saved?.flaw], [index, undefined])
  }))

test('a copy keeps its finding when its source is repaired', () =>
  play(shortLog, (scene, leader, right, copy) => {
    copyDisputed(scene, leader, copy)
    scene.result(right.node?.repair(leader.id, right.id, 20_000))
    assert.equal(findingOf(scene, copy)?.copiedFrom, leader.id)
    assert.match(problemsOf(right), new RegExp(`${copy.id} was restored from a snapshot of ${leader.id}`))
    proposeTelling(scene, right)
    scene.until('the copy is set aside', () => copy.isSetAside)
  }))

test('the finding of a copy ends when an operator chooses its source', () =>
  play(shortLog, (scene, leader, other, copy) => {
    copyDisputed(scene, leader, copy)
    scene.result(other.node?.repair(other.id, leader.id, 20_000))
    assert.deepEqual(other.node?.status().machine?.findings, [])
  }))

test('a copy outvotes no instance that finds the difference only later', () =>
  play(shortLog, (scene, leader, right, copy) => {
    copy.crash()
    right.app.isDown = true
    leader.app.goWrong('shown')
    proposeTelling(scene, leader)
    compact(scene, leader)
    returnAsCopy(scene, copy)
    proposeTelling(scene, leader)
    scene.run(2000)
    assert.equal(findingOf(scene, leader), null)
    right.app.isDown = false
    scene.until('the copy inherits', () => findingOf(scene, copy)?.copiedFrom === leader.id, 60_000)
    assertUndecided(scene, right)
    // The leader still claims a majority for the result that it shared with the copy.
    scene.result(right.node?.repair(copy.id, right.id, 20_000))
    scene.run(5000)
    assert.equal(findingOf(scene, right)?.isOutvoted, false)
  }))

// Seed 172754028: the source had a majority with its copy, and so reported no difference.
test('a source and its copy get a finding too, when both have answered the first command that differs', () =>
  play(shortLog, (scene, leader, right, copy) => {
    copy.crash()
    right.app.isDown = true
    propose(scene, leader)
    leader.app.goWrong('shown')
    compact(scene, leader)
    const index = proposeTelling(scene, leader)
    returnAsCopy(scene, copy)
    scene.run(2000)
    right.app.isDown = false
    scene.until('there is a finding', () => findingOf(scene, right) !== null, 60_000)
    scene.run(5000)
    const findings = [leader, right, copy].map((host) => findingOf(scene, host))
    assert.deepEqual(
      findings.map((finding) => [finding?.index, finding?.isOutvoted]),
      Array(3).fill([index, false]),
    )
    scene.result(right.node?.repair(leader.id, right.id, 20_000))
    assert.equal(findingOf(scene, copy)?.index, index)
    scene.result(right.node?.repair(copy.id, right.id, 20_000))
    assert.deepEqual(right.node?.status().machine?.findings, [])
  }))

// Seed 419451280: a member that was behind did not know of the copy, and reported that it was outvoted.
test('a copy of a disputed state gives no vote to a member that has not heard of the copy', () =>
  play(shortLog, (scene, leader, right, copy) => {
    copy.crash()
    leader.app.goWrong('shown')
    proposeTelling(scene, leader)
    scene.until('there is a finding', () => findingOf(scene, leader) !== null)
    compact(scene, leader)
    const index = proposeTelling(scene, leader)
    scene.run(2000)
    scene.network.block(leader.id, right.id, true)
    returnAsCopy(scene, copy)
    scene.until('the copy has answered', () => (copy.node?.appliedIndex('application') ?? 0) >= index)
    scene.run(2000)
    assert.equal(right.recordOf(copy.id)?.copy, undefined)
    const { report } = right.node?.status().members.find(({ self }) => self) ?? {}
    assert.equal(report?.instance?.dissent?.isOutvoted, false)
  }))

// Seed 62200178: the checker had counted a right instance and its copy as a majority.
test('a copy of the right side decides no dispute either', () =>
  play(shortLog, (scene, leader, wrong, copy) => {
    copy.crash()
    wrong.app.goWrong('shown')
    proposeTelling(scene, leader)
    compact(scene, leader)
    copy.start()
    untilApplied(scene)
    assertUndecided(scene, wrong)
    assert.equal(whatIsUnnamed(scene, scene.members), null)
  }))

// Seed 449577844: the member heard only two of the five voters, and one of them had a copy.
test('a member without a vote is outvoted by a majority that needs no copy', () =>
  play({ ...shortLog, members: 6, learners: 1 }, (scene, leader, ...others) => {
    const wrong = others.find(({ isVoter }) => !isVoter) ?? assert.fail()
    const copy = others.find(({ isVoter }) => isVoter) ?? assert.fail()
    copy.crash()
    wrong.app.isDown = true
    wrong.app.goWrong('shown')
    proposeTelling(scene, leader)
    compact(scene, leader)
    copy.start()
    untilApplied(scene, [copy])
    assert.equal(leader.recordOf(copy.id)?.copy?.isSettled, false)
    // The connections from the founding end meanwhile.
    scene.run(30_000)
    wrong.app.isDown = false
    scene.until('the majority is in doubt', () => findingOf(scene, wrong)?.facesCopies === true, 60_000)
    scene.until('the member is set aside', () => wrong.isSetAside)
  }))

// Seed 62300474: the simulated operator had repaired only the source.
test('a copy of a snapshot from before the flaw keeps its finding until it is repaired, or digests agree', async () => {
  for (const digest of [false, true])
    await play({ ...shortLog, machine: { digest } }, (scene, leader, right, copy) => {
      copy.crash()
      propose(scene, leader)
      compact(scene, leader)
      leader.app.goWrong('shown')
      proposeTelling(scene, leader)
      scene.until('there is a finding', () => findingOf(scene, leader) !== null)
      copy.start()
      untilApplied(scene)
      scene.result(right.node?.repair(leader.id, right.id, 20_000))
      scene.run(15_000)
      assert.equal(findingOf(scene, copy)?.copiedFrom, digest ? undefined : leader.id)
      scene.result(right.node?.repair(copy.id, right.id, 20_000))
      assert.deepEqual(right.node?.status().machine?.findings, [])
    })
})

test('the first digest of a copy does not confirm its source', () =>
  play(withDigests, (scene, leader, right, copy) => {
    copy.crash()
    leader.app.goWrong('hidden')
    propose(scene, leader)
    compact(scene, leader)
    returnAsCopy(scene, copy)
    untilApplied(scene)
    scene.result(right.node?.compareStates(10_000))
    assertUndecided(scene, right)
    assert.equal(findingOf(scene, copy)?.copiedFrom, leader.id)
  }))

test('a member that catches up from a wrong state outvotes no instance, and no repair chooses that state', () =>
  play(withDigests, (scene, leader, right, copy) => {
    copy.crash()
    propose(scene, leader)
    leader.app.goWrong('shown')
    compact(scene, leader)
    returnAsCopy(scene, copy)
    scene.until('digests show the difference', () => findingOf(scene, right)?.by === 'digests')
    assertUndecided(scene, right)
    assert.throws(() => scene.result(leader.node?.repair(right.id, null, 20_000)), { code: 'cannot-repair' })
    for (const { id } of [copy, leader]) scene.result(right.node?.repair(id, right.id, 20_000))
    scene.until('no finding is left', () => right.node?.status().machine?.findings.length === 0)
  }))

// Seed 960812714: all voters agreed, so the copy counted, although its source was known to differ.
test('a voter and its copy do not outvote a member without a vote that disputes their state', () =>
  play({ ...withDigests, members: 4, learners: 1 }, (scene, leader, ...others) => {
    const right = others.find(({ isVoter }) => !isVoter) ?? assert.fail()
    const [copy, removed] = others.filter(({ isVoter }) => isVoter) as [Host, Host]
    copy.crash()
    leader.app.goWrong('hidden')
    propose(scene, leader)
    compact(scene, leader, removed)
    removed.crash()
    returnAsCopy(scene, copy)
    scene.result(leader.node?.changeMembers({ kind: 'remove', name: removed.id }, 20_000, false))
    copy.app.isDown = true
    scene.result(leader.node?.compareStates(10_000))
    scene.until('there is a finding', () => findingOf(scene, right) !== null)
    copy.app.isDown = false
    assertUndecided(scene, right)
    assert.equal(findingOf(scene, copy)?.copiedFrom, leader.id)
    scene.result(leader.node?.repair(leader.id, right.id, 20_000))
    scene.result(leader.node?.repair(copy.id, right.id, 20_000))
    assert.deepEqual(leader.node?.status().machine?.findings, [])
  }))

test('a copy of an undisputed state is a witness of later differences', async () => {
  for (const flaw of ['shown', 'hidden'] as const)
    await play(withDigests, (scene, leader, wrong, copy) => {
      const compare = () => flaw === 'hidden' && scene.result(leader.node?.compareStates(10_000))
      copy.crash()
      propose(scene, leader)
      compact(scene, leader)
      copy.start()
      untilApplied(scene)
      assert.equal(copy.recordOf(copy.id)?.copy?.from, leader.id)
      compare()
      scene.run(1000)
      wrong.app.goWrong(flaw)
      proposeTelling(scene, leader)
      compare()
      scene.until('the wrong instance is set aside', () => wrong.isSetAside)
    })
})

test('a finding follows a snapshot that is passed on, and a copy of a copy', async () => {
  for (const takesOwn of [false, true])
    await play({ ...shortLog, members: 5 }, (scene, leader, right, other, copy, second) => {
      other.app.isDown = true
      second.crash()
      copyDisputed(scene, leader, copy)
      untilApplied(scene, [copy])
      if (takesOwn) compact(scene, copy)
      scene.run(1000)
      scene.result(leader.node?.transferLeadership(copy.id, 5000))
      returnAsCopy(scene, second)
      assert.equal(findingOf(scene, second)?.copiedFrom, takesOwn ? copy.id : leader.id)
      assertUndecided(scene, right)
    })
})

test('a member without a vote inherits the finding of the follower that relays its snapshot', () =>
  play({ ...shortLog, learners: 1 }, (scene, leader, wrong, learner) => {
    learner.crash()
    wrong.app.goWrong('shown')
    proposeTelling(scene, leader)
    compact(scene, leader, wrong)
    returnAsCopy(scene, learner)
    assert.equal(findingOf(scene, learner)?.copiedFrom, wrong.id)
  }))

test('a leader that is set aside sends its snapshot when writes would stop', () =>
  play(withDigests, (scene, right, wrong, copy) => {
    setAside(scene, wrong)
    copy.crash()
    propose(scene, right)
    compact(scene, right, wrong)
    right.crash()
    returnAsCopy(scene, copy)
    assert.ok(copy.isSetAside)
    assert.ok(scene.result(scene.write(copy)))
    right.start()
    untilApplied(scene)
    scene.run(15_000)
    for (const { id } of [copy, wrong]) assert.equal(scene.result(right.node?.repair(id, null, 20_000)).state, 'done')
    assert.deepEqual([copy.app.flaw, wrong.app.flaw], [undefined, undefined])
  }))

// Seed 1670432: the simulated operator waited for a command that no node would take.
test('an instance that is set aside and its copy serve again after accept, while the right one is away', () =>
  play(withDigests, (scene, right, wrong, copy) => {
    setAside(scene, wrong)
    copy.crash()
    propose(scene, right)
    compact(scene, right, wrong)
    right.crash()
    returnAsCopy(scene, copy)
    for (const host of [wrong, copy]) assert.throws(() => propose(scene, host), { code: 'set-aside' })
    scene.result(copy.node?.accept(null, 5000))
    for (const host of [wrong, copy]) assert.ok(propose(scene, host).index > 0)
  }))

test('a leader that is set aside withholds its snapshot until the disk of the other voter hangs', () =>
  play(shortLog, (scene, leader, right, lagging) => {
    setAside(scene, leader)
    right.app.isDown = true
    lagging.crash()
    void right.node
      ?.propose({ kind: 'json', payload: Buffer.from('{"op":"set","key":"a","value":2}') }, 1)
      .catch(() => {})
    compact(scene, leader)
    lagging.start()
    scene.run(20_000)
    assert.deepEqual([scene.leader?.id, lagging.node?.status().firstIndex], [leader.id, 1])
    right.disk.hungUntilMs = scene.world.nowMs + 600_000
    scene.result(scene.write(leader))
    assert.ok(scene.result(scene.write(leader)))
  }))

// Seed 596700750: the retries of 20 members were half of the entries of a cluster that committed five per second.
test('a node proposes its copy only once while commits take several seconds', () =>
  play(shortLog, (scene, leader, other, copy) => {
    copy.crash()
    propose(scene, leader)
    compact(scene, leader, other)
    let proposals = 0
    scene.watchers.push({
      sent(message) {
        if (message.type !== 'ForwardedProposals' || message.from !== copy.id) return
        proposals += message.proposals.filter(({ payload }) => Buffer.from(payload).includes('copy-instance')).length
      },
    })
    copy.start()
    untilEvent(scene, () => proposals > 0)
    for (const { disk } of scene.members) disk.slowness = 5000
    scene.run(1000)
    for (const { disk } of scene.members) disk.slowness = 1
    scene.run(15_000)
    untilApplied(scene)
    assert.equal(proposals, 1)
  }))

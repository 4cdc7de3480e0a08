// A disk goes back to the term of a deposed leader that still runs. That excuses a fork only if the leader could not
// step down in time, and only while it can do harm.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerMessage } from '../../../../src/server/node/peer-messages.ts'
import { shortestBootMs } from '../../../../src/server/sidecar/boot-pause.ts'
import { Beliefs } from '../../coordination/beliefs.ts'
import { Stage } from '../../coordination/stage.ts'
import type { Member } from '../../member.ts'
import { play, type Steps } from '../kit.ts'

type Cast = readonly [former: Member, copied: Member, witness: Member, ...Member[]]

/** The first leader is paused, and its successor commits the key `precious`. Returns the copy, and how to wake it. */
function depose(steps: Steps, [former, copied, witness]: Cast) {
  const { world } = steps.scene
  const [copy, owner, sinceMs] = [copied.disk.image(), former.owner ?? assert.fail(), world.nowMs]
  world.pause(owner)
  const successor = () => [copied, witness].find(({ node }) => node?.holdsQuorum())
  steps.scene.until('another node leads', () => successor() !== undefined)
  steps.write('precious', 1500, successor())
  const wake = () => {
    former.clock.frozenMs += world.nowMs - sinceMs
    world.resume(owner)
  }
  return { copy, wake }
}

/** The witness takes over, unnoticed by the leader. The copy then boots, and reaches only that leader. */
function bootBesideRunningLeader(steps: Steps, [former, copied, witness]: Cast, bootMs: number): void {
  const { network } = steps.scene
  const [copy, term] = [copied.disk.image(), former.node?.currentTerm ?? 0]
  network.isLost = (message) => message.to === former.id && message.term > term
  former.node?.transferLeadership(witness.id, 100).catch(() => {})
  steps.scene.until('the witness leads', () => witness.node?.holdsQuorum() === true)
  steps.write('precious', 1100, witness)
  steps.kill(witness)
  copied.losePower()
  steps.scene.run(bootMs)
  network.isLost = null
  steps.boot(copied, copy)
}

test('the first promise applies again when a frozen leader has stepped down without a fork', () =>
  play(3, (steps, cast) => {
    const [former, copied, witness] = cast
    const { copy, wake } = depose(steps, cast)
    steps.boot(copied, copy)
    steps.scene.run(500)
    assert.equal(steps.scene.disks.limit, 'frozen leader')
    wake()
    steps.scene.until('the former leader steps down', () => former.node?.leader()?.self !== true)
    steps.assertSafe([former, witness])
    assert.equal(steps.scene.disks.limit, null)
  }))

test('a fork is caught if the former leader has run during a boot of the usual length', () =>
  play(3, (steps, cast) => {
    const [former, copied, witness] = cast
    const { copy, wake } = depose(steps, cast)
    steps.kill(witness, copied)
    steps.scene.run(shortestBootMs(steps.scene.profile.raft.electionTimeoutMaxMs))
    wake()
    // Without a trace of its pause, it looks like a leader that fails to step down.
    Object.assign(former.owner ?? {}, { resumedMs: 0 })
    steps.boot(copied, copy)
    assert.throws(() => steps.write('another', 1500, former), /the history does not fork|leader completeness/)
  }))

test('a running leader that was deposed causes a reported fork after a boot that takes no time', () =>
  play(3, (steps, cast) => {
    const [former, copied, witness] = cast
    bootBesideRunningLeader(steps, cast, 0)
    steps.write('another', 1500, former)
    steps.assertLoud('frozen leader', witness, [former, copied])
  }))

test('a running leader that was deposed has stepped down after the shortest boot that a real node allows', () =>
  play(3, (steps, cast) => {
    const [former, , witness] = cast
    bootBesideRunningLeader(steps, cast, shortestBootMs(steps.scene.profile.raft.electionTimeoutMaxMs))
    steps.assertNoLeader()
    steps.start(witness)
    steps.assertSafe([former, witness])
    assert.equal(steps.scene.world.excuses.has('frozen leader'), false)
  }))

/** Returns the checker of sessions, which knows the entries that are already committed. */
function watchSessions({ scene: { world, members, invariants, watchers } }: Steps): Beliefs {
  const beliefs = new Beliefs(new Stage(world, members, invariants))
  for (let index = 1; index <= invariants.commitIndex; index++) beliefs.committed()
  watchers.push(beliefs)
  return beliefs
}

// Seed 639124892: a leader extends a session after a read barrier, so a stale extension is a stale read.
test('a deposed leader that extends a session with the answer of a copy is a sign of a fork', () =>
  play(3, (steps, cast) => {
    const beliefs = watchSessions(steps)
    bootBesideRunningLeader(steps, cast, 0)
    steps.scene.run(500)
    assert.equal(steps.scene.aftermath.hasBegun, false)
    beliefs.promised(cast[0], 7000)
    assert.deepEqual([steps.scene.world.violation, steps.scene.aftermath.hasBegun], [null, true])
  }))

test('a deposed leader that extends a session is caught if no disk has gone back', () =>
  play(3, (steps, cast) => {
    const [former, follower] = cast
    const beliefs = watchSessions(steps)
    depose(steps, cast)
    beliefs.received({ type: 'AppendEntriesResponse', from: follower.id, to: former.id } as PeerMessage)
    beliefs.promised(former, 7000)
    assert.throws(() => steps.scene.run(1), /sessions are extended by a current store/)
  }))

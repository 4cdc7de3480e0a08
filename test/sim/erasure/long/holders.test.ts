// Each place in which a deleted value could outlast an erasure, and each reason for which an erasure must wait.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nodeName } from '../../../../src/server/raft/configuration.ts'
import { encodeSet, encodeStoreCommand } from '../../../../src/server/store/command.ts'
import {
  command,
  findingOf,
  play as playWithApplication,
  propose,
  proposeTelling,
  restart,
  setAside,
  untilEvent,
} from '../../instances/kit.ts'
import { Requests } from '../../instances/requests.ts'
import type { Member } from '../../member.ts'
import type { Profile } from '../../profile.ts'
import { calmProfile, Scene } from '../../scene.ts'
import { Erasures } from '../erasures.ts'
import { filesWith, markOf } from '../marks.ts'
import { Remedies } from '../remedies.ts'

const calm = calmProfile(3)
const shortLog = { raft: { ...calm.raft, maxLogEntries: 2 } }

/** A customer whose value is in the log and in a snapshot of every member. */
class Customer {
  readonly mark = markOf('1')
  readonly #scene: Scene
  readonly #erasures: Erasures

  constructor(scene: Scene) {
    this.#scene = scene
    this.#erasures = new Erasures(scene)
    scene.result(this.#write(encodeSet(`customers/${this.mark}`, Buffer.from(`"${this.mark}"`), null)))
    scene.run(3000)
    takeSnapshots(scene)
  }

  forget(): void {
    void this.#write(encodeStoreCommand({ op: 'delete-prefix', prefix: 'customers/' })).then((index) => {
      this.#erasures.deleted([this.mark], index)
      return this.#erasures.erase()
    })
  }

  get holders() {
    return this.#erasures.holders
  }

  /** Why members hold the data, according to the last answer. */
  get reasons(): string {
    return this.#erasures.holders.map(({ reason }) => reason).join('. ')
  }

  isHeldBy({ id }: Member, reason: RegExp): void {
    this.#scene.run(10_000)
    const holder = this.#erasures.holders.find((each) => each.id === nodeName(id))
    assert.match(`${holder?.reason}`, reason)
    assert.ok(holder?.remedy)
  }

  isErased(): void {
    this.#scene.until('the erasure succeeds', () => this.#erasures.completeIndex > 0, 60_000)
    this.#erasures.check()
    this.#scene.run(0)
  }

  /** Resolves with the index of the entry. */
  async #write(payload: Buffer): Promise<number> {
    const requests = new Requests(this.#scene, this.#scene.world.random('customer'))
    for (;;) {
      await requests.pause(30)
      const answer = await requests.ask(this.#scene.members, (node) => node.propose({ kind: 'store', payload }, 1000))
      if (answer !== null) return answer.index
    }
  }
}

function takeSnapshots(scene: Scene): void {
  for (const { node } of scene.members) if (node !== null) scene.result(node.takeSnapshot())
  scene.run(1000)
}

function writeKeys(scene: Scene, count: number): void {
  for (let written = 0; written < count; written++) scene.result(scene.write(scene.untilManaged(), 2000))
  takeSnapshots(scene)
}

function play(profile: Partial<Profile>, script: (scene: Scene, customer: Customer, follower: Member) => void) {
  return Scene.play({ ...calm, ...profile }, (scene) => {
    const leader = scene.untilManaged()
    script(scene, new Customer(scene), scene.members.findLast((member) => member !== leader) as Member)
  })
}

test('a member that was down erases too, and later members receive nothing', () =>
  play({}, (scene, customer, follower) => {
    follower.crash()
    customer.forget()
    customer.isHeldBy(follower, /down or cut off/)
    assert.notDeepEqual(filesWith(follower, customer.mark), [])
    follower.start()
    customer.isErased()
    scene.grow(4)
    customer.isErased()
  }))

// Seed 473653320: the leader's newest configuration no longer listed the member, so the erasure counted as complete.
test('a member that is down holds the data until its removal is committed', () =>
  play({}, (scene, customer, follower) => {
    follower.crash()
    customer.forget()
    customer.isHeldBy(follower, /down or cut off/)
    const { leader } = scene
    const other = scene.members.find((member) => member !== leader && member !== follower) as Member
    other.disk.hungUntilMs = scene.world.nowMs + 800
    const removal = leader?.node?.changeMembers({ kind: 'remove', name: nodeName(follower.id) }, 10_000, false)
    scene.until('the erasure waits for the commit', () => /removal is not committed/.test(customer.reasons))
    assert.ok(follower.isMember)
    scene.result(removal)
    customer.isErased()
  }))

test('a departed member holds the data until it returns', () =>
  play({}, (scene, customer) => {
    scene.grow(4)
    const standby = scene.members.findLast(({ isVoter }) => !isVoter) as Member
    void standby.leave()
    scene.until('it has left', () => standby.hasDeparted && !standby.isRunning)
    customer.forget()
    customer.isHeldBy(standby, /has left the cluster/)
    standby.switchOn()
    standby.start()
    customer.isErased()
  }))

test('a power loss at any change of a file only delays the erasure', async () => {
  for (const wasDown of [false, true]) {
    for (let changes = 1, hasStruck = true; hasStruck; changes++) {
      hasStruck = false
      await play({}, (scene, customer, follower) => {
        if (wasDown) follower.crash()
        follower.disk.beforeNextChanges(changes, () => {
          hasStruck = true
          follower.losePower()
        })
        customer.forget()
        for (const _ of ['after its absence', 'after the power loss']) {
          scene.run(3000)
          follower.start()
        }
        customer.isErased()
      })
      assert.ok(hasStruck || changes > 5)
    }
  }
})

test('a member exits at once when the sync of its erasure mark fails', () =>
  play({}, (scene, customer, follower) => {
    customer.forget()
    untilEvent(scene, () => [...follower.disk.files.keys()].some((path) => path.includes('/erased-')))
    follower.disk.syncErrorChance = 1
    scene.until('it has exited', () => !follower.isRunning)
    follower.disk.heal()
    follower.start()
    customer.isErased()
  }))

test('a member whose disk went back counts as a holder of the next erasure', () =>
  play({}, (scene, customer, follower) => {
    const image = follower.disk.image()
    customer.forget()
    customer.isErased()
    follower.losePower()
    follower.forget(image)
    follower.start()
    customer.isErased()
    assert.ok(scene.world.excuses.has('erased data returns'))
    customer.forget()
    customer.isHeldBy(follower, /down or cut off/)
  }))

test('past segments go, and those of later times outlast a restart', () =>
  play({ ...shortLog, pastBytes: 2 ** 30 }, (scene, customer, follower) => {
    scene.run(15_000)
    writeKeys(scene, 40)
    assert.match(filesWith(follower, customer.mark).join(), /\.past/)
    customer.forget()
    customer.isErased()
    writeKeys(scene, 40)
    restart(scene, follower, 'crash')
    scene.run(5000)
    assert.match([...follower.disk.files.keys()].join(), /\.past/)
  }))

test('a member with a full disk erases when it has room', () =>
  play({ reserveBytes: 0 }, (_scene, customer, follower) => {
    follower.disk.fillUp(0, false)
    customer.forget()
    customer.isHeldBy(follower, /full/)
    follower.disk.makeRoom()
    customer.isErased()
  }))

test('an erasure waits for a listener, also on nearly full disks', async () => {
  for (const isNearlyFull of [false, true]) {
    await play({ listener: 'plain' }, (scene, customer, follower) => {
      for (const { disk } of scene.members) disk.isNearlyFull = isNearlyFull
      follower.crash()
      scene.run(15_000)
      const leader = scene.untilManaged()
      const { index } = propose(scene, leader)
      customer.forget()
      customer.isHeldBy(leader, /keeps the log for the listener/)
      follower.start()
      customer.isErased()
      assert.deepEqual([follower.listener?.position, follower.listener?.hasMissed], [index, false])
    })
  }
})

test('the snapshot that is held for an absent listener goes after its return', () =>
  play({ ...shortLog, listener: 'plain' }, (scene, customer, follower) => {
    follower.crash()
    scene.run(5000)
    writeKeys(scene, 10)
    const leader = scene.untilManaged()
    const { index } = propose(scene, leader)
    writeKeys(scene, 10)
    customer.forget()
    customer.isHeldBy(leader, /keeps the log for the listener/)
    follower.start()
    customer.isErased()
    assert.deepEqual([follower.listener?.position, follower.listener?.hasMissed], [index, false])
  }))

test('the remains of a received snapshot go', () =>
  play({}, (scene, customer, follower) => {
    const { storage } = follower
    const file = storage?.newestSnapshot ?? assert.fail()
    void scene.result(storage?.receiveSnapshot(file)).append(Buffer.from(customer.mark))
    untilEvent(scene, () => filesWith(follower, customer.mark).join().includes('received'))
    customer.forget()
    customer.isErased()
  }))

test('an application without snapshots keeps its log', () => {
  const app = {
    memory: 'none',
    lacksPositionHook: false,
    offersSnapshots: false,
    rejectedShare: 0,
    rejecting: 'all',
  } as const
  return play({ app }, (_scene, customer, follower) => {
    customer.forget()
    customer.isHeldBy(follower, /offers no snapshots/)
  })
})

test('an instance that is set aside counts as a holder, until the operator repairs it as the remedy says', () =>
  playWithApplication({}, (scene, leader, wrong) => {
    const customer = new Customer(scene)
    setAside(scene, wrong, leader)
    customer.forget()
    customer.isHeldBy(wrong, /set aside/)
    const advised = new Set<Member>()
    const remedies = new Remedies(scene, (member) => advised.add(member))
    scene.run(5000)
    remedies.apply(customer.holders)
    assert.deepEqual(
      [...advised].map(({ id }) => id),
      [wrong.id],
    )
    scene.result(leader.node?.repair(wrong.id, leader.id, 20_000))
    customer.isErased()
  }))

// Seed 709809868: the member counted as erased, and then saved the old state of its application in a file.
test('a member whose application is behind counts as a holder, and then names the file with its replaced state', () =>
  playWithApplication({ memory: 'durable', raft: { maxLogEntries: 0 } }, (scene, leader, _right, copy) => {
    const customer = new Customer(scene)
    propose(scene, copy)
    copy.crash()
    copy.app.isDown = true
    leader.app.goWrong('shown')
    proposeTelling(scene, leader)
    scene.until('there is a finding', () => findingOf(scene, leader) !== null)
    customer.forget()
    scene.run(10_000)
    copy.start()
    customer.isHeldBy(copy, /application still has a state from before/)
    copy.app.isDown = false
    scene.until('it has the wrong state', () => copy.app.flaw !== undefined, 60_000)
    customer.isHeldBy(copy, /keeps earlier data in \S+replaced-state-/)
  }))

// Seed 960813364: the state may be the only right one, so the node must save it although it holds erased data.
test('an application that goes back brings erased data with it, and the next erasure names the file', () =>
  playWithApplication({ memory: 'rewinds', raft: { maxLogEntries: 0 } }, (scene, leader, _right, copy) => {
    const erasures = new Erasures(scene)
    const mark = markOf('1')
    const set = (value: string) =>
      scene.result(
        leader.node?.propose(
          { ...command(), payload: Buffer.from(JSON.stringify({ op: 'set', key: 'a', value })) },
          5000,
        ),
      )
    // The application saves its state now and then.
    for (let count = 0; count < 100; count++) set(mark)
    erasures.deleted([mark], set('').index)
    scene.result(erasures.erase())
    copy.crash()
    copy.app.restart()
    copy.app.isDown = true
    leader.app.goWrong('shown')
    proposeTelling(scene, leader)
    scene.until('there is a finding', () => findingOf(scene, leader) !== null)
    scene.run(5000)
    takeSnapshots(scene)
    copy.start()
    scene.run(5000)
    copy.app.isDown = false
    scene.until('it has the wrong state', () => copy.app.flaw !== undefined, 60_000)
    void erasures.erase()
    scene.run(10_000)
    assert.match(`${erasures.holders.find(({ id }) => id === copy.id)?.reason}`, /earlier data in \S+replaced-state-/)
    assert.ok(scene.world.excuses.has('application goes back'))
  }))

test('failing calls and deliveries no longer quote earlier answers', () =>
  play({ listener: 'plain', checksStatus: true }, (scene, customer, follower) => {
    const listener = follower.listener ?? assert.fail()
    listener.isDown = true
    propose(scene, scene.untilManaged())
    scene.run(3000)
    const error = follower.node?.deliveries()[0]?.attempt.error ?? assert.fail()
    listener.heal()
    assert.match(filesWith(follower, error).join(), /failing-calls/)
    customer.forget()
    customer.isErased()
    assert.deepEqual(filesWith(follower, error), [])
    assert.ok(follower.node?.deliveries().every(({ attempt }) => attempt.answer === null && attempt.error !== error))
  }))

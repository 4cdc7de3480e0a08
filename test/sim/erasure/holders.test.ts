// Each place in which a deleted value could outlast an erasure, and each reason for which an erasure must wait.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import { play as playWithApplication, propose, restart, setAside, untilEvent } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'
import { Customers, filesWith } from './customers.ts'

const calm = calmProfile(3)
const shortLog = { raft: { ...calm.raft, maxLogEntries: 2 } }

/** A customer whose value is in the log and in a snapshot of every member. */
class Customer {
  readonly mark: string
  readonly #scene: Scene
  readonly #customers: Customers

  constructor(scene: Scene) {
    this.#scene = scene
    this.#customers = new Customers(scene)
    this.mark = scene.result(this.#customers.add())
    scene.run(3000)
    takeSnapshots(scene)
  }

  forget(): void {
    void this.#customers.forget(this.mark)
  }

  isHeldBy({ id }: Member, reason: RegExp): void {
    this.#scene.run(10_000)
    const holder = this.#customers.holders.find((each) => each.id === nodeName(id))
    assert.match(`${holder?.reason}`, reason)
    assert.ok(holder?.remedy)
  }

  isErased(): void {
    this.#scene.until('the erasure succeeds', () => this.#customers.erased.length > 0, 60_000)
    this.#customers.check()
    this.#scene.run(0)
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
    hidesPosition: false,
    offersSnapshots: false,
    rejectedShare: 0,
    rejecting: 'all',
  } as const
  return play({ app }, (_scene, customer, follower) => {
    customer.forget()
    customer.isHeldBy(follower, /offers no snapshots/)
  })
})

test('an instance that is set aside counts as a holder', () =>
  playWithApplication({}, (scene, leader, wrong) => {
    const customer = new Customer(scene)
    setAside(scene, wrong, leader)
    customer.forget()
    customer.isHeldBy(wrong, /set aside/)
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

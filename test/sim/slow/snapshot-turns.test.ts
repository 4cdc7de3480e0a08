// The voters take the automatic snapshots of their applications one after the other.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { command, play } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { Scene } from '../scene.ts'

const snapshots = { threshold: 30 }
const turnOf = ({ node }: Member) => node?.status().members.find(({ self }) => self)?.report?.snapshotTurn
const snapshotOf = ({ node }: Member) => node?.status().snapshot?.index ?? 0

function passThreshold(scene: Scene, leader: Member): void {
  for (let count = 0; count < snapshots.threshold; count++) scene.result(scene.write(leader))
}

test('one instance at a time pauses for a snapshot, and each gets its turns under constant load', () =>
  play({ members: 5, snapshots }, (scene, ...hosts) => {
    for (const { app } of hosts) app.delayMs = 300
    const taken = hosts.map(() => new Set<number>())
    for (let step = 0; step < 600; step++) {
      hosts[0]?.node?.propose(command(), 5000).catch(() => {})
      scene.run(80)
      assert(hosts.filter((host) => turnOf(host)?.isTaking).length <= 1)
      for (const [at, host] of hosts.entries()) taken[at]?.add(snapshotOf(host))
    }
    assert(taken.every(({ size }) => size > 3))
  }))

test('a voter whose application hangs delays no requested snapshot, and an automatic one for a minute', () =>
  play({ snapshots }, (scene, leader, hanging, other) => {
    hanging.app.delayMs = 3_600_000
    hanging.node?.takeSnapshot().catch(() => {})
    passThreshold(scene, leader)
    scene.run(50_000)
    assert.deepEqual([leader, other].map(snapshotOf), [0, 0])
    leader.node?.takeSnapshot().catch(assert.fail)
    scene.until('the requested snapshot exists', () => snapshotOf(leader) > 0, 1000)
    scene.until('the automatic snapshot exists', () => snapshotOf(other) > 0, 11_000)
  }))

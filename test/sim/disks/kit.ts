// The steps of the directed histories in which a disk goes back.

import assert from 'node:assert/strict'
import { voterIds } from '../../../src/server/raft/configuration.ts'
import { encodeSet } from '../../../src/server/store/command.ts'
import type { Member } from '../member.ts'
import { reports } from '../problems.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'
import type { DiskImage } from '../world/disk.ts'
import type { Limit } from './loss.ts'

/** Enough for a few elections, and much shorter than the wait after a boot. */
export const soonMs = 10_000

/** The leader comes first. */
type Members = readonly [Member, Member, Member, ...Member[]]

export function play(size: number, script: (steps: Steps, members: Members) => void, change: Partial<Profile> = {}) {
  return Scene.play({ ...calmProfile(size), ...change }, (scene) => {
    const steps = new Steps(scene)
    steps.write('first')
    const leader = steps.elect()
    script(steps, [leader, ...scene.members.filter((member) => member !== leader)] as unknown as Members)
  })
}

export class Steps {
  readonly scene: Scene

  constructor(scene: Scene) {
    this.scene = scene
  }

  elect(withinMs = soonMs): Member {
    this.scene.until('a node leads', () => this.scene.leader !== undefined, withinMs)
    return this.scene.leader as Member
  }

  /** By default, it waits until the running nodes have saved their commit index. */
  write(key: string, thenMs = 1500, { node } = this.elect()): void {
    this.scene.result(node?.propose({ kind: 'store', payload: encodeSet(key, Buffer.from('1'), null) }, 5000))
    this.scene.run(thenMs)
  }

  kill(...members: readonly Member[]): void {
    for (const member of members) member.crash()
  }

  start(...members: readonly Member[]): void {
    for (const member of members) member.start()
  }

  boot(member: Member, copy: DiskImage): void {
    member.losePower()
    member.forget(copy)
    member.start()
  }

  /** Copies a running disk. The lagging members then miss the key `precious`, and all nodes are killed. */
  copyAndWrite(copied: Member, ...lagging: readonly Member[]): DiskImage {
    const copy = copied.disk.image()
    this.kill(...lagging)
    this.write('precious')
    this.kill(...this.scene.members)
    return copy
  }

  /**
   * The same while the number of voters changes. The leader's disk is copied when it appends that change. One voter
   * that stays, and the one that goes, miss the change. The leader then boots from the copy, and those voters return.
   */
  forgetChange(leader: Member, voters: number, begin: () => void) {
    const { members, watchers } = this.scene
    let copy: DiskImage = new Map()
    let lagging: readonly Member[] = []
    watchers.push({
      changed: ({ before, after }) => {
        if (lagging.length > 0 || voterIds(after).length !== voters || voterIds(before).length === voters) return
        const followers = members.filter((member) => member !== leader && voterIds(before).includes(member.id))
        const staying = followers.filter(({ id }) => voterIds(after).includes(id))
        lagging = followers.filter((member) => !staying.slice(1).includes(member))
        copy = leader.disk.image()
        for (const member of lagging) member.isOff = true
        this.kill(...lagging)
      },
    })
    begin()
    this.scene.until('the voters change', () => lagging.length > 0)
    this.write('precious')
    this.kill(...members)
    this.boot(leader, copy)
    this.start(...lagging)
    return { lagging, witnesses: members.filter((member) => !member.isRunning) }
  }

  limitVoters(maxVoters: number): void {
    void this.elect().node?.changeMembers({ kind: 'voters', maxVoters }, 5000, false)
  }

  assertNoLeader(): void {
    const { world, members } = this.scene
    const leads = () => members.some(({ node }) => node?.leader()?.self)
    world.run(world.nowMs + soonMs, leads)
    assert.deepEqual([world.violation, leads()], [null, false])
  }

  /** Writes resume, and these members have the key `precious`. */
  assertSafe(members: readonly Member[]): void {
    this.write('later')
    for (const member of members) assert.deepEqual(stateOf(member), { keys: ['precious', 'later'], hasAlarm: false })
    assert.equal(this.scene.aftermath.hasBegun, false)
  }

  /** The witness returns, and keeps the key `precious`. The majority accepts writes. Both sides report the fork. */
  assertLoud(limit: Limit, witness: Member, majority: readonly Member[]): void {
    witness.start()
    this.scene.run(soonMs)
    this.write('later')
    assert.deepEqual([this.scene.disks.isForked, this.scene.disks.limit], [true, limit])
    for (const member of majority) assert.deepEqual(stateOf(member), { keys: ['later'], hasAlarm: true })
    assert.ok(reports(witness.node, 'history-forked'))
    // The store of a restarted node may be empty until it has a leader.
    assert.ok([...witness.disk.image().values()].some((bytes) => bytes.includes('precious')))
    for (const { id } of majority) assert.ok(this.scene.disks.branches.differ(witness.id, id))
  }
}

function stateOf({ node }: Member) {
  return {
    keys: ['precious', 'later'].filter((key) => node?.store.get(key)),
    hasAlarm: reports(node, 'history-forked'),
  }
}

// How the nodes of the model found, join, elect and commit. Every leader must have all acknowledged writes.

import assert from 'node:assert/strict'
import { floorVersion } from '../../../../src/common/cluster-version.ts'
import { beginningAfter } from '../../../../src/server/raft/beginning.ts'
import { type Log, Machine } from './machine.ts'
import type { Command } from './site.ts'

export class World {
  readonly machines: Machine[] = []
  /** The writes that clients may rely on. */
  acknowledged: readonly number[] = []
  /** Gets only the entries that a majority needs it for. */
  laggard: Machine | null = null
  /** The backups that have left the machines. */
  readonly copies: Log[] = []
  /** The backups of a cluster on other machines. */
  readonly production: Log[] = []
  /** The restore that has founded the newest cluster, as the operator has typed it. */
  foundedBy: Command | null = null
  /** The removed machines. A real one joins again after losing its disk, at a moment that no plan can foresee. */
  barred: readonly Machine[] = []
  #cluster = ''
  #nowMs = Date.UTC(2030, 0)

  get leader(): Machine | undefined {
    return this.machines.find((each) => each.leader === each)
  }

  get cluster(): string {
    return this.#cluster
  }

  get isBehindProduction(): boolean {
    return !this.acknowledged.includes(Number(this.production.at(-1)?.last.index))
  }

  /** The leader's backup timer runs, and its copy arrives. */
  copy(): void {
    const { leader } = this
    if (!leader?.data) return
    leader.backup = leader.data
    this.copies.push(leader.data)
  }

  /** The cluster on other machines has taken another write, and its copy arrives. */
  produce(): void {
    const timestamp = this.#tick()
    const { after, last } = this.production.at(-1) ?? {
      after: beginningAfter({ index: 0, term: 0 }, this.#nowMs).index,
    }
    const end = { index: (last?.index ?? after) + 1, term: 1 }
    const identity = {
      cluster: 'production',
      owner: 'p1',
      after,
      clusterVersion: floorVersion,
      members: [],
      origin: null,
    }
    this.production.push({ ...identity, hasJoined: false, last: end, timestamp, writes: [end.index] })
  }

  addMachine(): string {
    const machine = new Machine(`host${this.machines.length + 1}`)
    this.machines.push(machine)
    return machine.host
  }

  at(host: string | null | undefined): Machine {
    return this.machines.find((each) => each.host === host) ?? assert.fail(`no machine ${host}`)
  }

  /** Lets enough time pass for all that the nodes do automatically. */
  settle(): void {
    for (const machine of this.machines) this.#adoptFoundingList(machine)
    for (const machine of this.machines) this.#found(machine)
    this.elect()
    for (const machine of this.machines) this.#join(machine)
  }

  elect(): void {
    const before = this.leader
    const able = this.machines.filter((each) => this.#hasVotes(each))
    const leader = able.find((each) => each === before) ?? able[0]
    for (const machine of this.machines) machine.leader = null
    if (!leader?.data) return
    const { writes, cluster } = leader.data
    assert(
      able.every(({ data }) => data?.cluster === this.#cluster),
      'a second cluster has a leader',
    )
    assert(
      this.acknowledged.every((each) => writes.includes(each)),
      'the leader lacks an acknowledged write',
    )
    for (const machine of this.machines.filter((each) => each.data?.cluster === cluster && each.connectsTo(leader))) {
      machine.wasRemoved = !machine.isIn(leader.data)
      if (machine.wasRemoved) machine.stop()
      else machine.leader = leader
    }
    this.#commit(leader, leader === before ? null : {}, leader !== before)
  }

  write(): void {
    this.elect()
    const { leader } = this
    if (!leader?.data) return
    const index = leader.data.last.index + 1
    this.#commit(leader, { writes: [...leader.data.writes, index] })
    this.acknowledged = [...this.acknowledged, index]
  }

  /** Removes the member of this name, and adds its successor. Returns false if no majority would remain. */
  changeMember(id: string, successor?: Machine): boolean {
    const { leader } = this
    if (!leader?.data) return false
    const members = [...leader.data.members.filter((each) => each.id !== id), ...(successor ? [successor.member] : [])]
    const following = this.machines.filter((each) => each === successor || (each.leader && each.id !== id))
    if (following.length <= members.length / 2) return false
    if (successor) successor.leader = leader
    this.laggard = null
    this.#commit(leader, { members })
    this.elect()
    return true
  }

  /** From now on, no earlier cluster may have a leader. */
  beginCluster(on: Machine, members: readonly Machine[], from: Pick<Log, 'writes' | 'origin'>): void {
    const timestamp = this.#tick()
    const last = beginningAfter({ index: 0, term: 0 }, this.#nowMs)
    this.#cluster = `c${last.term % 100_000}`
    this.acknowledged = from.writes
    this.foundedBy = null
    const identity = {
      cluster: this.#cluster,
      owner: on.id,
      after: last.index,
      clusterVersion: floorVersion,
      hasJoined: false,
    }
    on.data = { ...from, ...identity, last, timestamp, members: members.map(({ member }) => member) }
  }

  #tick(): string {
    this.#nowMs += 1000
    return new Date(this.#nowMs).toISOString()
  }

  #hasVotes(candidate: Machine): boolean {
    const { data } = candidate
    if (!data || !candidate.process || !candidate.isIn(data)) return false
    const votes = this.machines.filter(
      (each) => each.data && each.data.last.index <= data.last.index && each.isIn(data) && each.connectsTo(candidate),
    )
    return votes.length > data.members.length / 2
  }

  /** Without an entry, the followers only catch up. */
  #commit(leader: Machine, entry: Partial<Log> | null, isNewTerm = false): void {
    let log = leader.data as Log
    const following = this.machines.filter((each) => each.leader)
    if (entry) {
      const last = { index: log.last.index + 1, term: log.last.term + Number(isNewTerm) }
      const versions = following.map(({ process }) => process?.deb.clusterVersion ?? 0)
      const clusterVersion = following.length < log.members.length ? log.clusterVersion : Math.min(...versions)
      log = { ...log, ...entry, last, clusterVersion, timestamp: this.#tick() }
    }
    const mayLag = this.laggard !== leader && following.length - 1 > log.members.length / 2
    for (const each of following)
      if (each.data?.last !== log.last && !(mayLag && each === this.laggard))
        each.data = {
          ...log,
          owner: each.id,
          origin: each.data?.origin ?? null,
          hasJoined: each.data?.hasJoined ?? true,
        }
  }

  #named({ process }: Machine): Machine[] {
    return process?.settings.MEMBERS?.split(',').map((each) => this.at(each.split(/[=:]/)[1])) ?? []
  }

  #found(founder: Machine): void {
    if (founder.data) return
    const named = this.#named(founder)
    const isEmpty = (each: Machine) => !each.data && !each.isJoinOnly && !each.backup && each.connectsTo(founder)
    if (named[0] !== founder || !named.every(isEmpty)) return
    const kept = this.machines.filter(({ data, isGone }) => !isGone && data?.cluster === this.#cluster)
    assert(!kept.some((each) => each.leader), 'a second cluster was founded')
    this.beginCluster(founder, named, { writes: [], origin: null })
    for (const machine of named) this.#adoptFoundingList(machine)
  }

  #adoptFoundingList(machine: Machine): void {
    if (machine.data || machine.isJoinOnly) return
    const data = this.machines.find((each) => machine.isIn(each.data) && each.connectsTo(machine))?.data
    if (data) machine.data = { ...data, owner: machine.id, hasJoined: false }
  }

  #join(machine: Machine): void {
    if (this.barred.includes(machine)) return
    if (machine.data || !this.leader?.connectsTo(machine) || !this.#named(machine).some((each) => each.leader)) return
    if (!this.machines.some((each) => each.leader && each.id === machine.id)) this.changeMember(machine.id, machine)
  }
}

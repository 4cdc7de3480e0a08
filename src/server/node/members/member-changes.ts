// The leader's part of a change of the members: it visits a new node, proposes the change to the algorithm, and waits
// for the commit.

import { MembershipError, type MembershipErrorCode } from '../../base/errors.ts'
import {
  type Configuration,
  hasDeparted,
  isMember,
  type Member,
  memberId,
  nodeName,
  quorum,
  voterIds,
} from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import { changed, type MemberChange, type MembershipOutcome, type MembershipRefusal } from '../../raft/membership.ts'
import type { MembershipChange, Tolerance } from '../contract.ts'
import type { MembersAnswer, MembersOrder, Newcomer } from '../peer-messages.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { MemberReports } from './member-reports.ts'
import type { Roster } from './roster.ts'
import { wantedVoters } from './voter-plan.ts'

type Uses = CoreWith<'members' | 'peer' | 'raft' | 'schedule' | 'unixMs', 'clock' | 'storage' | 'transport'>

/** The wanted change. */
export type Wanted =
  | (Extract<MembershipChange, { readonly name: string }> & { readonly id: NodeId | null })
  | Extract<MembershipChange, { readonly kind: 'voters' }>
  | { readonly kind: 'add'; readonly name: string; readonly member: Added; readonly isForced: boolean }

type Added = Member & { readonly role: 'joining' | 'learner' }

/** Every member gets the reports of all members. Lost members do not count. */
export const maxMembers = 200

const pollMs = 10
/** A clock with a larger error is not synchronized at all. */
const maxClockErrorS = 60
/** A node keeps the earlier snapshot while it takes the next one. */
const snapshotsOnDisk = 2

export class MemberChanges implements Duty {
  readonly runsOn = 'leader'
  readonly #core: Uses
  readonly #reports: MemberReports
  readonly #roster: Roster

  constructor(core: Uses, reports: MemberReports, roster: Roster) {
    this.#core = core
    this.#reports = reports
    this.#roster = roster
  }

  /**
   * Resolves with null when this node does not lead, or no longer leads the same term, and when the change is not
   * committed in time. A later leader may have answered the order.
   */
  async carryOut(order: MembersOrder, deadlineMs: number): Promise<MembersAnswer | null> {
    const { role, currentTerm } = this.#core.raft
    if (role.name !== 'leader') return null
    try {
      const isDryRun = order.kind === 'change' && order.isDryRun
      return await this.#apply(await this.#wantedBy(order), isDryRun, currentTerm, deadlineMs)
    } catch (error) {
      if (!(error instanceof MembershipError)) throw error
      return { kind: 'refused', code: error.code, message: error.message }
    }
  }

  async #wantedBy(order: MembersOrder): Promise<Wanted> {
    if (order.kind === 'change') {
      const { change } = order
      if (change.kind === 'voters') return change
      if (change.kind !== 'add') return { ...change, id: order.id }
      const { peerAddress, isForced } = change
      return this.#addition(await this.#visit(peerAddress), peerAddress, isForced)
    }
    const { name, peerAddress } = order.newcomer
    const id = idOf(order.newcomer)
    // A member that missed the answer asks again, and need not be visited again.
    if (!this.#isMember(id) && (await this.#visit(peerAddress)) !== id)
      throw unfit(peerAddress, `${name} announced this address, but another node answers there. Correct the address`)
    return this.#addition(id, peerAddress, false)
  }

  #addition(id: NodeId, peerAddress: string, isForced: boolean): Wanted {
    const { members, departed = [] } = this.#core.raft.log.configuration.configuration
    const name = nodeName(id)
    if (members.filter((member) => member.lostAtMs === undefined && nodeName(member.id) !== name).length >= maxMembers)
      throw unfit(peerAddress, `the cluster has ${maxMembers} members, which is the limit. Remove some first`)
    const role = departed.find((member) => member.id === id)?.role === 'learner' ? 'learner' : 'joining'
    return { kind: 'add', name, member: { id, peerAddress, role }, isForced }
  }

  /**
   * Dials the new node, so that the cluster adds no node that it cannot reach. Resolves with the node's id as a member.
   */
  async #visit(peerAddress: string): Promise<NodeId> {
    const { transport, storage, discovery } = this.#core.options
    const visited = await transport.visit(peerAddress).catch((error: Error) => {
      throw new MembershipError('cannot-join', `Cannot add the node at ${error.message}`)
    })
    if (visited.type === 'member') {
      if (this.#isMember(visited.id)) return visited.id
      // A node that has just left, and is about to stop, does not describe its cluster.
      const isRunningHere = visited.founding.digest === discovery.founding.digest && visited.cluster !== null
      if (isRunningHere && hasDeparted(this.#core.raft.log.configuration.configuration, visited.id)) return visited.id
      throw unfit(
        peerAddress,
        'it has data of another cluster, or was removed. Stop it, run `raft-sidecar reset` there, and start it',
      )
    }
    const clockErrorS = Math.round(Math.abs(visited.unixMs - this.#core.unixMs()) / 1000)
    if (clockErrorS > maxClockErrorS)
      throw unfit(
        peerAddress,
        `its clock is ${clockErrorS} s away from the quorum's. Synchronize it, for example with NTP`,
      )
    const neededBytes = snapshotsOnDisk * (storage.newestSnapshot?.sizeBytes ?? 0)
    const { freeBytes } = visited
    if (freeBytes < neededBytes)
      throw unfit(peerAddress, `its disk has ${freeBytes} free bytes, but needs ${neededBytes}. Free some space`)
    return idOf(visited)
  }

  /**
   * Called by the leader at every tick. Records the new address of a member that was moved, after another member has
   * reached it there.
   */
  tick(nowMs: number): void {
    const { members, raft, options } = this.#core
    const addresses = new Map(options.transport.peers().map(({ id, address }) => [id, address]))
    for (const { id, peerAddress: known } of members) {
      const peerAddress = id === options.id ? this.#ownAddress(known) : (addresses.get(id) ?? null)
      if (peerAddress === null || peerAddress === known) continue
      const change = { kind: 'move', id, peerAddress } as const
      raft.changeMembers(nowMs, { change, unixMs: this.#core.unixMs() })
      return
    }
  }

  /** Where the other members reach this leader. The known address stays while any of them still uses it. */
  #ownAddress(known: string): string | null {
    const { options } = this.#core
    const own = nodeName(options.id)
    const reports = this.#reports.current.filter(({ leader, leaderAddress }) => leader === own && leaderAddress)
    return reports.some(({ leaderAddress }) => leaderAddress === known) ? known : (reports[0]?.leaderAddress ?? null)
  }

  #isMember(id: NodeId): boolean {
    return isMember(this.#core.raft.log.configuration.configuration, id)
  }

  async #apply(wanted: Wanted, isDryRun: boolean, term: number, deadlineMs: number): Promise<MembersAnswer | null> {
    const { raft, options } = this.#core
    const { clock } = options
    const patientUntilMs = Math.min(deadlineMs, clock.monotonicMs() + options.raft.electionTimeoutMaxMs)
    // After the deadline, the client has been told to ask again.
    while (clock.monotonicMs() < deadlineMs && raft.currentTerm === term) {
      const { index, configuration } = raft.log.configuration
      const change = raftChange(wanted, configuration)
      if (typeof change === 'string') throw refusalOf(wanted, change).error
      const after = change === null ? configuration : changed(configuration, change)
      const isReachable = (id: NodeId) => id === options.id || this.#core.peer(id)?.connected === true
      const tolerance = toleranceOf(configuration, after, isReachable)
      const isForced = wanted.kind === 'add' && wanted.isForced
      const { accepted, refused } = change === null ? nothingToDo : this.#propose(change, isDryRun, isForced)
      if (refused === null) {
        if (accepted !== null && change?.kind === 'promote') this.#roster.choose(change.id)
        const at = accepted?.index ?? index
        const isDone = isDryRun || (await this.#isCommitted(at, deadlineMs))
        return isDone ? { kind: 'changed', index: at, members: after.members, tolerance } : null
      }
      if (refused === 'not-leader') return null
      const { patience, error } = refusalOf(wanted, refused)
      const untilMs = patience === 'brief' ? patientUntilMs : deadlineMs
      if (patience === 'none' || clock.monotonicMs() + pollMs >= untilMs) throw error
      await this.#pause()
    }
    return null
  }

  #propose(change: MemberChange, dryRun: boolean, force: boolean): MembershipOutcome {
    const { raft, options } = this.#core
    const request = { change, unixMs: this.#core.unixMs(), dryRun, force }
    const outcome = raft.changeMembers(options.clock.monotonicMs(), request)
    this.#core.schedule()
    return outcome
  }

  /** Resolves with false when this node cannot tell, because it no longer leads or the time is over. */
  async #isCommitted(index: number, deadlineMs: number): Promise<boolean> {
    const { raft, options } = this.#core
    const term = raft.log.termAt(index)
    while (raft.commitIndex < index) {
      if (raft.role.name !== 'leader' || options.clock.monotonicMs() >= deadlineMs) return false
      await this.#pause()
    }
    return raft.log.termAt(index) === term
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => this.#core.options.clock.after(pollMs, resolve))
  }
}

const nothingToDo = { accepted: null, refused: null } as const

/** Null: there is nothing to do. */
function raftChange(wanted: Wanted, configuration: Configuration): MemberChange | MembershipRefusal | null {
  const { members, departed = [], maxVoters } = configuration
  if (wanted.kind === 'voters') return wanted.maxVoters === maxVoters ? null : wanted
  if (wanted.kind === 'add') {
    const { member } = wanted
    return members.some(({ id }) => id === member.id) ? null : { kind: 'add', member }
  }
  const { kind, name } = wanted
  const member = members.find(({ id }) => nodeName(id) === name)
  // Another node has taken the name since the request began.
  if (member !== undefined && wanted.id !== null && member.id !== wanted.id) return 'change-in-progress'
  if (kind === 'remove') {
    // A member that has departed must not return either.
    const removed = member ?? departed.find(({ id }) => nodeName(id) === name)
    return removed === undefined ? null : { kind, id: removed.id }
  }
  if (member === undefined) return 'unknown-member'
  return member.role === (kind === 'promote' ? 'voter' : 'learner') ? null : { kind, id: member.id }
}

export function idOf({ name, incarnation }: Pick<Newcomer, 'name' | 'incarnation'>): NodeId {
  return memberId(name, incarnation)
}

function unfit(peerAddress: string, why: string): MembershipError {
  return new MembershipError('cannot-join', `Cannot add the node at ${peerAddress}: ${why}`)
}

/**
 * The leader repeats a refused change, because the reason may pass: not at all, for an election timeout, or until the
 * time is over.
 */
type Patience = 'none' | 'brief' | 'long'

/** Says why the leader refused a change of the members, what to do, and whether to repeat the change. */
function refusalOf(change: Wanted, refused: MembershipRefusal) {
  const [kind, name] = change.kind === 'voters' ? ['set', 'the number of voters'] : [change.kind, change.name]
  const [patience, code, why] = reasonOf(kind, name, refused)
  return { patience, error: new MembershipError(code, `Cannot ${kind} ${name}: ${why}`) }
}

function reasonOf(
  kind: string,
  name: string,
  refused: MembershipRefusal,
): readonly [Patience, MembershipErrorCode, string] {
  switch (refused) {
    case 'no-quorum': {
      const missing = 'the leader would not reach a majority of the voters. Bring the missing voters back first'
      // A new leader has not heard every voter yet.
      return ['brief', refused, `${missing}. If a majority is lost permanently, use \`raft-sidecar recover\``]
    }
    case 'last-voter':
      return ['none', refused, `${name} is the last voter. Add or promote another member first`]
    case 'unknown-member':
      return ['none', refused, `the cluster has no member ${name}. \`raft-sidecar members --all\` lists all of them`]
    case 'still-reachable': {
      const present = `the leader heard the present ${name} a moment ago. If it is lost, try again in a minute`
      return ['none', refused, `${present}. If it works, give the new node another NODE_ID`]
    }
    case 'storage-full':
      return ['none', refused, 'the disk of the leader is full. Free some space']
    case 'not-ready':
      if (kind === 'promote') return ['long', 'not-caught-up', `${name} lacks too much of the log. Try again later`]
      return ['long', 'no-leader', 'the leader has not committed an entry of its term yet. Try again later']
    case 'not-leader':
    case 'transferring':
      return ['long', 'no-leader', 'leadership is being transferred. Try again']
    case 'change-in-progress':
    case 'already-member':
      return ['long', 'change-in-progress', 'another change of the members is not committed yet. Try again']
    default:
      return refused satisfies never
  }
}

/**
 * How many failures the cluster survives before, during and after a change. `after` is the configuration that the
 * change appends. The leader chooses the voters again later.
 */
function toleranceOf(before: Configuration, after: Configuration, isReachable: (id: NodeId) => boolean): Tolerance {
  const tolerated = (voters: number, working: number) => Math.max(Math.min(working, voters) - quorum(voters), 0)
  const now = (configuration: Configuration) => {
    const voters = voterIds(configuration)
    return tolerated(voters.length, voters.filter(isReachable).length)
  }
  const voters = voterIds(after)
  const working = voters.filter(isReachable).length
  const spare = after.members.filter(({ id, role, lostAtMs }) => {
    return role === 'joining' ? lostAtMs === undefined : role === 'standby' && isReachable(id)
  }).length
  const { maxVoters } = after
  const later = maxVoters === undefined ? voters.length + spare : wantedVoters(voters.length, working, spare, maxVoters)
  const final = tolerated(later, working + spare)
  return { before: now(before), during: Math.min(now(before), now(after), final), after: final }
}

// Ensures that of two clusters with the same name that can reach each other, only one accepts writes. Such rivals arise
// when `recover` or `restore` runs on several machines, or when a machine starts with an old image of its disk. This
// node visits (probes) the addresses in MEMBERS at which it has no connected member, and the nodes that call it from
// elsewhere. When a stronger cluster (see the rule below) answers, this node does not lead. So its cluster has no
// leader, and refuses writes.
//
// The rule: of two clusters with a majority, the one with more voters continues. On a tie, it is the one that was
// founded or recovered later. Both sides compare the same numbers, so exactly one of them continues. Both accept writes
// only until the next visit, about a second after the network between them was repaired.
//
// Why this does not stop a healthy majority:
// - A cluster must show a majority of its own, and have at least as many voters. So one wrong machine can stop only a
//   cluster of one voter.
// - Silence, a refusal, or a name that cannot be resolved stops nothing. An outdated MEMBERS costs only a visit per
//   second to each of its addresses.
// - A node probes before its first election. It waits `firstRoundMs` for the answers if the unconnected machines could
//   form an equally large cluster, and otherwise `restoreRoundMs`. It waits longer only if most voters of a stronger
//   cluster answer and are about to elect a leader, too.
//
// A cluster without a leader also gives way to a smaller one that was restored on one of its members: see
// later-restores.ts.
//
// The same rule covers an old image of a disk: then the others answer with a newer committed configuration of the same
// cluster, and every leader must have all committed entries (§5.4). If this node was the only voter at the time of the
// image, it stops. Only it could have changed that configuration, so its disk was certainly reverted. It may have
// acknowledged writes alone, and must not follow the others as if nothing was lost.
//
// Members that were moved are found in the same way: the transport also dials them where a visit has met them. A
// member that has departed and runs again is added again.

import { exitCodes, FatalError, MembershipError } from '../../base/errors.ts'
import { hasDeparted, isOnlyVoter, isVoter, nodeName, quorum } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { FoundCluster, OtherCluster } from '../contract.ts'
import type { ClusterState, Visited } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'
import type { Contacts } from './contacts.ts'
import { remedyFor } from './known-peers.ts'
import { LaterRestores } from './later-restores.ts'
import type { MemberReports } from './member-reports.ts'
import type { Membership } from './membership.ts'

type Uses = CoreWith<
  | 'configurations'
  | 'enqueue'
  | 'fail'
  | 'guard'
  | 'holdsQuorum'
  | 'isManaged'
  | 'members'
  | 'raft'
  | 'schedule'
  | 'state'
  | 'unixMs'
  | 'voters',
  'clock' | 'transport'
>

/** The values that decide which of two clusters with the same name continues. */
export type Strength = Pick<FoundCluster, 'digest' | 'after' | 'voters' | 'configurationIndex'>

const visitEveryMs = 1000
/**
 * Pause before the next probe of an address that has a known member or is not listed in MEMBERS or JOIN. It applies if
 * no other cluster was found there. The leader probes sooner if a node connects from that address.
 */
const ignoreCallerMs = 10_000
/** Minimum pause before a non-voter probes a member in return for that member's probe. */
const ignoreMemberMs = 60_000
const maxCallers = 8
/** How long the first election after a start waits for the probes that look for another cluster. */
const firstRoundMs = 2000
/**
 * How long the first election waits for probes that may find a cluster restored on a member's machine. Without the
 * wait, the election could end before the answer arrives.
 */
const restoreRoundMs = 1000
const decideEveryMs = 200
/**
 * Minimum time for which another cluster's majority still counts after it was seen. It may only be electing a leader.
 */
const minHoldMs = 5000

/** Whether the other cluster continues if both have a majority. */
export function isStronger(other: Strength, own: Strength): boolean {
  if (other.digest === own.digest)
    // Both sides are the same cluster, so the newer configuration wins. Check the voters too: a node that ran alone
    // from an old disk image may have a higher configuration index, but never more voters.
    return other.configurationIndex > own.configurationIndex && other.voters >= own.voters
  if (other.voters !== own.voters) return other.voters > own.voters
  if (other.after.index !== own.after.index) return other.after.index > own.after.index
  if (other.after.term !== own.after.term) return other.after.term > own.after.term
  return other.digest > own.digest
}

/**
 * Whether the `missing` (unconnected) machines could be the majority of another cluster with at least `voters` voters.
 */
export function couldBeWeaker(voters: number, missing: number): boolean {
  return 2 * missing - 1 >= voters
}

/** An address at which another cluster may be. */
interface Place {
  readonly peerAddress: string
  /** Whether MEMBERS or JOIN lists this address. Otherwise it is known because a node has connected from it. */
  readonly isNamed: boolean
  isVisiting: boolean
  dueMs: number
  /** When the last probe of this address began. */
  visitedMs: number
  /** Whether the first probe of this address has ended. */
  isKnown: boolean
  /** Whether a node has connected from this address since the last probe. */
  hasCalled: boolean
  /** Whether the last probe of this address got no answer. */
  isSilent: boolean
  /**
   * The node of this cluster that answered the last successful probe of this address. Null if another node answered.
   */
  member: NodeId | null
  found: Found | null
}

interface Found {
  readonly cluster: Omit<FoundCluster, 'hasQuorum'>
  readonly heardMs: number
  /** When the other cluster was last seen with a majority. */
  readonly quorumMs: number
  /** Whether the other cluster was restored after this one began, on the machine of one of this cluster's members. */
  readonly isRestore: boolean
}

/**
 * Looks for other clusters with the same name, and keeps this node from leading if one of them must continue instead.
 */
export class Rivals implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #reports: MemberReports
  readonly #contacts: Contacts
  readonly #membership: Membership
  readonly #restores: LaterRestores
  readonly #places = new Map<string, Place>()
  /** Addresses of former members that are being added again. Such a node connects often, but one request suffices. */
  readonly #readmitting = new Set<string>()
  readonly #holdMs: number
  #startedMs = 0
  #nextMs = Number.POSITIVE_INFINITY
  #isFirstRound = true
  /** Why this node must not lead now. */
  #reason: string | null = null
  /** The other cluster with the same name that was found, preferably one that accepts writes instead of this one. */
  #other: FoundCluster | null = null
  #others: readonly FoundCluster[] = []

  constructor(core: Uses, reports: MemberReports, contacts: Contacts, membership: Membership) {
    this.#core = core
    this.#reports = reports
    this.#contacts = contacts
    this.#membership = membership
    this.#restores = new LaterRestores(core)
    const { raft, discovery } = core.options
    this.#holdMs = Math.max(minHoldMs, 3 * raft.electionTimeoutMaxMs)
    for (const peerAddress of discovery.addresses) this.#add(peerAddress, true)
  }

  /** Begins to look for other clusters. Call it when the transport has started, and before the first election. */
  start(nowMs: number): void {
    this.#startedMs = nowMs
    this.#nextMs = nowMs
    this.tick(nowMs)
  }

  /** Returns 0 if an address must be probed immediately, otherwise Infinity: the regular ticks suffice. */
  dueMs(): number {
    return this.#nextMs === 0 ? 0 : never
  }

  /** Starts the probes for other clusters that are due, and decides again whether this node may lead. */
  tick(nowMs: number): void {
    if (nowMs < this.#nextMs) return
    this.#nextMs = nowMs + decideEveryMs
    for (const place of this.#places.values()) {
      if (this.#isRestoreUndone(place)) place.found = null
      if (this.#isDue(place, nowMs) && !this.#isMet(place)) void this.#visit(place, nowMs)
    }
    this.#decide(nowMs)
  }

  /** Whether this address should be probed now. Members are probed rarely: each probe prompts a probe in return. */
  #isDue({ isVisiting, dueMs, visitedMs, isNamed, hasCalled, member }: Place, nowMs: number): boolean {
    const { raft, members, isManaged } = this.#core
    if (isVisiting) return false
    // The leader probes a connecting node early, because an operator may have restored another cluster on that machine
    // since the last probe.
    if (raft.role.name === 'leader' && hasCalled && nowMs >= visitedMs + visitEveryMs) return true
    if (nowMs < dueMs) return false
    if (!isManaged || raft.leader === null) return true
    // Do not treat the address as a member's while `dueMs` is 0, so that the probe is not put off. `dueMs` is reset to
    // 0 when a machine connects that did not answer before, or that has left the cluster.
    const isOfMember = dueMs > 0 && members.some(({ id }) => id === member)
    if (isVoter(raft.log.configuration.configuration, raft.id)) return isNamed || hasCalled || !isOfMember
    // A non-voter never leads, so it need not search for other clusters. It probes only nodes that have connected.
    return hasCalled && (!isOfMember || nowMs >= dueMs + ignoreMemberMs)
  }

  /**
   * Schedules a probe of an address from which an unknown or unconnected node has dialed this node. The address need
   * not be in MEMBERS.
   */
  called(peerAddress: string): void {
    const known = this.#places.get(peerAddress)
    if (known !== undefined) {
      // Probe immediately only if the connecting machine did not answer before (it has just started), or has left.
      known.hasCalled = true
      if (!known.isSilent && !this.#hasDeparted(known.member)) return
      known.dueMs = this.#nextMs = 0
      this.#core.schedule()
      return
    }
    const callers = [...this.#places.values()].filter(({ isNamed }) => !isNamed)
    const replaced = callers.find(({ found }) => found === null) ?? callers[0]
    if (replaced !== undefined && callers.length >= maxCallers) this.#places.delete(replaced.peerAddress)
    this.#add(peerAddress, false)
  }

  /** This cluster's size and progress, as this node reports them to a node that probes it. */
  get own(): ClusterState {
    const { raft, voters } = this.#core
    return {
      voters: voters.length,
      configurationIndex: this.#core.configurations.committedIndex,
      hasQuorum: raft.role.name === 'leader' ? this.#core.holdsQuorum() : raft.leader !== null,
      last: raft.log.lastEntry,
    }
  }

  /** Returns another cluster that this node has found itself, for its reports to the other members. Null if none. */
  found(nowMs: number): FoundCluster | null {
    return this.#strongest(this.#foundHere(nowMs))
  }

  /** The other clusters with the same name that this node or another member has found within the last seconds. */
  get others(): readonly FoundCluster[] {
    return this.#others
  }

  /** The other cluster with the same name that the status shows, and which of the two continues. Null if none. */
  get status(): OtherCluster | null {
    const restore = this.#awaitedRestore
    // Report the restored cluster only if no connected member has a leader either. Otherwise this node may only lag,
    // and the status would advise giving up a working cluster.
    if (restore !== null && !this.#reachesLeader) {
      const hasQuorum = this.#others.some((one) => one.digest === restore.digest && one.hasQuorum)
      return { ...restore, hasQuorum, continues: 'there', isRestore: true, isNewerState: false }
    }
    const other = this.#other
    if (other === null) return null
    const isNewerState = other.digest === this.#strength.digest
    const continues = this.#mustGiveWayTo(other) ? 'there' : this.own.hasQuorum ? 'here' : 'neither'
    // A follower that only lags also finds members with a newer configuration. Do not report them as another cluster:
    // the follower soon gets that configuration.
    if (isNewerState && (continues !== 'there' || this.#reachesLeader)) return null
    const isEarlier = other.after.index < this.#strength.after.index
    return { ...other, continues, isNewerState, ...(isEarlier && { isEarlier }) }
  }

  /**
   * The restored cluster for which this node stays out of elections, however old its last answer is. Otherwise null.
   */
  get #awaitedRestore(): Found['cluster'] | null {
    return this.#knownRestores.find(({ after }) => this.#restores.mustWaitFor(after)) ?? null
  }

  /** The restored clusters that probes have found on the machines of this cluster's members. */
  get #knownRestores(): readonly Found['cluster'][] {
    return [...this.#places.values()].flatMap(({ found }) => (found?.isRestore ? [found.cluster] : []))
  }

  /**
   * Whether this node reaches a leader, directly or through a connected member. A node that waits for a slow snapshot
   * may hear no leader meanwhile. An old report of a leader counts too, because voters report to a non-voter only when
   * they connect.
   */
  get #reachesLeader(): boolean {
    const { raft, members, options } = this.#core
    if (raft.leader !== null) return true
    return options.transport
      .peers()
      .some(({ id, connected }) => connected && this.#reports.of(id)?.leader && members.some((one) => one.id === id))
  }

  /** Why this cluster accepts no writes, as a clause. Null when no other cluster is the reason. */
  get refusal(): string | null {
    // Skip the costly `status` when possible, because every proposal reads this getter.
    const other = this.#reason === null ? null : this.status
    return other?.continues === 'there' ? `${this.#describe(other)}. \`raft-sidecar status\` says what to do` : null
  }

  /** Adds an address to probe. `isNamed` says whether MEMBERS or JOIN lists it. */
  #add(peerAddress: string, isNamed: boolean): void {
    const unvisited = { isVisiting: false, dueMs: 0, isKnown: false, isSilent: false, member: null, found: null }
    this.#places.set(peerAddress, { peerAddress, isNamed, hasCalled: !isNamed, visitedMs: 0, ...unvisited })
  }

  /** Whether this address belongs to a connected member, or to this node itself. */
  #isMet({ peerAddress, member }: Place): boolean {
    const { members, options } = this.#core
    if (member === options.id) return true
    return options.transport.peers().some(({ id, address, connected }) => {
      return connected && (id === member || address === peerAddress) && members.some((one) => one.id === id)
    })
  }

  /**
   * Whether the restored node that answered at this address is a connected member again, because its old files are
   * back. No later probe would tell. While the address still answers, a member with that name is another machine.
   */
  #isRestoreUndone(place: Place): boolean {
    const { found, isSilent } = place
    return found?.isRestore === true && this.#isConnected(found.cluster.id) && (isSilent || this.#isMet(place))
  }

  #isConnected(name: string): boolean {
    const { members, options } = this.#core
    const ids = members.map(({ id }) => id).filter((id) => nodeName(id) === name)
    return options.transport.peers().some(({ id, connected }) => connected && ids.includes(id))
  }

  /** Probes an address, records the answer, and decides again whether this node may lead. */
  async #visit(place: Place, nowMs: number): Promise<void> {
    const { options } = this.#core
    place.isVisiting = true
    place.hasCalled = false
    place.visitedMs = nowMs
    place.dueMs = nowMs + visitEveryMs
    const visited = await options.transport.visit(place.peerAddress, true).catch(() => null)
    place.isVisiting = false
    if (this.#core.state === 'stopped') return
    this.#core.guard(() => {
      const heardMs = options.clock.monotonicMs()
      this.#heard(place, visited, heardMs)
      this.#decide(heardMs)
    })
  }

  /** Records the result of a probe. `visited` is null when no answer came. */
  #heard(place: Place, visited: Visited | null, nowMs: number): void {
    place.isKnown = true
    place.isSilent = visited === null
    // After a failed probe, keep the previous answer. It expires in `#foundHere`.
    if (visited !== null) this.#answered(place, visited, nowMs)
    // Probe less often where a member of this cluster answered. Otherwise two unconnected members would probe each
    // other every second.
    const isSettled = this.#core.isManaged && visited !== null && place.member !== null
    if ((!place.isNamed || isSettled) && place.found === null) place.dueMs = nowMs + ignoreCallerMs
  }

  /** Acts on a probe's answer: connects to a member, adds a departed member again, or records another cluster. */
  #answered(place: Place, visited: Visited, nowMs: number): void {
    const { members, options } = this.#core
    const { peerAddress, found: before } = place
    place.member = null
    place.found = null
    if (visited.type === 'waiting') return
    const { id, founding, cluster } = visited
    const isSame = founding.digest === this.#strength.digest
    if (isSame) place.member = id
    if (isSame && id !== options.id && members.some((member) => member.id === id) && !this.#isMet(place)) {
      // Connect to the probed member if either side has no leader. A node without a leader may not know any of the
      // current voters, and can learn them over this connection.
      if (cluster?.hasQuorum === false || !this.own.hasQuorum) this.#contacts.reach([id], ignoreCallerMs)
      options.transport.dialAt(id, peerAddress)
    }
    if (isSame && cluster !== null && this.#hasDeparted(id)) this.#readmit(peerAddress)
    const { voters = 0, configurationIndex = 0, hasQuorum = false } = cluster ?? {}
    const { digest, after } = founding
    const found = { id: nodeName(id), peerAddress, digest, after, voters, configurationIndex }
    if (isSame && !isStronger(found, this.#strength)) return
    const earlierMs = before?.cluster.digest === founding.digest ? before.quorumMs : Number.NEGATIVE_INFINITY
    const isRestore = this.#restores.isRestore(visited, peerAddress, place.isNamed)
    place.found = { cluster: found, heardMs: nowMs, quorumMs: hasQuorum ? nowMs : earlierMs, isRestore }
  }

  /** Whether the configuration lists this node as a former member that may return. */
  #hasDeparted(id: NodeId | null): boolean {
    return id !== null && hasDeparted(this.#core.raft.log.configuration.configuration, id)
  }

  /** Asks the cluster to add the former member at this address again, unless such a request is in progress. */
  #readmit(peerAddress: string): void {
    if (this.#readmitting.has(peerAddress)) return
    this.#readmitting.add(peerAddress)
    this.#membership
      .change({ kind: 'add', peerAddress, isForced: false }, this.#holdMs, false)
      .catch((error) => {
        // A refused membership change needs no retry here: the former member connects again, which repeats it.
        if (!(error instanceof MembershipError)) this.#core.fail(error)
      })
      .finally(() => this.#readmitting.delete(peerAddress))
  }

  /** Decides whether this node may lead, and tells Raft of a change. Stops the node if its disk was reverted. */
  #decide(nowMs: number): void {
    const { options } = this.#core
    const own = nodeName(options.id)
    const reported = this.#reports.current.map(({ otherCluster }) => otherCluster).filter((found) => found !== null)
    this.#others = [...this.#foundHere(nowMs), ...reported]
    this.#other = this.#strongest(this.#others)
    if (this.own.hasQuorum) this.#restores.noteLeader(this.#knownRestores.map(({ after }) => after))
    if (this.#other !== null && this.#provesDiskWasReverted(this.#other)) {
      const { id, peerAddress } = this.#other
      const why = `The data of ${own} is from an earlier time: its cluster has continued with other members, such as ${id} at ${peerAddress}.`
      this.#core.fail(new FatalError(exitCodes.dataError, `${why} ${remedyFor(own)}`))
      return
    }
    const reason = this.#whyNotLead(nowMs)
    if ((reason === null) === (this.#reason === null)) return
    this.#reason = reason
    this.#core.enqueue({ type: 'standBack', reason })
  }

  /** Whether `other` is a newer state of this cluster, although this node's disk lists it as the only voter. */
  #provesDiskWasReverted(other: FoundCluster): boolean {
    const { raft } = this.#core
    const isAlone = isOnlyVoter(raft.log.configuration.configuration, raft.id)
    return isAlone && other.digest === this.#strength.digest && this.#mustGiveWayTo(other)
  }

  #whyNotLead(nowMs: number): string | null {
    const restore = this.#awaitedRestore
    if (restore !== null) return this.#describe(restore)
    if (this.#other !== null && this.#mustGiveWayTo(this.#other)) return this.#describe(this.#other)
    return this.#isUnsure(nowMs) ? 'not every address in MEMBERS has answered yet' : null
  }

  /** Returns a clause that says why this cluster must give way to the given cluster. */
  #describe({ id, peerAddress, digest }: Found['cluster']): string {
    const why =
      digest === this.#strength.digest
        ? 'the data of this node is from an earlier time, and its cluster has continued'
        : 'another cluster with the same name continues'
    return `${why}, with ${id} at ${peerAddress}`
  }

  /** Whether the first election must still wait for probes, which may find another cluster that takes precedence. */
  #isUnsure(nowMs: number): boolean {
    if (!this.#isFirstRound) return false
    const missing = [...this.#places.values()].filter((place) => place.isNamed && !this.#isMet(place))
    this.#isFirstRound = missing.some(({ isKnown }) => !isKnown) && nowMs - this.#startedMs < firstRoundMs
    const mayBeRestored = this.#core.raft.leader === null && nowMs - this.#startedMs < restoreRoundMs
    return this.#isFirstRound && (mayBeRestored || couldBeWeaker(this.#core.voters.length, missing.length))
  }

  /** Returns the other clusters that this node's own probes have found recently. */
  #foundHere(nowMs: number): readonly FoundCluster[] {
    const found = [...this.#places.values()].flatMap((place) =>
      place.found !== null && nowMs - place.found.heardMs < this.#holdMs ? [place.found] : [],
    )
    return found.map(({ cluster, quorumMs }) => {
      const ids = new Set(found.filter((one) => one.cluster.digest === cluster.digest).map((one) => one.cluster.id))
      // A cluster counts as having a majority if most of its voters answer just after this node's start. When all
      // machines start together, that cluster is about to elect a leader.
      const isStarting = nowMs - this.#startedMs < this.#holdMs && ids.size >= quorum(cluster.voters)
      const hadQuorum = nowMs - quorumMs < this.#holdMs
      return { ...cluster, hasQuorum: hadQuorum || isStarting, ...(isStarting && !hadQuorum && { isStarting }) }
    })
  }

  /**
   * Picks a cluster that continues instead of this one, or otherwise the first that was found. Null for an empty list.
   */
  #strongest(found: readonly FoundCluster[]): FoundCluster | null {
    const stronger = found.filter((other) => this.#mustGiveWayTo(other))
    return stronger.find(({ isStarting }) => !isStarting) ?? stronger[0] ?? found[0] ?? null
  }

  /** Whether the other cluster has a majority and outranks this cluster, which must then stop accepting writes. */
  #mustGiveWayTo(other: FoundCluster): boolean {
    return other.hasQuorum && isStronger(other, this.#strength)
  }

  /** This cluster's values for the comparison that decides which of two clusters with the same name continues. */
  get #strength(): Strength {
    const { raft, voters, options } = this.#core
    const { digest, after } = options.discovery.founding
    return { digest, after, voters: voters.length, configurationIndex: raft.log.configuration.index }
  }
}

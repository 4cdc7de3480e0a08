// Finds the cluster of a node with an empty data directory, or founds it. The node asks all other nodes in rounds until
// judge.ts decides. An answer counts only in its own round.

import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../base/errors.ts'
import { undoSteps } from '../base/service-advice.ts'
import { Sleeper } from '../base/sleeper.ts'
import { type Address, formatAddress, parseAddress } from '../config/address.ts'
import type { Founding, Introduction, NodeAnswer, WaitingNode } from '../peers/introductions/introduction.ts'
import { spread } from '../raft/beginning.ts'
import type { Configuration } from '../raft/configuration.ts'
import type { NodeId } from '../raft/entry.ts'
import { foundingDigest } from '../storage/founding-digest.ts'
import { type Decision, type EmptyNode, type FoundingObstacle, type Heard, judge } from './judge.ts'

export interface SearchOptions {
  readonly name: string
  readonly incarnation: string
  /**
   * Returns the incarnation that this directory shows to the founder with the incarnation `founder`. Only this founder
   * has seen it. It is durable, and so is the fact that this founder may see it.
   */
  readonly showTo: (founder: string) => Promise<string>
  /** MEMBERS: the nodes that may found a cluster together, including this one. Null: this node only joins. */
  readonly members: Configuration | null
  /** After `reset`, the node asks the nodes in `members`, but takes no part in a founding. */
  readonly wasReset?: boolean
  /** `place` has backups of this node's cluster, or may have some. The node then behaves as after `reset`. */
  readonly backups?: { readonly state: 'found' | 'unknown'; readonly place: string; readonly advice: string } | null
  /** What an operator can do when no node in JOIN has a cluster. */
  readonly joinAdvice?: string
  /** No other node can know the port of this one, so there is no call to listen for before a founding. */
  readonly isUnreachable?: boolean
  /** Addresses of nodes in an existing cluster, for a node without `members`. */
  readonly join: () => Promise<readonly Address[]>
  /** Rejects with the reason when there is no answer. */
  readonly ask: (address: Address, wantsToJoin: boolean, incarnation: string) => Promise<NodeAnswer>
  readonly freeBytes: () => Promise<number>
  /**
   * Called after each round that decided nothing. `places` names what the node waits for, and `sentence` explains it.
   */
  readonly onWaiting: (places: string, sentence: string) => Promise<void>
  readonly unixMs: () => number
  readonly after: (delayMs: number, run: () => void) => () => void
  readonly random: () => number
}

/** What the node needs to start as a member. */
export interface MemberStart {
  readonly id: NodeId
  /** The incarnation of the data directory. */
  readonly incarnation: string
  readonly founding: Founding
  /** Index of the configuration that added this node, or 0 for a founding member. */
  readonly joinedIndex: number
}

const pauseMs = 1000
/**
 * A cluster dials a member that it misses at least twice in this time, also from nodes that joined later and that
 * MEMBERS does not name.
 */
const listenMs = 1000
const maxVisitors = 8
/**
 * A question hurries the node that gets it, so two nodes that cannot agree would ask each other without a pause. After
 * this many rounds, no question ends the first part of a pause.
 */
const maxQuickRounds = 50
const minPauseMs = 100

export class ClusterSearch {
  readonly #options: SearchOptions
  #own: EmptyNode
  /** The node that founds the cluster of MEMBERS. Null when this node only joins. */
  readonly #founder: string | null
  /** The last answer from each place. */
  readonly #heard = new Map<string, Heard>()
  /**
   * Addresses of nodes that have called this one, and whether they belong to another cluster. So a cluster whose nodes
   * have all moved is found, too. As long as one of its members is only silent, this node founds no other cluster.
   */
  readonly #visitors = new Map<string, boolean>()
  /**
   * Places that have failed to add this node. The others are asked first: beside the restored cluster that this node
   * should join, a member of the old one may still run.
   */
  readonly #refusing = new Set<string>()
  /** Name of the founder, when only it has to act. */
  #awaitedFounder: string | null = null
  /** The founder that has asked this node in the last seconds, by its incarnation. */
  #founding: { readonly by: string; readonly cancel: () => void } | null = null
  #isJoining = false
  #isDecided = false
  #isHurried = false
  readonly #sleeper: Sleeper

  constructor(options: SearchOptions) {
    this.#options = options
    this.#sleeper = new Sleeper(options)
    const { name, incarnation } = options
    const members = options.wasReset || options.backups ? null : options.members
    this.#own = { name, incarnation, membersDigest: members === null ? null : foundingDigest(members) }
    this.#founder = members?.members.map(({ id }) => id).sort()[0] ?? null
  }

  async find(): Promise<MemberStart> {
    const { isUnreachable } = this.#options
    const listened = isUnreachable ? null : new Promise<void>((resolve) => this.#options.after(listenMs, resolve))
    /** The founding members in the last round that allowed this node to found the cluster. */
    let counted: Readonly<Record<string, string>> | null = null
    for (let round = 1; ; round++) {
      this.#isHurried = false
      const places = await this.#places()
      const decision = await this.#round(places)
      if (decision.kind === 'found') {
        await listened
        // Two equal rounds prove that there was a moment at which all nodes took part in this founding, and in no other
        // one (README.md).
        const isFirst = counted === null
        const isConfirmed = isDeepStrictEqual(decision.founders, counted)
        counted = decision.founders
        if (this.#isHurried || isFirst) continue
        if (!isConfirmed) {
          await this.#sleeper.sleep(pauseMs * this.#options.random())
          continue
        }
      }
      const membership = await this.#follow(decision, places)
      // Another founder may have asked in the meantime. This directory then has another incarnation, and takes no part
      // in the earlier founding.
      if (membership !== null && membership.incarnation === this.#own.incarnation) {
        this.#isDecided = true
        return membership
      }
      const restMs = pauseMs * (0.5 + this.#options.random() / 2)
      if (round > maxQuickRounds) await new Promise<void>((resolve) => this.#options.after(minPauseMs, resolve))
      // A leader that refuses this node has asked it first. That question must not end the pause.
      if (decision.kind === 'join') await new Promise<void>((resolve) => this.#options.after(restMs, resolve))
      else if (!this.#isHurried) await this.#sleeper.sleep(restMs)
    }
  }

  /** Call it when this node has stored its founding. A question makes the nodes that wait for the founder ask again. */
  async announce(): Promise<void> {
    for (const address of (await this.#places()).values()) void this.#ask(address, false)
  }

  /**
   * A member has tried to connect. This node asks it, too, even if it must forget a waiting node or an earlier address
   * for that.
   */
  visited(peerAddress: string): void {
    if (!this.#visitors.has(peerAddress) && this.#visitors.size >= maxVisitors) {
      const callers = [...this.#visitors]
      const [oldest] = callers.find(([, isMember]) => !isMember) ?? callers[0] ?? []
      if (oldest !== undefined) this.#visitors.delete(oldest)
    }
    // It calls several times a second, also when this node cannot reach it.
    const isNews = this.#visitors.get(peerAddress) !== true
    this.#visitors.set(peerAddress, true)
    if (isNews) this.#hurry()
  }

  /** Answers another node. Rejects once this node has decided, because it must not be counted as waiting any more. */
  async answer({ name, incarnation, peerAddress }: Introduction): Promise<WaitingNode> {
    const isFirst = !this.#visitors.has(peerAddress) && this.#visitors.size < maxVisitors
    // The caller may be a member that is about to add this node.
    if (isFirst) this.#visitors.set(peerAddress, false)
    // Other nodes than those in MEMBERS may call again and again from an address that does not answer. That must not
    // delay the founding.
    const isNamed = this.#options.members?.members.some(({ id }) => id === name) ?? false
    if ((isFirst || isNamed) && (name === this.#awaitedFounder || this.#isNew(name, incarnation))) this.#hurry()
    const isFounder = name === this.#founder && name !== this.#own.name && !this.#hasCluster
    const shown = isFounder ? await this.#showTo(name, incarnation) : this.#own.incarnation
    const freeBytes = await this.#options.freeBytes()
    if (this.#isDecided) throw new Error('it has found its cluster, and is about to start')
    // The founder may not reach the cluster that this node is about to join, and must not count on it.
    const membersDigest = this.#hasCluster ? null : this.#own.membersDigest
    const unixMs = this.#options.unixMs()
    const own = { name: this.#own.name, incarnation: shown, membersDigest }
    return { type: 'waiting', ...own, unixMs, freeBytes }
  }

  /**
   * Takes part in the founding by the node with this incarnation, unless another one with the same name has asked a
   * moment ago.
   */
  async #showTo(name: string, founder: string): Promise<string> {
    if (this.#founding !== null && this.#founding.by !== founder)
      throw new Error(`it founds the cluster with another machine whose NODE_ID is ${name}: stop one of the two`)
    this.#founding?.cancel()
    const cancel = this.#options.after(3 * pauseMs, () => {
      this.#founding = null
    })
    this.#founding = { by: founder, cancel }
    const incarnation = await this.#options.showTo(founder)
    this.#own = { ...this.#own, incarnation }
    return incarnation
  }

  /** Whether this node knows a cluster that it may join. */
  get #hasCluster(): boolean {
    return this.#isJoining || [...this.#visitors.values()].includes(true)
  }

  /** Begins the next round without a pause. */
  #hurry(): void {
    this.#isHurried = true
    this.#sleeper.wake()
  }

  /** Whether the answer of this node may have changed since the last round. */
  #isNew(name: string, incarnation: string): boolean {
    const heard = [...this.#heard.values()]
    return !heard.some((each) => each.type === 'waiting' && each.name === name && each.incarnation === incarnation)
  }

  /** Addresses of the nodes to ask: by name when MEMBERS names them, otherwise by address. */
  async #places(): Promise<ReadonlyMap<string, string>> {
    const { members, name, join } = this.#options
    if (members === null) return new Map((await join()).map(formatAddress).map((address) => [address, address]))
    return new Map(members.members.filter(({ id }) => id !== name).map(({ id, peerAddress }) => [id, peerAddress]))
  }

  /**
   * Asks all nodes at the same time. Resolves as soon as the answers decide, or when all nodes have answered or failed.
   * The last answer may still show that there is a cluster, so a founding waits for all of them.
   */
  #round(places: ReadonlyMap<string, string>): Promise<Decision> {
    const answers = new Map<string, Heard>()
    for (const place of places.keys()) answers.set(place, { type: 'silent', why: 'it has not answered yet' })
    const addresses = new Set(places.values())
    const visitors = [...this.#visitors.keys()].filter((address) => !addresses.has(address))
    let open = places.size + visitors.length
    return new Promise((resolve) => {
      const decide = () => {
        const decision = judge(this.#own, answers, this.#options.unixMs())
        const isJoin = decision.kind === 'join' && decision.through.some((place) => !this.#refusing.has(place))
        if (open === 0 || decision.kind === 'follow' || isJoin) resolve(decision)
      }
      const hear = (place: string, address: string, answer: Heard) => {
        open--
        this.#heard.set(place, answer)
        if (answer.type !== 'silent' && this.#visitors.has(address))
          this.#visitors.set(address, this.#isOtherCluster(answer))
        if (places.has(place) ? !this.#isItself(answer) : this.#visitors.get(place)) answers.set(place, answer)
        else answers.delete(place)
        decide()
      }
      for (const [place, address] of [...places, ...visitors.map((each) => [each, each] as const)])
        void this.#ask(address, false).then((answer) => hear(place, address, answer))
      decide()
    })
  }

  /**
   * A name in JOIN may have the address of this node. In MEMBERS, that is a mistake, and the node at that place is
   * still missing.
   */
  #isItself(answer: Heard): boolean {
    return this.#options.members === null && answer.type === 'waiting' && answer.incarnation === this.#own.incarnation
  }

  /**
   * A visitor can only offer to join. A second machine with the founder's NODE_ID must not win founding members
   * (README.md).
   */
  #isOtherCluster(answer: Heard): boolean {
    const { name, incarnation } = this.#own
    return answer.type === 'member' && answer.founding.founders[name] !== incarnation
  }

  async #follow(decision: Decision, places: ReadonlyMap<string, string>): Promise<MemberStart | null> {
    const { name: id, members } = this.#options
    const { incarnation } = this.#own
    switch (decision.kind) {
      case 'found': {
        const configuration = members ?? { members: [] }
        const { founders } = decision
        const after = spread(decision.after, this.#options.random())
        const digest = foundingDigest(configuration, null, founders)
        return { id, incarnation, founding: { digest, configuration, founders, after }, joinedIndex: 0 }
      }
      case 'follow':
        return { id, incarnation, founding: decision.founding, joinedIndex: 0 }
      case 'join': {
        this.#isJoining = true
        const membership = await this.#join(decision.through, places)
        this.#isJoining = membership !== null
        return membership
      }
      case 'wait':
        this.#awaitedFounder = decision.for.length === 0 ? decision.founder : null
        await this.#options.onWaiting(...describe(this.#options, decision.for))
        return null
      default:
        return decision satisfies never
    }
  }

  /**
   * Asks one member after the other to add this node, until one of them has done it. Each passes the request on to its
   * leader.
   */
  async #join(through: readonly string[], places: ReadonlyMap<string, string>): Promise<MemberStart | null> {
    const refusals = new Set<string>()
    const isRefusing = (place: string) => Number(this.#refusing.has(place))
    for (const place of [...through].sort((a, b) => isRefusing(a) - isRefusing(b))) {
      this.#refusing.add(place)
      const answer = await this.#ask(places.get(place) ?? place, true)
      if (answer.type === 'silent') refusals.add(answer.why)
      if (answer.type !== 'member') continue
      const { joined, founding, refusal } = answer
      if (joined !== null)
        return { id: joined.id, incarnation: this.#own.incarnation, founding, joinedIndex: joined.index }
      if (refusal !== null) refusals.add(refusal)
    }
    const why = [...refusals].join(' ')
    await this.#options.onWaiting(
      `the cluster: ${why}`,
      `The cluster has not added this node yet, which tries again. ${why}`,
    )
    return null
  }

  async #ask(address: string, wantsToJoin: boolean): Promise<Heard> {
    const parsed = parseAddress(address, 1)
    if (parsed === null) return { type: 'silent', why: `${address} is not host:port` }
    try {
      return await this.#options.ask(parsed, wantsToJoin, this.#own.incarnation)
    } catch (error) {
      return { type: 'silent', why: messageOf(error) }
    }
  }
}

/** Returns what the node waits for, and a sentence that explains it. */
function describe(
  { members, wasReset, backups, joinAdvice }: SearchOptions,
  obstacles: readonly FoundingObstacle[],
): [places: string, sentence: string] {
  const places = obstacles.map(({ place }) => place).join(', ')
  const details = obstacles.map(({ place, why }) => `${place} (${why})`).join(', ')
  const answers = members?.members.length === 1 ? 'MEMBERS names no other node' : details
  if (wasReset) {
    const advice = `If no node has the data any more, ${undoSteps} Without such files, restore a backup`
    return [places, `This node was reset, so it waits for a node that has a cluster: ${answers}. ${advice}`]
  }
  if (members === null) {
    const waits = `Waiting for a node in JOIN that has a cluster: ${details}`
    return [places, joinAdvice === undefined ? waits : `${waits}. ${joinAdvice}`]
  }
  if (backups) {
    const { state, place, advice } = backups
    const finding = `${state === 'found' ? 'but' : 'and cannot tell whether'} ${place} has backups`
    const waits = `so it founds no cluster, and waits for a node that has one: ${answers}`
    return [places, `This node has no data, ${finding}, ${waits}. ${advice}`]
  }
  if (obstacles.length === 0) return ['the founder', 'Waiting for the first node in MEMBERS to found the cluster']
  const rule = 'A new cluster needs an empty data directory on every node in MEMBERS'
  return [places, `Waiting for ${places} to found the cluster or to answer for it. ${rule}: ${details}`]
}

// An operator who changes the members of the cluster through any running node, and the machines that join it.

import { isDeepStrictEqual } from 'node:util'
import { MembershipError, TransferError } from '../../src/server/base/errors.ts'
import type { MembershipChange } from '../../src/server/node/contract.ts'
import { idOf } from '../../src/server/node/members/member-changes.ts'
import type { RaftNode } from '../../src/server/node/node.ts'
import type { Newcomer } from '../../src/server/node/peer-messages.ts'
import { nodeName, withNames } from '../../src/server/raft/configuration.ts'
import type { NodeId } from '../../src/server/raft/entry.ts'
import type { Invariants } from './invariants/invariants.ts'
import type { Joining, Member } from './member.ts'
import type { Network } from './world/network.ts'
import type { Random } from './world/random.ts'
import type { World } from './world/world.ts'

/** After this time, no node still works on a request. */
const forgottenAfterMs = 1500
/** Each node takes time, also when it was removed. */
const maxNewcomers = 5

export class Operator {
  readonly #world: World
  readonly #network: Network
  readonly #members: readonly Member[]
  readonly #invariants: Invariants
  /** Adds a node to the history. */
  readonly #start: (id: NodeId, joining: Joining) => void
  #askedMs = Number.NEGATIVE_INFINITY
  #newcomers = 0
  #isOver = false

  constructor(
    world: World,
    network: Network,
    members: readonly Member[],
    invariants: Invariants,
    start: (id: NodeId, joining: Joining) => void,
  ) {
    this.#world = world
    this.#network = network
    this.#members = members
    this.#invariants = invariants
    this.#start = start
  }

  /** Whether no change can begin any more. */
  get isIdle(): boolean {
    return this.#world.nowMs > this.#askedMs + forgottenAfterMs
  }

  get #timeoutMs(): number {
    return 300 * this.#world.pace
  }

  stop(): void {
    this.#isOver = true
  }

  /** Changes one member. Resolves when the change is answered, or never when the asked node dies. */
  async changeMembers(random: Random): Promise<void> {
    const { id } = random.pick(this.#invariants.configuration.members)
    const name = nodeName(id)
    const kind = random.pick(['join', 'replace', 'replace', 'move', 'transfer', 'remove', 'promote', 'demote'] as const)
    if ((kind === 'join' || kind === 'replace') && ++this.#newcomers > maxNewcomers) return
    if (kind === 'join') await this.add(`j${this.#newcomers}`, random)
    else if (kind === 'replace') await this.add(name, random)
    else if (kind === 'move') this.#network.move(id, `${name}-${random.below(1000)}.example:7400`)
    else if (kind === 'transfer') await this.#transfer(random.chance(0.5) ? name : null)
    else await this.#ask(random, (node) => node.changeMembers({ kind, name }, this.#timeoutMs, false))
  }

  async limitVoters(maxVoters: number, random: Random): Promise<void> {
    await this.#ask(random, (node) => node.changeMembers({ kind: 'voters', maxVoters }, this.#timeoutMs, false))
  }

  /** A machine with an empty disk asks to join, or an operator adds it, until it is a member. */
  async add(name: string, random: Random): Promise<void> {
    const incarnation = (2 ** 47 + random.below(2 ** 47)).toString(16)
    const newcomer: Newcomer = { name, incarnation, peerAddress: `${incarnation}.example:7400` }
    this.#network.wait(newcomer)
    const replaced = this.#members.find(({ id, isMember }) => isMember && nodeName(id) === name)
    const change: MembershipChange = { kind: 'add', peerAddress: newcomer.peerAddress, isForced: random.chance(0.5) }
    while (!this.#isOver) {
      const index = await this.#ask(random, (node) =>
        random.chance(0.5) ? node.changeMembers(change, this.#timeoutMs, false) : node.join(newcomer, this.#timeoutMs),
      )
      if (index !== null) {
        // The machine of the replaced node may still run, for example when the new one is a copy of it.
        if (random.chance(0.5)) replaced?.takeAway()
        this.#start(idOf(newcomer), { incarnation, peerAddress: newcomer.peerAddress, index })
        return
      }
      await new Promise<void>((resolve) => {
        this.#world.after(this.#world.nature, random.between(10, 100), resolve)
      })
    }
  }

  async #transfer(to: string | null): Promise<void> {
    const leader = this.#members.find(({ node }) => node?.leader()?.self)?.node
    await leader?.transferLeadership(to, this.#timeoutMs).catch((error: unknown) => {
      if (!(error instanceof TransferError)) this.#violated(`${leader.id}: ${String(error)}`)
    })
  }

  /** Returns the index of the configuration that answers the request. Null when it was refused or the node died. */
  async #ask(
    random: Random,
    request: (node: RaftNode) => Promise<{ readonly index: number; readonly members?: unknown }>,
  ): Promise<number | null> {
    const running = this.#members.filter(({ node }) => node !== null)
    const member = running.length === 0 ? null : random.pick(running)
    if (member === null || member.node === null) return null
    this.#askedMs = this.#world.nowMs
    const died = new Promise<null>((resolve) => member.owner?.whenDead(() => resolve(null)))
    try {
      const answer = await Promise.race([request(member.node), died])
      if (answer === null) return null
      member.tellCommitIndex()
      const { index, members } = answer
      const committed = this.#invariants.configurationAt(index)
      if (members !== undefined && !isDeepStrictEqual(withNames(committed).members, members))
        this.#violated(`${member.id} answers with members that entry ${index} does not hold`)
      return index
    } catch (error) {
      if (!(error instanceof MembershipError)) this.#violated(`${member.id}: ${String(error)}`)
      return null
    }
  }

  #violated(message: string): void {
    this.#world.violated('changes of the members are answered truly', message)
  }
}

// The links of one member, behind the `Transport` interface. As in production, a node dials the address in the
// configuration and the one that the peer has announced, sends over the link that it dialled, and judges each greeting
// with the functions of src/server/peers. It dials the members that it wants, and those that want it.

import { messageOf } from '../../../src/server/base/errors.ts'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { Peer, Transport, TransportEvents, Visited } from '../../../src/server/node/ports.ts'
import {
  departedCode,
  type Hello,
  judgeAnswer,
  judgeCaller,
  judgeHistory,
  type PeerIdentity,
  type PeerRefusal,
  refuseLostData,
  refuseWaiting,
} from '../../../src/server/peers/handshake/handshake.ts'
import { LostDataCheck } from '../../../src/server/peers/handshake/lost-data-check.ts'
import type { Introduction, NodeAnswer } from '../../../src/server/peers/introductions/introduction.ts'
import type { Member } from '../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { Random } from '../world/random.ts'
import type { Owner, ScheduledEvent, World } from '../world/world.ts'
import type { Cluster } from './truth.ts'
import type { Connection, Host, Wires } from './wires.ts'

export interface LinksOptions {
  readonly world: World
  readonly wires: Wires
  readonly random: Random
  readonly machine: string
  readonly owner: Owner
  /** Where this node listens, and what it announces. */
  readonly address: string
  readonly identity: PeerIdentity
  readonly cluster: Cluster | null
  readonly version: number
  readonly answer: (introduction: Introduction) => Promise<NodeAnswer>
}

/** A connection that one node has dialled. Only that node sends messages over it. */
class Link implements Connection {
  readonly machines: readonly [string, string]
  readonly from: Links
  readonly to: Links
  isOpen = true
  /** When the last message arrives, because messages keep their order. */
  lastAtMs = 0

  constructor(from: Links, to: Links) {
    this.from = from
    this.to = to
    this.machines = [from.machine, to.machine]
  }

  close(): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.from.lost(this)
    this.to.lost(this)
  }
}

interface Known {
  readonly id: NodeId
  /** From the configuration. */
  address: string
  /** Another address, at which the peer says that it can be dialled. Attempts alternate between the two. */
  announced: string | null
  isAnnouncedNext: boolean
  /** Number of the last attempt. Earlier ones no longer count. */
  attempt: number
  /** The last attempt gets an answer until this time. */
  attemptUntilMs: number
  dialled: Link | null
  accepted: Link | null
  readonly lostDataCheck: LostDataCheck
  hello: Hello | null
  /** Where the peer was reached last. */
  reached: string | null
  refusal: string | null
  /** Whether the peer wants this node, as its last ping says. */
  isCalled: boolean
  /** Set while neither node wants the other. */
  removal: ScheduledEvent | null
}

const retryMs = { unreachable: 300, refused: 1000 } as const
const attemptTimeoutMs = 1000
/** More nodes than can join while a member is behind. */
const maxGuests = 8
const lingerMs = 1000

export class Links implements Transport {
  readonly machine: string
  readonly #options: LinksOptions
  readonly #known = new Map<NodeId, Known>()
  /** Addresses of the other members. */
  #members: ReadonlyMap<NodeId, string> = new Map()
  #wanted: ReadonlySet<NodeId> | null = null
  #events: TransportEvents | null = null
  #host: Host | null = null

  constructor(options: LinksOptions) {
    this.#options = options
    this.machine = options.machine
  }

  async start(events: TransportEvents): Promise<void> {
    const { wires, machine, owner, address, cluster, answer } = this.#options
    this.#events = events
    const answerCaller = (introduction: Introduction) => {
      if (!introduction.wantsToJoin) this.#events?.called(introduction.peerAddress)
      return answer(introduction)
    }
    this.#host = { machine, owner, cluster, answer: answerCaller, links: this, visited: () => {} }
    wires.listen(address, this.#host)
    owner.whenDead(() => this.#hangUp())
    for (const known of this.#known.values()) this.#dial(known, 0)
  }

  async close(): Promise<void> {
    const { wires, address } = this.#options
    if (this.#host !== null) wires.silence(address, this.#host)
    this.#hangUp()
  }

  send(message: PeerMessage): void {
    const link = this.#known.get(message.to)?.dialled ?? null
    const { world, wires } = this.#options
    if (link === null || wires.isCut(...link.machines) || wires.isLost()) return
    link.lastAtMs = Math.max(link.lastAtMs, world.nowMs + wires.flightMs())
    // The receiver gets its own array, as if it had decoded a frame.
    const copy = 'entries' in message ? { ...message, entries: [...message.entries] } : message
    world.at(link.to.#options.owner, link.lastAtMs, () => {
      if (link.isOpen && !wires.isCut(...link.machines)) link.to.#events?.received(copy)
    })
  }

  async visit(peerAddress: string): Promise<Visited> {
    const { wires, machine, owner, address, identity } = this.#options
    const { incarnation } = this.#started().standing()
    const { cluster, id: name } = identity
    const introduction = { cluster, name, incarnation, peerAddress: address, wantsToJoin: false }
    return (await wires.introduce({ machine, owner }, peerAddress, introduction)).answer
  }

  dialAt(id: NodeId, peerAddress: string): void {
    const known = this.#known.get(id)
    if (known === undefined) return
    known.announced = peerAddress === known.address ? null : peerAddress
    known.isAnnouncedNext = true
    if (known.dialled === null) this.#dial(known, 0)
  }

  /** After a disk was set back, a term may have two leaders. */
  reject(id: NodeId, reason: string): void {
    this.#options.world.tell(this.machine, `net   rejects ${id}: ${reason}`)
    this.#known.get(id)?.accepted?.close()
  }

  disconnect(id: NodeId): void {
    const known = this.#known.get(id)
    known?.dialled?.close()
    known?.accepted?.close()
  }

  setWanted(ids: ReadonlySet<NodeId> | null): void {
    const before = this.#wanted
    this.#wanted = ids
    for (const known of this.#known.values()) {
      if ((before?.has(known.id) ?? true) === this.#wants(known.id)) continue
      this.#ping(known)
      this.#review(known)
    }
    this.#addWanted()
  }

  setMembers(members: readonly Member[]): void {
    const others = members.filter(({ id }) => id !== this.#options.identity.id)
    this.#members = new Map(others.map(({ id, peerAddress }) => [id, peerAddress]))
    for (const known of this.#known.values()) {
      const address = this.#members.get(known.id)
      if (address !== undefined) this.#moveTo(known, address)
      else if (!this.#isAhead(known)) this.#forget(known)
    }
    this.#addWanted()
  }

  peers(): readonly Peer[] {
    const needed = [...this.#known.values()].filter((known) => this.#isNeeded(known))
    return needed.map(({ id, reached, dialled, hello, refusal }) => ({
      id,
      address: reached,
      connected: dialled !== null,
      version: hello === null ? null : this.#options.version,
      appUrl: null,
      hasApplication: hello?.hasApplication ?? null,
      refusal: dialled === null ? refusal : null,
    }))
  }

  /** One of the two ends has closed the link. */
  lost(link: Link): void {
    this.#options.wires.closed(link)
    for (const known of this.#known.values()) {
      if (known.dialled !== link && known.accepted !== link) continue
      if (this.#isNeeded(known)) this.#options.world.soon(this.#options.owner, () => this.#events?.peerDown(known.id))
      if (known.dialled === link) {
        known.dialled = null
        this.#dial(known, retryMs.unreachable)
      } else {
        known.accepted = null
        known.isCalled = false
        if (!this.#wants(known.id)) this.#review(known)
      }
    }
  }

  #wants(id: NodeId): boolean {
    return this.#wanted?.has(id) ?? true
  }

  #isNeeded({ id, isCalled }: Known): boolean {
    return isCalled || this.#wants(id)
  }

  #addWanted(): void {
    for (const [id, address] of this.#members) if (this.#wants(id) && !this.#known.has(id)) this.#add(id, address)
  }

  /** Dials the peer if one of the two nodes wants the other. Otherwise closes its links soon. */
  #review(known: Known): void {
    const { world, owner } = this.#options
    if (!this.#isNeeded(known)) {
      known.removal ??= world.after(owner, lingerMs, () => this.#forget(known))
      return
    }
    if (known.removal !== null) known.removal.isCancelled = true
    known.removal = null
    // Both nodes often dial at the same moment, so an attempt that has started gets some time.
    if (this.#events !== null && known.dialled === null && world.nowMs >= known.attemptUntilMs) this.#dial(known, 0)
  }

  /** Tells the peer whether this node wants it. Production repeats its pings, so this one is never lost. */
  #ping({ id, dialled: link }: Known): void {
    if (link === null) return
    const { world, wires, identity } = this.#options
    const isWanted = this.#wants(id)
    link.lastAtMs = Math.max(link.lastAtMs, world.nowMs + wires.flightMs())
    world.at(link.to.#options.owner, link.lastAtMs, () => {
      const caller = link.to.#known.get(identity.id)
      if (caller?.accepted !== link) return
      caller.isCalled = isWanted
      if (!link.to.#wants(identity.id)) link.to.#review(caller)
    })
  }

  #hangUp(): void {
    this.#events = null
    const links = [...this.#known.values()].flatMap(({ dialled, accepted }) => [dialled, accepted])
    this.#known.clear()
    for (const link of links) link?.close()
  }

  #started(): TransportEvents {
    if (this.#events === null) throw new Error('The transport is closed')
    return this.#events
  }

  #isAhead({ hello }: Known): boolean {
    return hello !== null && this.#events !== null && hello.ownIndex > this.#events.configurations().committedIndex
  }

  #add(id: NodeId, address: string): Known {
    const known: Known = {
      id,
      address,
      announced: null,
      isAnnouncedNext: false,
      attempt: 0,
      attemptUntilMs: 0,
      lostDataCheck: new LostDataCheck((peer, standing) => this.#started().greeted(peer, standing)),
      dialled: null,
      accepted: null,
      hello: null,
      reached: null,
      refusal: null,
      isCalled: false,
      removal: null,
    }
    this.#known.set(id, known)
    this.#review(known)
    return known
  }

  #forget(known: Known): void {
    this.#known.delete(known.id)
    if (known.removal !== null) known.removal.isCancelled = true
    known.attempt++
    known.dialled?.close()
    known.accepted?.close()
  }

  #moveTo(known: Known, address: string): void {
    if (address === known.address) return
    known.address = address
    known.announced = null
    if (known.dialled !== null && known.reached === address) return
    known.dialled?.close()
    if (this.#events !== null) this.#dial(known, 0)
  }

  #linksOf({ id, peerAddress }: Hello): Known {
    const known = this.#known.get(id)
    if (known !== undefined) return known
    const address = this.#members.get(id)
    if (address !== undefined) return this.#add(id, address)
    const guests = [...this.#known.values()].filter((each) => !this.#members.has(each.id))
    if (guests[0] !== undefined && guests.length >= maxGuests) this.#forget(guests[0])
    return this.#add(id, peerAddress)
  }

  #hello(to: NodeId): Hello {
    const { identity, address } = this.#options
    const events = this.#started()
    const { ownIndex } = events.configurations()
    return {
      ...identity,
      to,
      channel: 'consensus',
      standing: events.standing(),
      peerAddress: address,
      ownIndex,
      testimony: events.testimony(),
    }
  }

  #judgeHistory(hello: Hello, before: PeerRefusal | null): PeerRefusal | null {
    const { id, testimony, standing } = hello
    const refusal = judgeHistory(before, hello, () => this.#events?.testified(id, testimony) ?? null)
    if (refusal?.fork && this.#known.get(id)?.hello?.standing.run.id === standing.run.id) this.disconnect(id)
    return refusal
  }

  #dial(known: Known, delayMs: number): void {
    const { world, owner, random } = this.#options
    const attempt = ++known.attempt
    known.attemptUntilMs = 0
    world.after(owner, delayMs * random.between(0.5, 1), () => {
      if (known.attempt !== attempt || known.dialled !== null || this.#events === null) return
      if (this.#isNeeded(known)) this.#attempt(known, attempt)
    })
  }

  #attempt(known: Known, attempt: number): void {
    const { world, wires, owner, machine } = this.#options
    const address = known.isAnnouncedNext ? (known.announced ?? known.address) : known.address
    known.isAnnouncedNext = !known.isAnnouncedNext
    const isCurrent = () => known.attempt === attempt && this.#events !== null
    const host = wires.find(machine, address)
    if (host === null) {
      this.#dial(known, retryMs.unreachable)
      return
    }
    known.attemptUntilMs = world.nowMs + attemptTimeoutMs
    // The answer may be lost with the process or the network.
    world.after(owner, attemptTimeoutMs, () => {
      if (isCurrent() && known.dialled === null) this.#dial(known, 0)
    })
    const hello = this.#hello(known.id)
    const answered = (answer: Hello | PeerRefusal, link: Link | null) =>
      world.after(owner, wires.flightMs(), () => {
        if (!isCurrent() || wires.isCut(machine, host.machine)) link?.close()
        else if ('code' in answer) this.#refused(known, answer)
        else if (link !== null) void this.#judgeAnswer(known, address, answer, link)
      })
    world.after(host.owner, wires.flightMs(), () => {
      if (host.links !== null) void host.links.#greeted(this, hello, answered)
      else {
        host.visited(hello.peerAddress)
        answered(refuseWaiting(host.machine), null)
      }
    })
  }

  /** Another node has called this one. */
  async #greeted(
    caller: Links,
    hello: Hello,
    answered: (answer: Hello | PeerRefusal, link: Link | null) => void,
  ): Promise<void> {
    if (this.#events === null) return
    const isMember = (id: NodeId) => this.#members.has(id) || this.#known.has(id)
    const judge = () =>
      this.#judgeHistory(hello, judgeCaller(this.#options.identity, hello, isMember, this.#started().configurations()))
    const refusal = judge()
    if (refusal !== null) {
      if (refusal.code === 'founding' || refusal.code === departedCode || refusal.fork)
        this.#events.called(hello.peerAddress)
      answered(refusal, null)
      return
    }
    if (!isMember(hello.id)) this.#events.called(hello.peerAddress)
    const forgotten = await this.#linksOf(hello)
      .lostDataCheck.judge(hello)
      .catch((error: unknown) => messageOf(error))
    if (this.#events === null) return
    const own = this.#hello(hello.id)
    const late = forgotten === null ? judge() : refuseLostData(forgotten, own.standing)
    if (late !== null) {
      answered(late, null)
      return
    }
    const known = this.#linksOf(hello)
    const link = new Link(caller, this)
    this.#options.wires.opened(link)
    const former = known.accepted
    known.accepted = link
    known.hello = hello
    known.announced = hello.peerAddress === known.address ? null : hello.peerAddress
    former?.close()
    this.#review(known)
    answered(own, link)
  }

  async #judgeAnswer(known: Known, address: string, hello: Hello, link: Link): Promise<void> {
    const refusal = this.#judgeHistory(hello, judgeAnswer(this.#options.identity, hello, known.id, 'consensus'))
    const forgotten =
      refusal === null ? await known.lostDataCheck.judge(hello).catch((error: unknown) => messageOf(error)) : null
    if (this.#events === null || this.#known.get(known.id) !== known || (refusal === null && !link.isOpen)) {
      link.close()
      return
    }
    if (refusal !== null || forgotten !== null) {
      known.refusal = refusal?.sentence ?? forgotten
      link.close()
      const { standing } = this.#hello(known.id)
      const { owner } = link.to.#options
      const own = this.#options.identity.id
      const fork = refusal?.fork
      if (fork) this.#options.world.soon(owner, () => link.to.#events?.refusedForFork(own, fork))
      if (forgotten !== null)
        this.#options.world.soon(owner, () => link.to.#events?.accusedOfLostData(own, standing, forgotten))
      this.#dial(known, retryMs.refused)
      return
    }
    known.attempt++
    known.dialled = link
    known.reached = address
    known.isAnnouncedNext = address === known.announced
    known.hello = hello
    known.refusal = null
    this.#ping(known)
    this.#events.peerUp(known.id)
  }

  #refused(known: Known, { code, sentence, standing, committedIndex, fork }: PeerRefusal): void {
    const events = this.#started()
    known.refusal = sentence
    this.#options.world.tell(this.machine, `net   ${known.id} refuses it (${code}): ${sentence}`)
    this.#dial(known, code === 'waiting' ? retryMs.unreachable : retryMs.refused)
    if (fork !== undefined) events.refusedForFork(known.id, fork)
    if (standing !== undefined) events.accusedOfLostData(known.id, standing, sentence)
    if (committedIndex === undefined || committedIndex <= events.configurations().ownIndex) return
    if (code === departedCode) events.departed()
    else events.removed(known.id)
  }
}

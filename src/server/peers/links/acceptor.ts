// Accepts connections from other members, and answers nodes that look for the cluster.

import type { Socket } from 'node:net'
import type { KnownConfigurations, Standing } from '../../node/ports.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Fork } from '../../raft/fork.ts'
import { decodeGreeting, type Greeting } from '../handshake/greeting.ts'
import {
  departedCode,
  encodeHello,
  type Hello,
  judgeCaller,
  judgeHistory,
  nameShared,
  type PeerRefusal,
  refuseLostData,
  refuseName,
  refuseNamesake,
  undisclosed,
} from '../handshake/handshake.ts'
import { isNamed, isProven } from '../handshake/security.ts'
import { receiveGreeting } from '../introductions/introducing.ts'
import type { Introduction } from '../introductions/introduction.ts'
import type { PeerSettings } from '../settings.ts'
import { frame, frameBytes } from '../wire/frames.ts'
import { controlTypes, type Fields, packHeader } from '../wire/header.ts'
import type { LinkChannel } from './channel.ts'
import { Link, type LinkEnd } from './link.ts'
import { PeerServer } from './listener.ts'

export interface AcceptorEvents {
  isMember(id: NodeId): boolean
  configurations(): KnownConfigurations
  /** The greeting that this node sends now. */
  hello(to: NodeId, channel: LinkChannel, socket: Socket): Hello
  /** Resolves with whether another process has the name of the caller. */
  isNamesake(hello: Hello, remote: string): Promise<boolean>
  findFork(hello: Hello): Fork | null
  refusedForFork(by: NodeId, fork: Fork): void
  /** Resolves with a sentence when the member has lost data, otherwise with null. */
  judge(hello: Hello): Promise<string | null>
  accepted(hello: Hello, link: Link): void
  /**
   * The member pinged this connection. It pings only the connection that it uses. Unless `isWanted`, it has dialled
   * only because this node wants it.
   */
  pinged(hello: Hello, link: Link, isWanted: boolean): void
  frame(hello: Hello, fields: Fields, body: Uint8Array): void
  /** Called only for a link that was `accepted`. */
  closed(hello: Hello, link: Link): void
  /** A node that is not a member of this cluster can be visited at this address. */
  called(peerAddress: string): void
  /** This node refused the other node, which may not be a member, or the other node refused this one. */
  refused(id: NodeId, sentence: string): void
  /** The member says that this node has lost data. `standing` is the member's own. */
  accusedOfLostData(by: NodeId, standing: Standing, sentence: string): void
}

/** Pongs that may wait in the socket. A peer that reads its pongs never reaches this limit. */
const maxPongBytes = 64 * 1024

/** One accepted connection. */
interface Call {
  readonly link: Link
  readonly remote: string
  /** Call it when the connection has proved to be a member's. The connection then no longer counts as waiting. */
  readonly greeted: () => void
}

const pong = frameBytes(frame(packHeader([controlTypes.pong])))

export class Acceptor {
  readonly #settings: PeerSettings
  readonly #events: AcceptorEvents
  readonly listener: PeerServer

  constructor(settings: PeerSettings, events: AcceptorEvents) {
    this.#settings = settings
    this.#events = events
    this.listener = new PeerServer(settings, (socket, greeted) => this.#take(socket, greeted))
  }

  #take(socket: Socket, greeted: () => void): void {
    const remote = socket.remoteAddress ?? 'an unknown address'
    /** The member at the other end, once its greeting has passed `#judge`. */
    let caller: Hello | null = null
    const link: Link = new Link(socket, this.#settings, 2 * this.#settings.rpcTimeoutMs, {
      greeted: (greeting) => {
        this.#greeted({ link, remote, greeted }, greeting, (hello) => {
          caller = hello
        })
      },
      frame: (fields, body) => {
        if (caller === null) throw new Error('A frame came before the greeting was answered')
        this.#frame(caller, link, fields, body)
      },
      // A ping can be stuck behind large frames. A pong for anything that arrives keeps a slow link from looking
      // stalled.
      tick: (silentMs) => {
        if (silentMs === 0 && link.socket.bytesRead > (answeredBytes.get(link) ?? 0)) sendPong(link)
      },
      closed: (end) => {
        this.#logEnd(caller?.id ?? null, remote, end)
        if (caller !== null && link.wasEstablished) this.#events.closed(caller, link)
      },
    })
    link.expectWithin(this.#settings.rpcTimeoutMs, 'no greeting came')
  }

  #greeted(call: Call, greeting: Greeting, onCaller: (hello: Hello) => void): void {
    const refuse = (id: NodeId, refusal: PeerRefusal) => this.#refuse(call, id, refusal)
    const hello = receiveGreeting(this.#settings, call.link, greeting, refuse)
    if (hello !== null) void this.#checkCaller(call, hello, onCaller)
    else if (greeting.type === 'introduction') this.#introduced(greeting.introduction)
  }

  async #checkCaller(call: Call, hello: Hello, onCaller: (hello: Hello) => void): Promise<void> {
    // This goes before the history, because the fork of a clone is not a fork of the member.
    const isNamesake = this.#judgeIdentity(call, hello) === null && (await this.#events.isNamesake(hello, call.remote))
    if (call.link.ended || call.link.socket.destroyed) return
    const refusal = isNamesake ? refuseNamesake(hello.id) : this.#judge(call, hello)
    if (refusal !== null) {
      if (refusal.code === 'founding' || refusal.code === departedCode || refusal.fork !== undefined)
        this.#events.called(hello.peerAddress)
      this.#refuse(call, hello.id, refusal)
      return
    }
    // It may have joined after the last entry that this node knows.
    if (!this.#events.isMember(hello.id)) this.#events.called(hello.peerAddress)
    onCaller(hello)
    await this.#checkLostData(call, hello)
  }

  #introduced({ cluster, wantsToJoin, peerAddress }: Introduction): void {
    if (cluster === this.#settings.identity.cluster && !wantsToJoin) this.#events.called(peerAddress)
  }

  async #checkLostData(call: Call, hello: Hello): Promise<void> {
    const { link } = call
    const lostData = await link.awaitCheck(this.#events.judge(hello))
    if (link.ended) return
    const own = this.#events.hello(hello.id, hello.channel, link.socket)
    // The caller may have been removed from the cluster while its greeting was checked.
    const refusal = lostData === null ? this.#judge(call, hello) : refuseLostData(lostData, own.standing)
    if (refusal !== null) {
      this.#refuse(call, hello.id, refusal)
      return
    }
    call.greeted()
    link.establish(this.#settings.limits[hello.channel].maxFrameBytes)
    link.socket.write(frameBytes(encodeHello(own)))
    this.#events.accepted(hello, link)
  }

  #judge(call: Call, hello: Hello): PeerRefusal | null {
    return judgeHistory(this.#judgeIdentity(call, hello), hello, () => this.#events.findFork(hello))
  }

  #judgeIdentity({ link }: Call, hello: Hello): PeerRefusal | null {
    if (!isNamed(link.socket, hello.id)) return refuseName(hello.id)
    const { identity } = this.#settings
    return judgeCaller(identity, hello, (id) => this.#events.isMember(id), this.#events.configurations())
  }

  #frame(hello: Hello, link: Link, fields: Fields, body: Uint8Array): void {
    if (fields.type === controlTypes.ping) {
      sendPong(link)
      // Only the ping of a call back has the field.
      this.#events.pinged(hello, link, !fields.hasMore || fields.boolean('isWanted'))
    } else if (fields.type === controlTypes.refused) {
      const greeting = decodeGreeting(fields, body)
      if (greeting.type === 'refused') link.end({ cause: 'refusedByPeer', ...greeting.refusal })
    } else this.#events.frame(hello, fields, body)
  }

  #refuse({ link, remote }: Call, id: NodeId, refusal: PeerRefusal): void {
    const sentence = `Refused a connection from ${id} (${refusal.code}): ${refusal.sentence}`
    // A member that leaves or returns is nothing to warn about.
    if (refusal.code !== departedCode) this.#log(id, remote, refusal.code, sentence)
    // The member itself is not refused.
    if (refusal.code !== nameShared) this.#events.refused(id, sentence)
    // A node that gets an index has named the founding digest of this cluster, which strangers do not know.
    const isTold = isProven(link.socket) || refusal.committedIndex !== undefined || refusal.fork !== undefined
    link.refuse(isTold ? refusal : undisclosed)
  }

  /** Logs why an accepted connection ended. The dialler of the same peer logs ordinary ends. */
  #logEnd(id: NodeId | null, remote: string, end: LinkEnd): void {
    if (end.cause === 'refusedByPeer') {
      if (id !== null) this.#refusedByPeer(id, remote, end)
      return
    }
    if (id !== null) this.#settings.journal.forget(`answer to ${id}`)
    if (end.cause === 'own' || end.cause === 'refusedByUs') return
    if (end.cause === 'closed' || end.cause === 'error') return
    const hint = id === null ? '; only raft-sidecar nodes may dial this port' : ''
    this.#log(id, remote, end.cause, `Closed a connection from ${id ?? remote}: ${end.sentence}${hint}`)
  }

  /** `id` is only a claim of the other end. */
  #log(id: NodeId | null, remote: string, reason: string, sentence: string): void {
    const member = id !== null && this.#events.isMember(id) ? id : null
    this.#settings.journal.warnHourly(remote, `${member} ${reason}`, { peer: member, remote }, sentence)
  }

  /**
   * The peer refused this node's greeting and will retry. This has its own subject in the journal, so that retries do
   * not log it again.
   */
  #refusedByPeer(id: NodeId, remote: string, end: LinkEnd): void {
    const sentence = `${id} connected, then refused this node (${end.code}), it says: ${end.sentence}`
    this.#settings.journal.warn(`answer to ${id}`, `${end.code}`, { peer: id, remote }, sentence)
    this.#events.refused(id, sentence)
    if (end.fork !== undefined) this.#events.refusedForFork(id, end.fork)
    if (end.standing !== undefined) this.#events.accusedOfLostData(id, end.standing, end.sentence)
  }
}

/** How many bytes had arrived on each link at its last pong. */
const answeredBytes = new WeakMap<Link, number>()

function sendPong(link: Link): void {
  const { socket } = link
  answeredBytes.set(link, socket.bytesRead)
  if (socket.writableLength < maxPongBytes) socket.write(pong)
}

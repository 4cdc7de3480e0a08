// The peer port of a node that has no cluster yet. It answers introductions and refuses members until the node has
// found its cluster.

import type { Socket } from 'node:net'
import type { Address } from '../../config/address.ts'
import type { Greeting } from '../handshake/greeting.ts'
import { judgeCluster, type PeerRefusal, refuseWaiting, undisclosed } from '../handshake/handshake.ts'
import { type Credentials, isProven } from '../handshake/security.ts'
import { Link } from '../links/link.ts'
import { PeerServer } from '../links/listener.ts'
import { type PeerSettings, peerSettings, type TransportOptions } from '../settings.ts'
import { introduce, receiveGreeting } from './introducing.ts'
import type { Introduction, NodeAnswer } from './introduction.ts'

export class Reception {
  readonly #settings: PeerSettings
  readonly #listener: PeerServer
  readonly #onMember: (peerAddress: string) => void

  /**
   * Calls `onMember` when a member tries to connect: the cluster has been founded, has added this node, or misses its
   * former self.
   */
  constructor(options: TransportOptions, onMember: (peerAddress: string) => void) {
    this.#settings = peerSettings(options)
    this.#onMember = onMember
    this.#listener = new PeerServer(this.#settings, (socket) => this.#take(socket))
  }

  /** Port in use. The system chose it if the options asked for port 0. */
  get port(): number {
    return this.#listener.port
  }

  /** Rejects with a FatalError when the node cannot listen on the address. */
  listen(): Promise<void> {
    return this.#listener.listen()
  }

  /** See TcpTransport. */
  renewCredentials(credentials: Credentials): void {
    this.#settings.security.use(credentials)
  }

  introduce(address: Address, introduction: Omit<Introduction, 'peerAddress'>): Promise<NodeAnswer> {
    return introduce(this.#settings, address, introduction, this.port)
  }

  /** Resolves when the port is free again. */
  async close(): Promise<void> {
    this.#listener.close()
    await Promise.all(
      [...this.#settings.sockets].map((socket) => {
        const closed = new Promise((resolve) => socket.once('close', resolve))
        socket.destroySoon()
        return closed
      }),
    )
  }

  #take(socket: Socket): void {
    const link: Link = new Link(socket, this.#settings, this.#settings.rpcTimeoutMs, {
      greeted: (greeting) => this.#greeted(link, greeting),
      frame: () => {},
      tick: () => {},
      closed: () => {},
    })
    link.expectWithin(this.#settings.rpcTimeoutMs, 'no greeting came')
  }

  #greeted(link: Link, greeting: Greeting): void {
    const { identity, security } = this.#settings
    const refuse = (caller: string, refusal: PeerRefusal) => this.#refuse(link, caller, refusal)
    const hello = receiveGreeting(this.#settings, link, greeting, refuse)
    if (hello === null) return
    const refusal = judgeCluster(identity, hello)
    if (refusal !== null) {
      refuse(hello.id, refusal)
      return
    }
    link.refuse(isProven(link.socket) || !security.isOn ? refuseWaiting(identity.id) : undisclosed)
    this.#onMember(hello.peerAddress)
  }

  #refuse(link: Link, caller: string, refusal: PeerRefusal): void {
    const remote = link.socket.remoteAddress ?? 'an unknown address'
    const sentence = `Refused a connection from ${caller} at ${remote} (${refusal.code}): ${refusal.sentence}`
    this.#settings.journal.warnHourly(remote, refusal.code, { remote }, sentence)
    link.refuse(isProven(link.socket) ? refusal : undisclosed)
  }
}

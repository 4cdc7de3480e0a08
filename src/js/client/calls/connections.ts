// Chooses the connection for each HTTP request to one node. When the node's host name moves, new requests go to the
// new address, and those in progress finish at the old one. An open session stays at its address with all of its
// requests, because the new address may belong to another node, and a session cannot move.

import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import { Socket } from 'node:net'
import { ConnectPatience, ifTooHasty, patientOptions } from '../../../common/connect-patience.ts'
import { type BackgroundTimer, fixedLookup, type HostName, hostNameOf } from '../../../common/host-name.ts'
import { outsideCalls } from '../async-context.ts'
import { inBackgroundAfter } from '../clock.ts'
import type { Use } from './send.ts'

/** The way of one request. */
export interface RequestRoute {
  readonly options: Pick<RequestOptions, 'agent' | 'lookup'>
  /** `replace` is called if the request has sent nothing, and must be repeated with `isRepeated`. */
  watch?(request: ClientRequest, replace?: () => void): void
}

interface SessionAddress {
  readonly socket: Socket
  readonly options: { readonly agent: Agent } & RequestRoute['options']
  hasMoved: boolean
}

const timer: BackgroundTimer = (delayMs, act) => outsideCalls(() => inBackgroundAfter(delayMs, act))

export class Connections {
  readonly #newAgent: () => Agent
  readonly #name: HostName | null
  readonly #patience = new ConnectPatience()
  readonly #followed = new WeakSet<Socket>()
  #agent: Agent
  #session: SessionAddress | null = null

  /** A unix socket has no `hostname`. */
  constructor(hostname: RequestOptions['hostname'], newAgent: () => Agent) {
    // Bun and Deno only imitate the sockets of node:http, and look names up in their own way.
    const isNode = process.versions.bun === undefined && process.versions.deno === undefined
    this.#name = hostname && isNode ? hostNameOf(hostname, timer) : null
    this.#newAgent = newAgent
    this.#agent = newAgent()
  }

  /** A stream has a connection of its own. */
  routeOf(path: string, use: Use, isRepeated = false): RequestRoute {
    const agent = use !== 'stream' && this.#agent
    if (this.#name === null) return { options: { agent } }
    if (this.#session !== null && isOfSession(path, use)) return { options: this.#session.options }
    const isPatient = isRepeated || this.#patience.isDue
    const watch = (socket: Socket, replace?: () => void) => {
      if (this.#followed.has(socket)) return
      this.#followed.add(socket)
      if (agent) this.follow(socket, () => this.#leave(agent))
      if (!socket.connecting) return
      this.#patience.watch(socket, isPatient)
      if (!isPatient && replace !== undefined) ifTooHasty(socket, timer, replace)
    }
    return {
      options: { agent, lookup: this.#name.lookup, ...(isPatient && patientOptions) },
      watch: (request, replace) => request.once('socket', (socket) => watch(socket, replace)),
    }
  }

  /** Calls `moved` if the host name leaves the address of this socket. */
  follow(socket: Socket, moved: () => void): void {
    this.#name?.follow(socket, moved)
  }

  /** Whether this request belongs to a session at an address that the host name has left. */
  staysBehind(path: string, use: Use): boolean {
    return this.#session?.hasMoved === true && isOfSession(path, use)
  }

  /** Call it with the body of the answer that has opened a session's stream. */
  noteSession(body: unknown): void {
    const { socket } = body as Partial<IncomingMessage>
    if (this.#name === null || !(socket instanceof Socket) || socket.destroyed || !socket.remoteAddress) return
    // A channel carries one session after the other.
    if (this.#session?.socket === socket) return
    const agent = this.#newAgent()
    const session = { socket, options: { agent, lookup: fixedLookup([socket.remoteAddress]) }, hasMoved: false }
    this.#session = session
    this.follow(socket, () => {
      session.hasMoved = true
    })
    socket.once('close', () => {
      if (this.#session === session) this.#session = null
      retire(agent)
    })
  }

  close(): void {
    this.#agent.destroy()
    this.#session?.options.agent.destroy()
  }

  #leave(agent: Agent): void {
    if (agent !== this.#agent) return
    this.#agent = this.#newAgent()
    retire(agent)
  }
}

/** Closes each connection as soon as it has no request. */
function retire(agent: Agent): void {
  agent.maxFreeSockets = 0
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy()
}

function isOfSession(path: string, use: Use): boolean {
  return use === 'call' && /^\/v1\/sessions\/|[?&]session=/.test(path)
}

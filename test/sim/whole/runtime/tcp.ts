// The listening ports and the connections of all simulated processes. A port has the same meaning on every machine.

import { EventEmitter } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener, type Server, type ServerResponse } from 'node:http'
import type { Random } from '../../world/random.ts'
import type { StandIns } from '../../world/trap.ts'
import type { Owner, World } from '../../world/world.ts'
import { Connection, type Path } from './connection.ts'
import type { Process, Processes } from './processes.ts'
import { SimSocket } from './socket.ts'

interface Target {
  readonly port: number | string
}

/** A node tries a handshake when its application drops a request. No simulated port speaks TLS. */
function failedHandshake(): EventEmitter {
  const socket = Object.assign(new EventEmitter(), { setTimeout() {}, destroy() {} })
  process.nextTick(() => socket.emit('error', Object.assign(new Error('The port has no TLS'), { code: 'ECONNRESET' })))
  return socket
}

export class Tcp {
  readonly connections = new Set<Connection>()
  /** The sockets that are not closed, also those of processes that have ended. */
  readonly sockets = new Set<SimSocket>()
  readonly standIns: StandIns
  readonly #world: World
  readonly #processes: Processes
  readonly #random: Random
  readonly #listeners = new Map<number, { readonly process: Process; readonly listener: Server }>()
  readonly #paths = new WeakMap<Owner, Path>()
  #lastPort = 30_000

  constructor(world: World, processes: Processes) {
    const tcp = this
    this.#world = world
    this.#processes = processes
    this.#random = world.random('tcp')
    this.standIns = {
      'net.connect': (target: Target) => this.#connect(target),
      'http.Agent.createConnection': (target: Target) => this.#connect(target),
      'net.Server.listen'(this: Server, target: Target | number, ...rest: unknown[]) {
        const last = rest.at(-1)
        if (typeof last === 'function') this.once('listening', () => last())
        tcp.#listen(this, Number(typeof target === 'number' ? target : target.port))
        return this
      },
      'tls.connect': failedHandshake,
      'http.createServer': 'harmless',
      'http.request': 'harmless',
      'net.isIP': 'harmless',
      'net.isIPv4': 'harmless',
      'net.isIPv6': 'harmless',
    }
  }

  pathOf(owner: Owner): Path {
    const path = this.#paths.get(owner) ?? { cutUntilMs: 0, breakChance: 0 }
    this.#paths.set(owner, path)
    return path
  }

  /** A machine without power closes nothing. The other machines get a reset only after it has booted again. */
  lostPower(host: string): void {
    for (const connection of this.connections) {
      if (connection.isRemote && connection.accepted.process.host === host)
        connection.reset(this.#random.between(1000, 20_000))
    }
  }

  #listen(listener: Server, port: number): void {
    this.#listeners.set(port, { process: this.#processes.current, listener })
    const handle = {
      close: () => {},
      getsockname: (into: object) => void Object.assign(into, { port, address: '127.0.0.1', family: 'IPv4' }),
    }
    Object.assign(listener, { _handle: handle })
    // Node.js would take this header from the real clock.
    listener.prependListener('request', (_: IncomingMessage, response: ServerResponse) => {
      response.sendDate = false
    })
    process.nextTick(() => {
      listener.emit('listening')
      stopRealTimer(listener)
      orderConnections(listener)
    })
  }

  #connect(target: Target): SimSocket {
    const world = this.#world
    const client = { process: this.#processes.current, port: ++this.#lastPort }
    const port = Number(target.port)
    const server = this.#listeners.get(port)
    if (server?.listener.listening && server.process.owner.isAlive) {
      const connection: Connection = new Connection(world, {
        random: this.#random,
        path: this.pathOf(client.process.owner),
        client,
        server: { ...server, port },
        onClose: () => this.connections.delete(connection),
      })
      this.connections.add(connection)
      this.#keep(connection.accepted)
      return this.#keep(connection.client)
    }
    const addresses = { localPort: client.port, remotePort: port, remoteAddress: '127.0.0.1' }
    const nowhere = { write() {}, end() {}, closed() {} }
    const socket = new SimSocket(world, { ...addresses, process: client.process, isAccepted: false }, nowhere)
    world.after(client.process.owner, 0.1 / world.pace, () => socket.fail('ECONNREFUSED'))
    return this.#keep(socket)
  }

  #keep(socket: SimSocket): SimSocket {
    this.sockets.add(socket)
    return socket.once('close', () => this.sockets.delete(socket))
  }
}

export type { IncomingMessage, ServerResponse }

/** An application's own HTTP server. */
export function serveHttp(port: number, handle: RequestListener): Server {
  return createServer(handle).listen(port)
}

/**
 * A server of node:http looks for slow requests with a timer and a clock that cannot be replaced. So `requestTimeout`
 * has no effect in a history. The timer cannot fire during one, but would keep the server in memory.
 */
function stopRealTimer(server: Server): void {
  hiddenField<NodeJS.Timeout>(server, /CheckingInterval/).close()
}

/** A server of node:http closes its connections in the order of their addresses in memory, which differ in each run. */
function orderConnections(server: Server): void {
  const list = hiddenField<Record<'all' | 'idle', () => { socket: SimSocket }[]>>(server, /\.connections$/)
  for (const name of ['all', 'idle'] as const) {
    const unordered = list[name].bind(list)
    list[name] = () => unordered().sort((a, b) => Number(a.socket.remotePort) - Number(b.socket.remotePort))
  }
}

function hiddenField<Value>(server: Server, name: RegExp): Value {
  const key = Object.getOwnPropertySymbols(server).find(({ description = '' }) => name.test(description))
  return Reflect.get(server, key ?? '')
}

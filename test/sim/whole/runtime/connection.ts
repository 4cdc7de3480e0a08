// A simulated TCP connection. Each direction keeps its order, but may split a write, stall, or break in its middle.

import type { Server } from 'node:net'
import { crc32 } from 'node:zlib'
import type { Random } from '../../world/random.ts'
import type { World } from '../../world/world.ts'
import type { Process } from './processes.ts'
import { SimSocket, type Wire } from './socket.ts'

/** The faults of all connections that one process opens. */
export interface Path {
  /** Nothing arrives before this true time. */
  cutUntilMs: number
  /** The chance that a write breaks its connection. */
  breakChance: number
}

export interface ConnectionOptions {
  readonly random: Random
  readonly path: Path
  readonly client: { readonly process: Process; readonly port: number }
  readonly server: { readonly process: Process; readonly port: number; readonly listener: Server }
  readonly onClose: () => void
}

/** An address from the range for documentation. The API treats every address but its own as remote. */
const remoteAddress = '192.0.2.1'

export class Connection {
  readonly client: SimSocket
  readonly accepted: SimSocket
  readonly isRemote: boolean
  readonly #world: World
  readonly #options: ConnectionOptions
  /** When the last thing on its way to each end arrives. */
  readonly #arrivalsMs = new Map<SimSocket, number>()
  #isBroken = false

  constructor(world: World, options: ConnectionOptions) {
    const { client, server } = options
    this.#world = world
    this.#options = options
    this.isRemote = client.process.host !== server.process.host
    const address = this.isRemote ? remoteAddress : '127.0.0.1'
    const end = (own: typeof client, other: typeof client) => ({
      process: own.process,
      localPort: own.port,
      remotePort: other.port,
      remoteAddress: address,
    })
    const toServer = this.#wireTo(client.process, () => this.accepted)
    const toClient = this.#wireTo(server.process, () => this.client)
    this.client = new SimSocket(world, { ...end(client, server), isAccepted: false }, toServer)
    this.accepted = new SimSocket(world, { ...end(server, client), isAccepted: true }, toClient)
    this.#send(this.accepted, () => {
      if (server.listener.listening) this.accepted.acceptedBy(server.listener)
      else this.accepted.on('error', () => {}).fail('ECONNRESET')
    })
    this.#send(this.client, () => this.client.emit('connect'))
  }

  /** Both ends learn of it after what is on its way to them, and not before `afterMs` of true time. */
  reset(afterMs = 0): void {
    if (this.#isBroken) return
    this.#isBroken = true
    for (const socket of [this.client, this.accepted]) this.#send(socket, () => socket.fail('ECONNRESET'), afterMs)
    this.#options.onClose()
  }

  #wireTo({ owner }: Process, receiver: () => SimSocket): Wire {
    let hasEnded = false
    const end = () => {
      if (!hasEnded && !this.#isBroken) this.#send(receiver(), () => receiver().push(null))
      hasEnded = true
    }
    // The kernel closes the sockets of a process that ends. It resets those with unread data.
    const forget = owner.whenDead(() => (this.#options.random.chance(0.5) ? this.reset() : end()))
    return {
      // A process that exits in a promise reaction still runs the later reactions of that event.
      write: (bytes) => owner.isAlive && this.#write(receiver(), bytes),
      end,
      closed: () => {
        forget()
        end()
        this.#options.onClose()
      },
    }
  }

  #write(to: SimSocket, bytes: Buffer): void {
    const world = this.#world
    const { random, path } = this.#options
    if (this.#isBroken) return
    world.trace.mix(crc32(bytes))
    if (world.trace.isTold)
      world.tell(world.running.name, `tcp   ${to.remotePort}→${to.localPort} ${JSON.stringify(bytes.toString())}`)
    if (bytes.includes('"internal-error"')) world.violated('no answer is internal-error', bytes.toString())
    if (to.destroyed || !to.process.owner.isAlive) {
      this.reset()
      return
    }
    const breaks = random.chance(path.breakChance)
    const split = breaks || random.chance(0.1) ? random.below(bytes.length + 1) : bytes.length
    for (const part of breaks ? [bytes.subarray(0, split)] : [bytes.subarray(0, split), bytes.subarray(split)])
      if (part.length > 0) this.#send(to, () => to.receive(part))
    if (breaks) this.reset()
  }

  #send(to: SimSocket, arrive: () => void, afterMs = 0): void {
    const world = this.#world
    const { random, path } = this.#options
    const delayMs = Math.max(afterMs, path.cutUntilMs - world.trueMs) + random.exponential(this.isRemote ? 2 : 0.2)
    const atMs = Math.max(this.#arrivalsMs.get(to) ?? 0, world.nowMs + delayMs / world.pace)
    this.#arrivalsMs.set(to, atMs)
    world.at(to.process.owner, atMs, () => to.destroyed || arrive())
  }
}

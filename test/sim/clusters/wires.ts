// Which machine listens at which address, and which machines cannot reach each other. Every connection of these
// histories begins with an address, as on a real network. An address may lead to another machine than its user expects,
// or to none.

import type { Introduction, NodeAnswer } from '../../../src/server/peers/introductions/introduction.ts'
import type { Random } from '../world/random.ts'
import type { Owner, World } from '../world/world.ts'
import type { Links } from './links.ts'
import type { Cluster } from './truth.ts'

/** A process that listens. */
export interface Host {
  readonly machine: string
  readonly owner: Owner
  /** Null while the node has no cluster. */
  readonly cluster: Cluster | null
  /** Answers a node that asks what this one is. */
  readonly answer: (introduction: Introduction) => Promise<NodeAnswer>
  /** Null while the node has no cluster. */
  readonly links: Links | null
  /** A member has tried to connect to a node without a cluster. */
  readonly visited: (peerAddress: string) => void
}

/** The end of a connection that carries nothing any more. */
export interface Connection {
  readonly machines: readonly [string, string]
  close(): void
}

/** Nodes notice after this time that a connection has become silent. */
const silenceMs = 1000
/** How long a node waits for an answer to its introduction. */
const answerTimeoutMs = 15_000

export class Wires {
  /** Probability that a message between two members is lost. */
  lossChance = 0
  readonly #world: World
  readonly #random: Random
  readonly #latencyMs: number
  readonly #hosts = new Map<string, Host>()
  readonly #cuts = new Set<string>()
  readonly #connections = new Set<Connection>()

  constructor(world: World, random: Random) {
    this.#world = world
    this.#random = random
    this.#latencyMs = random.pick([0.5, 0.5, 5, 40])
  }

  /** Another process at this address no longer gets connections. */
  listen(address: string, host: Host): void {
    this.#hosts.set(address, host)
    host.owner.whenDead(() => this.silence(address, host))
  }

  silence(address: string, host: Host): void {
    if (this.#hosts.get(address) === host) this.#hosts.delete(address)
  }

  isCut(a: string, b: string): boolean {
    return this.#cuts.has(pairOf(a, b))
  }

  cut(a: string, b: string): void {
    this.#cuts.add(pairOf(a, b))
    this.#world.after(this.#world.nature, silenceMs, () => {
      if (!this.isCut(a, b)) return
      for (const connection of this.#connections) {
        const { machines } = connection
        if (machines.includes(a) && machines.includes(b)) connection.close()
      }
    })
  }

  heal(): void {
    this.#cuts.clear()
    this.lossChance = 0
  }

  /** The process that this machine reaches at the address now. */
  find(from: string, address: string): Host | null {
    const host = this.#hosts.get(address)
    return host === undefined || this.isCut(from, host.machine) ? null : host
  }

  opened(connection: Connection): void {
    this.#connections.add(connection)
  }

  closed(connection: Connection): void {
    this.#connections.delete(connection)
  }

  isLost(): boolean {
    return this.lossChance > 0 && this.#random.chance(this.lossChance)
  }

  flightMs(): number {
    return this.#latencyMs + this.#random.exponential(this.#latencyMs)
  }

  /** Asks the node at this address what it is. Also returns which process has answered. */
  introduce(
    from: { readonly machine: string; readonly owner: Owner },
    address: string,
    introduction: Introduction,
  ): Promise<{ readonly answer: NodeAnswer; readonly host: Host }> {
    return new Promise((resolve, reject) => {
      const fail = (why: string) => reject(new Error(`${address}: ${why}`))
      this.#world.after(from.owner, answerTimeoutMs, () => fail('it accepted the connection but did not answer'))
      this.#world.after(from.owner, this.flightMs(), () => {
        const host = this.find(from.machine, address)
        if (host === null) {
          this.#world.after(from.owner, 500, () => fail('it did not accept the connection'))
          return
        }
        const back = (run: () => void) =>
          this.#world.after(from.owner, this.flightMs(), () => {
            if (this.isCut(from.machine, host.machine)) fail('the connection was lost')
            else run()
          })
        host.owner.whenDead(() => back(() => fail('the connection was closed')))
        this.#world.soon(host.owner, () => {
          host.answer(introduction).then(
            (answer) => back(() => resolve({ answer, host })),
            (error: Error) => back(() => fail(error.message)),
          )
        })
      })
    })
  }
}

function pairOf(a: string, b: string): string {
  return a < b ? `${a} ${b}` : `${b} ${a}`
}

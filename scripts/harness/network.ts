// A network on loopback that can cut off one node, without privileges. Peers dial a relay in front of each node. A cut
// holds back bytes and closes, as TCP does while packets are lost.

import { once } from 'node:events'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'

export interface Cut {
  /** The node's process, and the port of its relay. */
  readonly pid: number
  readonly port: number
  /** `deaf`: the node hears nothing, but is heard. `mute`: it hears, but is not heard. */
  readonly kind: 'isolated' | 'deaf' | 'mute'
}

interface Connection {
  readonly port: number
  readonly callerPort: number
  readonly outward: Direction
  readonly back: Direction
}

export class Network {
  readonly #servers: Server[] = []
  readonly #connections = new Set<Connection>()
  readonly #unjudged: Connection[] = []
  #cut: Cut | null = null

  /** Passes connections to `port` on to `nodePort`. */
  async relay(port: number, nodePort: number): Promise<void> {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (caller) => {
      const node = connect({ host: '127.0.0.1', port: nodePort, noDelay: true, allowHalfOpen: true })
      const [outward, back] = [new Direction(caller, node), new Direction(node, caller)]
      const connection = { port, callerPort: caller.remotePort ?? 0, outward, back }
      this.#connections.add(connection)
      for (const socket of [caller, node]) {
        socket.on('close', () => caller.destroyed && node.destroyed && this.#connections.delete(connection))
      }
      if (this.#cut !== null) this.#judgeLater(connection)
    })
    this.#servers.push(server)
    await once(server.listen(port, '127.0.0.1'), 'listening')
  }

  /**
   * Nodes dial often during a cut, and a look at /proc is slow. One look for each connection would stall all relays.
   */
  #judgeLater(connection: Connection): void {
    connection.outward.hold()
    if (this.#unjudged.push(connection) > 1) return
    setTimeout(() => judge(this.#unjudged.splice(0), this.#cut), 200)
  }

  cut(cut: Cut): void {
    this.#cut = cut
    judge(this.#connections, cut)
  }

  heal(): void {
    this.#cut = null
    for (const { outward, back } of this.#connections) {
      outward.release()
      back.release()
    }
  }

  /** The connections end with the nodes. */
  close(): void {
    this.heal()
    for (const server of this.#servers) server.close()
  }
}

class Direction {
  #held: (() => void)[] | null = null

  constructor(from: Socket, to: Socket) {
    from.on('data', (bytes) => this.#pass(() => to.write(bytes)))
    from.on('end', () => this.#pass(() => to.end()))
    from.on('error', () => this.#pass(() => to.destroy()))
  }

  hold(): void {
    this.#held ??= []
  }

  release(): void {
    for (const deliver of this.#held ?? []) deliver()
    this.#held = null
  }

  #pass(deliver: () => void): void {
    if (this.#held === null) deliver()
    else this.#held.push(deliver)
  }
}

function judge(connections: Iterable<Connection>, cut: Cut | null): void {
  if (cut === null) return
  const own = connectionsUnlessEnded(cut.pid)
  const [isDeaf, isMute] = [cut.kind !== 'mute', cut.kind !== 'deaf']
  for (const { port, callerPort, outward, back } of connections) {
    const [isCalled, isCaller] = [port === cut.port, own.has(`${callerPort}>${port}`)]
    if ((isCaller && isDeaf) || (isCalled && isMute)) back.hold()
    if ((isCalled && isDeaf) || (isCaller && isMute)) outward.hold()
    else outward.release()
  }
}

/** The node may be killed while it is cut off, as at the end of a test. It then has no connections. */
function connectionsUnlessEnded(pid: number): Set<string> {
  try {
    return connectionsOf(pid)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ESRCH') return new Set()
    throw error
  }
}

/** Connections of a process, as `own port>other port`. All nodes have one address, so only this shows which dialled. */
function connectionsOf(pid: number): Set<string> {
  const open = new Set(readdirSync(`/proc/${pid}/fd`).map((fd) => targetOf(`/proc/${pid}/fd/${fd}`)))
  const portOf = (address = '') => Number.parseInt(address.slice(-4), 16)
  const rows = readFileSync(`/proc/${pid}/net/tcp`, 'utf8')
    .split('\n')
    // State 01 is ESTABLISHED.
    .filter((line) => line.includes(' 01 '))
    .map((line) => line.trim().split(/ +/))
  return new Set(
    rows.filter((row) => open.has(`socket:[${row[9]}]`)).map((row) => `${portOf(row[1])}>${portOf(row[2])}`),
  )
}

/** Null when the descriptor was closed meanwhile. */
function targetOf(link: string): string | null {
  try {
    return readlinkSync(link)
  } catch {
    return null
  }
}

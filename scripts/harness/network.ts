// A network on loopback that can cut off one node, without privileges. Peers dial a relay in front of each node. A cut
// holds back bytes and closes, as TCP does while packets are lost.

import { once } from 'node:events'
import { readdirSync, readlinkSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

export interface Cut {
  /** The node's process, and the port of its relay. */
  readonly pid: number
  readonly port: number
  /** `deaf`: the node hears nothing, but is heard. `mute`: it hears, but is not heard. */
  readonly kind: 'isolated' | 'deaf' | 'mute'
}

interface Connection {
  readonly port: number
  readonly caller: Socket
  readonly outward: Direction
  readonly back: Direction
  /**
   * The inode of the caller's socket, or undefined until it has been looked up. All nodes share one IP address, so the
   * relay identifies the calling node by finding this inode among its open files.
   */
  inode?: string | undefined
}

export class Network {
  readonly #servers: Server[] = []
  readonly #connections = new Set<Connection>()
  #cut: Cut | null = null
  #isIdentifying = false

  /** Passes connections to `port` on to `nodePort`. */
  async relay(port: number, nodePort: number): Promise<void> {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (caller) => {
      const node = connect({ host: '127.0.0.1', port: nodePort, noDelay: true, allowHalfOpen: true })
      const connection = { port, caller, outward: new Direction(caller, node), back: new Direction(node, caller) }
      this.#connections.add(connection)
      for (const socket of [caller, node]) {
        socket.on('close', () => caller.destroyed && node.destroyed && this.#connections.delete(connection))
      }
      judge([connection], this.#cut)
      if (!this.#isIdentifying) void this.#identifyCallers()
    })
    this.#servers.push(server)
    await once(server.listen(port, '127.0.0.1'), 'listening')
  }

  /**
   * Runs in the background, because a busy machine takes seconds to list its sockets, and the relays of the healthy
   * nodes must not stall. The list can miss a socket while others open and close, so it is read until all are found.
   */
  async #identifyCallers(): Promise<void> {
    this.#isIdentifying = true
    const unknown = () => [...this.#connections].filter(({ inode, caller }) => inode === undefined && !caller.destroyed)
    while (unknown().length > 0 && this.#servers.some(({ listening }) => listening)) {
      await sleep(200)
      const asked = unknown()
      const inodes = await socketInodes()
      for (const one of asked) one.inode = inodes.get(`${one.caller.remotePort}>${one.port}`)
      judge(asked, this.#cut)
    }
    this.#isIdentifying = false
  }

  cut(cut: Cut): void {
    this.#cut = cut
    judge(this.#connections, cut)
  }

  heal(): void {
    this.#cut = null
    for (const { outward, back } of this.#connections) {
      outward.setHeld(false)
      back.setHeld(false)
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

  setHeld(isHeld: boolean): void {
    const waiting = this.#held ?? []
    this.#held = isHeld ? waiting : null
    if (!isHeld) for (const deliver of waiting) deliver()
  }

  #pass(deliver: () => void): void {
    if (this.#held === null) deliver()
    else this.#held.push(deliver)
  }
}

function judge(connections: Iterable<Connection>, cut: Cut | null): void {
  if (cut === null) return
  const files = openFilesOf(cut.pid)
  const [isDeaf, isMute] = [cut.kind !== 'mute', cut.kind !== 'deaf']
  for (const connection of connections) {
    const { port, inode, outward, back } = connection
    if (port === cut.port) {
      outward.setHeld(isDeaf)
      back.setHeld(isMute)
      continue
    }
    // Until the caller is identified, assume that it is the node that is cut off.
    const mayBeCaller = inode === undefined || files.has(`socket:[${inode}]`)
    outward.setHeld(mayBeCaller && isMute)
    back.setHeld(mayBeCaller && isDeaf)
  }
}

/** The inodes of all TCP sockets of the machine, by `own port>other port`. */
async function socketInodes(): Promise<Map<string, string | undefined>> {
  const portOf = (address = '') => Number.parseInt(address.slice(-4), 16)
  const rows = (await readFile('/proc/net/tcp', 'utf8')).split('\n').map((line) => line.trim().split(/ +/))
  return new Map(rows.map((row) => [`${portOf(row[1])}>${portOf(row[2])}`, row[9]]))
}

/** The node may be killed while it is cut off, as at the end of a test. It then has no files. */
function openFilesOf(pid: number): Set<string | null> {
  try {
    return new Set(readdirSync(`/proc/${pid}/fd`).map((fd) => targetOf(`/proc/${pid}/fd/${fd}`)))
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ESRCH') return new Set()
    throw error
  }
}

/** Null when the descriptor was closed meanwhile. */
function targetOf(link: string): string | null {
  try {
    return readlinkSync(link)
  } catch {
    return null
  }
}

// Keeps the addresses of a host name up to date, and reports each open connection whose address the name has left.
// A name server that fails or is slow changes nothing: connections stay open, and new ones use the last addresses.

import dns, { type LookupAddress } from 'node:dns'
import { isIP, type LookupFunction, type Socket } from 'node:net'

/** Starts a timer that keeps no process alive, and returns the function that cancels it. */
export type BackgroundTimer = (delayMs: number, act: () => void) => () => void

const lookupEveryMs = 10_000
/** A working name server answers sooner. A shorter wait would send requests to addresses that are outdated. */
const lookupPatienceMs = 2000

/** All connections of a process share these, because a look-up without an answer occupies a thread for long. */
const hostNames = new Map<string, HostName>()

/** Null for an IP address and for `localhost`, which cannot move. */
export function hostNameOf(host: string, after: BackgroundTimer): HostName | null {
  if (isIP(host) !== 0 || host === 'localhost') return null
  const hostName = hostNames.get(host) ?? new HostName(host, after)
  hostNames.set(host, hostName)
  return hostName
}

/** A look-up that gives these addresses for every name. */
export function fixedLookup(addresses: readonly string[]): LookupFunction {
  const found = addresses.map((address) => ({ address, family: isIP(address) }))
  return (_name, { all }, callback) => {
    const { address, family } = found[0] as LookupAddress
    void Promise.resolve().then(() => (all ? callback(null, found) : callback(null, address, family)))
  }
}

export class HostName {
  readonly #name: string
  readonly #after: BackgroundTimer
  readonly #connections = new Set<{ readonly address: string; readonly moved: () => void }>()
  /** Empty before the first answer, and after the name server has said that the name does not exist. */
  #addresses: readonly string[] = []
  /** The look-up in progress. It resolves early if it is slow, and `#addresses` can stand in for its answer. */
  #asking: Promise<Error | null> | null = null
  #cancelTimer = () => {}

  constructor(name: string, after: BackgroundTimer) {
    this.#name = name
    this.#after = after
  }

  /** The option `lookup` for a new connection. Without any address, it fails with the system's error. */
  readonly lookup: LookupFunction = (name, options, callback) => {
    void this.#ask().then((error) => {
      if (this.#addresses.length === 0) callback(error, [])
      else fixedLookup(this.#addresses)(name, options, callback)
    })
  }

  /** Calls `moved` once, if the name leaves the address of this socket while the socket is open. */
  follow(socket: Socket, moved: () => void): void {
    if (socket.connecting) {
      socket.once('connect', () => this.follow(socket, moved))
      return
    }
    const address = socket.remoteAddress
    // The socket of a mock has never looked the name up.
    if (socket.destroyed || address === undefined || this.#addresses.length === 0) return
    const connection = { address, moved }
    this.#connections.add(connection)
    if (this.#connections.size === 1) this.#plan()
    socket.once('close', () => {
      this.#connections.delete(connection)
      if (this.#connections.size === 0) this.#cancelTimer()
    })
  }

  #plan(): void {
    this.#cancelTimer()
    if (this.#connections.size > 0) this.#cancelTimer = this.#after(lookupEveryMs, () => void this.#ask())
  }

  #ask(): Promise<Error | null> {
    this.#asking ??= new Promise((resolve) => {
      const cancel = this.#after(lookupPatienceMs, () => this.#addresses.length > 0 && resolve(null))
      // node:net gives the same hints.
      const hints = process.platform === 'win32' ? 0 : dns.ADDRCONFIG
      const take = (error: NodeJS.ErrnoException | null, found: readonly LookupAddress[]) => {
        cancel()
        this.#asking = null
        if (error === null) this.#resolved(found.map(({ address }) => address))
        else if (error.code === 'ENOTFOUND') this.#addresses = []
        this.#plan()
        resolve(error)
      }
      // A replacement of `lookup` may answer before `#asking` is set.
      dns.lookup(this.#name, { all: true, hints }, (error, found) => {
        void Promise.resolve().then(() => take(error, found))
      })
    })
    return this.#asking
  }

  #resolved(addresses: readonly string[]): void {
    this.#addresses = addresses
    for (const connection of this.#connections) {
      if (addresses.includes(connection.address)) continue
      this.#connections.delete(connection)
      connection.moved()
    }
  }
}

// Connections that wait for something, limited in number. Beyond the limit, the address with the most connections loses
// its oldest one. So one address cannot keep others out.

export class PendingConnections {
  readonly #maxConnections: number
  /** Functions that drop a connection, oldest first, by address. */
  readonly #byAddress = new Map<string, Set<() => void>>()
  #size = 0

  constructor(maxConnections: number) {
    this.#maxConnections = maxConnections
  }

  /** Returns a function to call when the connection no longer waits. Calling it again has no effect. */
  enter(address: string, drop: () => void): () => void {
    this.#byAddress.getOrInsert(address, new Set()).add(drop)
    this.#size++
    if (this.#size > this.#maxConnections) this.#dropOne()
    return () => this.#leave(address, drop)
  }

  dropAll(): void {
    while (this.#size > 0) this.#dropOne()
  }

  #dropOne(): void {
    let address = ''
    let most: ReadonlySet<() => void> = new Set()
    for (const [each, connections] of this.#byAddress) {
      if (connections.size > most.size) {
        address = each
        most = connections
      }
    }
    const [oldest] = most
    if (oldest === undefined) return
    this.#leave(address, oldest)
    oldest()
  }

  #leave(address: string, drop: () => void): void {
    const same = this.#byAddress.get(address)
    if (same?.delete(drop) !== true) return
    this.#size--
    if (same.size === 0) this.#byAddress.delete(address)
  }
}

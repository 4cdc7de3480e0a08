// Remembers the addresses of the members' host names, also across restarts. While the name server fails, a node dials
// the last known address, so that it stays in its cluster. An outdated address is safe, because the handshake checks
// which node answers. A name that the name server does not know has no address.

import type { LookupAddress } from 'node:dns'
import type { LookupFunction } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { parseAddress } from '../../config/address.ts'
import type { Caches } from '../../node/ports.ts'
import type { Journal } from './journal.ts'

const cacheName = 'host-names'
/** A name server that is down may not answer for many seconds. An attempt to connect ends long before that. */
const patienceMs = 300
/** More than the members of any cluster. */
const maxNames = 256

export class HostNames {
  readonly #lookup: LookupFunction
  readonly #journal: Journal
  readonly #caches: Caches | undefined
  readonly #addresses: Map<string, readonly LookupAddress[]>
  /** The error code of each name whose last look-up has failed. */
  readonly #failures = new Map<string, string>()
  #saved = Promise.resolve()

  constructor(lookup: LookupFunction, journal: Journal, caches?: Caches) {
    this.#lookup = lookup
    this.#journal = journal
    this.#caches = caches
    const found = caches?.found(cacheName) as { names: [string, LookupAddress[]][] } | null | undefined
    this.#addresses = new Map(found?.names)
  }

  /** Says that the host name in this address does not resolve. Null when it does. */
  failureOf(address: string): string | null {
    const name = parseAddress(address)?.host ?? ''
    const code = this.#failures.get(name)
    return code === undefined ? null : `${name} does not resolve (${code})`
  }

  readonly lookup: LookupFunction = (name, options, callback) => {
    let isAnswered = false
    const answer = (error: NodeJS.ErrnoException | null) => {
      const addresses = this.#addresses.get(name) ?? []
      const [first] = addresses
      if (isAnswered || (first === undefined && error === null)) return
      isAnswered = true
      if (first === undefined) callback(error, [])
      else if (options.all) callback(null, [...addresses])
      else callback(null, first.address, first.family)
    }
    const patience = setTimeout(answer, patienceMs, null).unref()
    this.#lookup(name, options, (error, found, family = 0) => {
      clearTimeout(patience)
      if (error !== null) this.#failed(name, error.code ?? 'an unknown error')
      else this.#resolved(name, typeof found === 'string' ? [{ address: found, family }] : found)
      answer(error)
    })
  }

  #resolved(name: string, addresses: readonly LookupAddress[]): void {
    this.#failures.delete(name)
    this.#journal.forget(name)
    const isKnown = isDeepStrictEqual(new Set(addresses), new Set(this.#addresses.get(name)))
    setNewest(this.#addresses, name, addresses)
    if (!isKnown) this.#save()
  }

  #failed(name: string, code: string): void {
    setNewest(this.#failures, name, code)
    if (code === 'ENOTFOUND' && this.#addresses.delete(name)) this.#save()
    if (!this.#addresses.has(name)) return
    const sentence = `Cannot resolve ${name} (${code}), so this node dials its last known address. Check the name server`
    this.#journal.warn(name, code, { host: name }, sentence)
  }

  #save(): void {
    this.#saved = this.#saved.then(() => this.#caches?.save(cacheName, { names: [...this.#addresses] }))
  }

  /** Resolves when all addresses so far are saved. Later ones are not, because the node gives up its data directory. */
  close(): Promise<void> {
    const saved = this.#saved
    this.#saved = new Promise(() => {})
    return saved
  }
}

/** Sets the value, and drops the name that was set longest ago if there are too many. */
function setNewest<T>(map: Map<string, T>, name: string, value: T): void {
  map.delete(name)
  map.set(name, value)
  const [oldest = name] = map.keys()
  if (map.size > maxNames) map.delete(oldest)
}

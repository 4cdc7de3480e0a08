// Chooses the node for each request. A client with several addresses uses one node until that fails, and then the next.
//
// A frozen node, or one that is cut off from its peers, does not fail: it keeps requests waiting. A healthy node may do
// the same, for a watch or a long search. So while requests wait, the client asks their node for the leader. It ends
// them only if that node names none, twice, while another node does. Their callers then repeat them there.

import { nowMs } from '../clock.ts'
import { tokenOfService } from '../credential.ts'
import type { SidecarError } from '../error.ts'
import { addressesOf, withoutPassword } from './addresses.ts'
import { sendOver } from './http.ts'
import { LimitedSignal } from './limited-signal.ts'
import { isTransient } from './retries.ts'
import type { Endpoint, Fetch } from './send.ts'
import { pause } from './waiting.ts'

interface NodeOptions {
  readonly url?: string | readonly string[]
  readonly sharedListener?: boolean
  readonly token?: string
  readonly fetch?: Fetch
}

/** `leaderless`: it answers, but cannot serve most calls. */
type Health = 'serving' | 'leaderless' | 'silent'

const checkEveryMs = 1000
/** Requests that are younger cause no question. */
const slowMs = 500
const answerWithinMs = 1000

export class Nodes {
  readonly all: readonly Endpoint[]
  readonly first: Endpoint
  readonly areSeveral: boolean
  /**
   * The only node that may wait for a delivery. After a delivery to the listener of another node, the caller would not
   * find its write in its own database. Undefined if all nodes share one listener.
   */
  readonly ofListener: Endpoint | undefined
  readonly #closing: AbortSignal
  #current: Endpoint
  /** For each node that is being checked: the requests that may be ended, with their start. Oldest first. */
  readonly #waiting = new Map<Endpoint, Map<LimitedSignal, number>>()
  #choosing: Promise<Endpoint> | null = null

  /** `closing` closes all connections. */
  constructor(options: NodeOptions, closing: AbortSignal) {
    this.all = addressesOf(options.url).map((url) => nodeAt(url, options, closing))
    this.first = this.all[0] as Endpoint
    this.areSeveral = this.all.length > 1
    this.ofListener = options.sharedListener === true ? undefined : this.first
    this.#current = this.first
    this.#closing = closing
  }

  get current(): Endpoint {
    return this.#current
  }

  /** All other nodes, beginning with the next one. */
  after(node: Endpoint): readonly Endpoint[] {
    const at = this.all.indexOf(node)
    return [...this.all.slice(at + 1), ...this.all.slice(0, at)]
  }

  /** Many requests fail together, and only the first of them moves the client on. */
  leave(node: Endpoint): void {
    if (node === this.#current) this.#current = this.after(node)[0] ?? node
  }

  returnToFirst(): void {
    this.#current = this.first
  }

  noteFailure(node: Endpoint, error: SidecarError): void {
    if (this.mayHelp(error)) this.leave(node)
  }

  /** Whether another node may do better. A client that must slow down should not carry its load elsewhere. */
  mayHelp(error: SidecarError): boolean {
    return this.areSeveral && (error.code === 'set-aside' || (isTransient(error) && error.status !== 429))
  }

  /** For a request that gets no second chance: a node that serves now, or else one that answers. Never rejects. */
  choose(): Promise<Endpoint> {
    if (!this.areSeveral) return Promise.resolve(this.first)
    this.#choosing ??= this.#best([this.#current, ...this.after(this.#current)]).then((best) => {
      this.#choosing = null
      this.#current = best?.node ?? this.#current
      return this.#current
    })
    return this.#choosing
  }

  /** Ends the request if its node stops serving while another one serves. Call the result when the request is over. */
  guard(node: Endpoint, request: LimitedSignal): () => void {
    const requests = this.#waiting.get(node) ?? new Map<LimitedSignal, number>()
    requests.set(request, nowMs())
    if (!this.#waiting.has(node)) void this.#check(node, requests)
    return () => requests.delete(request)
  }

  async #check(node: Endpoint, requests: Map<LimitedSignal, number>): Promise<void> {
    this.#waiting.set(node, requests)
    while (requests.size > 0 && !this.#closing.aborted) {
      await pause(checkEveryMs)
      const [oldestMs = nowMs()] = requests.values()
      if (nowMs() - oldestMs < slowMs || (await this.#healthOf(node)) === 'serving') continue
      const other = await this.#best(this.after(node))
      // An election may have ended meanwhile, or this process may have been too busy to read the first answer.
      if (other?.health !== 'serving' || (await this.#healthOf(node)) === 'serving') continue
      this.#current = other.node
      for (const request of requests.keys()) request.expire()
      requests.clear()
    }
    this.#waiting.delete(node)
  }

  /** Null when none of them answers. */
  async #best(nodes: readonly Endpoint[]): Promise<{ readonly node: Endpoint; readonly health: Health } | null> {
    let best = null
    for (const node of nodes) {
      const health = await this.#healthOf(node)
      if (health === 'serving') return { node, health }
      if (health === 'leaderless') best ??= { node, health }
    }
    return best
  }

  async #healthOf({ send, authorization }: Endpoint): Promise<Health> {
    const limited = new LimitedSignal(this.#closing)
    try {
      limited.limit(answerWithinMs)
      // A connection of its own does not wait in line with the calls.
      const response = await send('/v1/leader', { method: 'GET', headers: { ...authorization } }, limited, 'stream')
      await response.text()
      // After any other refusal, such as that of a token, the call itself gets the cause.
      return response.status < 500 ? 'serving' : response.status === 503 ? 'leaderless' : 'silent'
    } catch {
      return 'silent'
    } finally {
      limited.release()
    }
  }
}

function nodeAt(url: string, { fetch, token: given }: NodeOptions, closing: AbortSignal): Endpoint {
  if (fetch !== undefined && url.startsWith('unix:'))
    throw new TypeError('Cannot reach a unix socket with `fetch`: leave out one of them')
  const address = withoutPassword(url)
  // A password in the URL needs the same header.
  const token = given ?? (address === url ? tokenOfService() : undefined)
  return {
    address,
    authorization: token === undefined ? {} : { authorization: `Bearer ${token}` },
    send:
      fetch === undefined ? sendOver(url, closing) : (path, init, { signal }) => fetch(url + path, { ...init, signal }),
  }
}

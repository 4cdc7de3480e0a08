// An application in the test process, built with the client's `createHooks`. Its state is the list of applied commands,
// and survives its sidecar. A test can pause it, make it unhealthy, or delete its state.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createHooks, type Hooks, type LeadershipChange, PoisonCommand } from '../../../src/client/hooks.ts'

export interface Effect {
  readonly index: number
  readonly key: string | null
  readonly command: unknown
}

/** Result of a command: the number of effects so far. A command that is applied twice would therefore show. */
export interface EffectResult {
  readonly count: number
}

export interface News extends LeadershipChange {
  /** Index of the last applied command when the event arrived. */
  readonly position: number
}

/** A command that the applications of these nodes always reject. */
export interface Refused {
  readonly refusedBy: readonly string[]
}

export interface ApplicationOptions {
  /** Id of the application's node. */
  readonly id: string
  /** Secret for checking signatures. */
  readonly secret?: string
  readonly isHealthy?: boolean
}

export class HookedApplication {
  /** URL of the hooks. */
  readonly url: string
  readonly news: News[] = []
  /** Method and name of every hook call, including calls with an invalid signature. */
  readonly calls: string[] = []
  restores = 0
  /** Whether `GET /healthz` answers 200. */
  isHealthy: boolean
  /** False simulates a later release, which accepts every command. */
  refusesAnything = true
  readonly #id: string
  readonly #server: Server
  readonly #hooks: Hooks
  #effects: Effect[] = []
  #position = 0
  #held: Promise<void> | null = null

  private constructor(server: Server, port: number, { id, secret, isHealthy = true }: ApplicationOptions) {
    this.#id = id
    this.#server = server
    this.isHealthy = isHealthy
    this.url = `http://127.0.0.1:${port}/raft`
    this.#hooks = createHooks({
      apply: (command, { index, key }) => this.#apply({ index, key, command }),
      position: () => this.#position,
      snapshot: () => this.#effects,
      restore: async (state, position) => {
        this.#effects = await state.json<Effect[]>()
        this.#position = position
        this.restores++
      },
      leadership: (change) => {
        this.news.push({ ...change, position: this.#position })
      },
      ...(secret === undefined ? {} : { secret }),
    })
    server.on('request', (request, response) => this.#serve(request, response))
  }

  static async start(options: ApplicationOptions): Promise<HookedApplication> {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const address = server.address()
    assert(typeof address === 'object' && address !== null)
    return new HookedApplication(server, address.port, options)
  }

  get effects(): readonly Effect[] {
    return this.#effects
  }

  get position(): number {
    return this.#position
  }

  /** Pauses the application until the returned function is called. */
  hold(): () => void {
    let release = () => {}
    this.#held = new Promise((resolve) => {
      release = resolve
    })
    return () => {
      this.#held = null
      release()
    }
  }

  /** Deletes the state, as a restart does when an application keeps it in memory. */
  forget(): void {
    this.#effects = []
    this.#position = 0
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections()
    this.#server.close()
    await once(this.#server, 'close')
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    if (request.url === '/healthz') {
      response.writeHead(this.isHealthy ? 200 : 503).end()
      return
    }
    this.calls.push(`${request.method} ${request.url?.replace('/raft/', '')}`)
    void this.#hooks(request, response)
  }

  async #apply(effect: Effect): Promise<EffectResult> {
    await this.#held
    const { refusedBy = [] } = effect.command as Partial<Refused>
    if (this.refusesAnything && refusedBy.includes(this.#id)) throw new PoisonCommand('no such account')
    this.#effects.push(effect)
    this.#position = effect.index
    return { count: this.#effects.length }
  }
}

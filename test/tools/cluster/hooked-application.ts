// An application in the test process, built with the client's `createHooks`. Its state is the list of applied commands,
// and survives its sidecar. A test can pause it, make it unhealthy, or delete its state.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { appSecret } from '../../../scripts/harness/app-secret.ts'
import { type ApplicationCluster, type Place, startCluster } from '../../../scripts/harness/application-cluster.ts'
import { createHooks, type Hooks, type LeadershipChange, PoisonCommand } from '../../../src/js/client/hooks.ts'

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
  /** Secret for checking signatures. Default: the one that the harness gives to nodes. */
  readonly secret?: string
  readonly isHealthy?: boolean
}

export class HookedApplication {
  readonly news: News[] = []
  /** Method and name of every hook call, including calls with an invalid signature. */
  readonly calls: string[] = []
  restores = 0
  /** Whether `GET /healthz` answers 200. */
  isHealthy: boolean
  /** False simulates a later release, which accepts every command. */
  refusesAnything = true
  readonly #id: string
  readonly #port: number
  readonly #server = createServer((request, response) => this.#serve(request, response))
  readonly #hooks: Hooks
  #effects: Effect[] = []
  #position = 0
  #held: Promise<void> | null = null

  constructor({ id, port }: Place, { secret = appSecret, isHealthy = true }: ApplicationOptions = {}) {
    this.#id = id
    this.#port = port
    this.isHealthy = isHealthy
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
      secret,
    })
  }

  async start(): Promise<void> {
    await once(this.#server.listen(this.#port, '127.0.0.1'), 'listening')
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

  async stop(): Promise<void> {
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

export type HookedCluster = ApplicationCluster<HookedApplication>
export type HookedNode = HookedCluster['nodes'][number]

export function startHooked(env: (id: string) => Record<string, string> = () => ({})): Promise<HookedCluster> {
  return startCluster({ env, application: (place) => new HookedApplication(place) })
}

/** Asserts that every application has applied everything committed so far, with the same effects. */
export async function assertWhole({ nodes }: HookedCluster): Promise<void> {
  await Promise.all(nodes.map(({ client }) => client.barrier()))
  for (const { id, application } of nodes)
    assert.deepEqual(application.effects, nodes[0].application.effects, `${id} and n1`)
}

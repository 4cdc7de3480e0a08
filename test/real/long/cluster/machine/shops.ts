// The processes of shop.ts beside the sidecars of a stage, and the customers that call them.

import { setTimeout } from 'node:timers/promises'
import { compileText } from '../../../../../scripts/build/compile.ts'
import { appSecret } from '../../../../../scripts/harness/app-secret.ts'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { Subprocess } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import type { Stage } from '../../../../tools/cluster/machine/stage.ts'
import type { Random } from '../../../../tools/random.ts'

export class Shops {
  readonly #stage: Stage
  readonly #program: string
  readonly #ports: readonly number[]
  readonly #children: ReadonlyMap<string, Subprocess>

  private constructor(stage: Stage, program: string, ports: readonly number[]) {
    this.#stage = stage
    this.#program = program
    this.#ports = ports
    this.#children = new Map(stage.ids.map((id) => [id, new Subprocess(`the shop ${id}`)]))
  }

  static async prepare(stage: Stage): Promise<Shops> {
    const program = await compileText('machine-shop', "import './test/real/long/cluster/machine/shop.ts'")
    return new Shops(stage, program, await freePorts(stage.ids.length))
  }

  /** Does nothing if the process runs. */
  start(id: string): void {
    if (this.#children.get(id)?.isRunning) return
    const { apiUrl, env: settings } = this.#stage.processes.get(id)
    const env = {
      RAFT_SIDECAR_URL: apiUrl,
      RAFT_APP_URL: settings.APP_URL,
      APP_SECRET: appSecret,
      PORT: `${this.#portOf(id)}`,
    }
    this.#children.get(id)?.run([process.execPath, this.#program], { env })
  }

  async kill(id: string): Promise<void> {
    await this.#children.get(id)?.stop()
  }

  /** What the processes have printed, and exits that the test did not cause. */
  get surprises(): readonly string[] {
    return [...this.#children.values()].flatMap(({ log, surprises }) => [...log, ...surprises])
  }

  /** Null when the outcome is unknown. */
  async attempt<Value>(id: string, request: { call: string; args?: unknown; key?: string }) {
    const init = { method: 'POST', body: JSON.stringify(request) }
    return await fetch(`http://127.0.0.1:${this.#portOf(id)}`, init)
      .then((response) => response.json() as Promise<{ readonly value: Value }>)
      .catch(() => null)
  }

  /** Only for calls that may be repeated. */
  async call<Value>(id: string, call: string, args?: unknown): Promise<Value> {
    return (await until(`${id} to answer ${call}`, () => this.attempt<Value>(id, { call, args }))).value
  }

  #portOf(id: string): number {
    return this.#ports[this.#stage.ids.indexOf(id)] as number
  }
}

/** Each shop has two customers. One repeats its order with a key at any shop, and the other sends it only once. */
export class Customers {
  /** The result of each order that was answered. */
  readonly answers = new Map<string, number>()
  /** The shop that gave each answer, in order. */
  readonly answeredBy: string[] = []
  readonly #shops: Shops
  readonly #ids: readonly string[]
  readonly #random: Random
  #orders = 0
  #running: Promise<unknown> | null = null
  #isStopping = false

  constructor(shops: Shops, ids: readonly string[], random: Random) {
    this.#shops = shops
    this.#ids = ids
    this.#random = random
  }

  start(): void {
    this.#isStopping = false
    this.#running = Promise.all(this.#ids.flatMap((id) => [this.#order(id, true), this.#order(id, false)]))
  }

  /** Waits for the calls in progress. */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#running
  }

  /** Waits for so many further answers, of any shop or of this one. */
  async served(count: number, by?: string): Promise<void> {
    const from = this.answeredBy.length
    const countNew = () => this.answeredBy.slice(from).filter((id) => id === (by ?? id)).length
    await until(`${count} answers of ${by ?? 'any shop'}`, () => countNew() >= count)
  }

  async #order(home: string, repeats: boolean): Promise<void> {
    while (!this.#isStopping) {
      const args = { id: `o${this.#orders++}`, afterMs: this.#random.integer(3000) }
      const request = { call: 'place', args, ...(repeats && { key: args.id }) }
      for (let shop = home; !this.#isStopping; shop = this.#random.pick(this.#ids)) {
        const answer = await this.#shops.attempt<number>(shop, request)
        if (answer !== null) {
          this.answers.set(args.id, answer.value)
          this.answeredBy.push(shop)
        }
        // The pause limits the load, so that restarted processes get a processor.
        await setTimeout(this.#random.integer(300))
        if (answer !== null || !repeats) break
      }
    }
  }
}

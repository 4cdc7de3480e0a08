// What a scenario works with, and the function that runs scenarios. They run at the same time, and share one node and
// one driver unless they start their own. They look at the cluster through its HTTP API, and not through the client.
// `SCENARIO=words npm test -- languages/go.test` runs only those with these words in their titles.

import assert from 'node:assert/strict'
import { after, before, describe, it, type TestContext } from 'node:test'
import { type ClusterOptions, ClusterProcesses } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { exactJson } from '../../../src/js/client/exact-json.ts'
import type { Language } from './languages.ts'
import { type Call, Driver, type Fields, type Scope } from './protocol.ts'

/** By title. A title that begins with names, such as "python: " or "typescript, go: ", is for these languages only. */
export type Scenarios = Readonly<Record<string, (scene: Scene) => Promise<void>>>

type Launch = (env?: Readonly<Record<string, string>>) => Driver

export class Scene {
  readonly t: TestContext
  /** The name of the scenario's queue, lock and schedule, and the prefix of its keys. */
  readonly name: string
  /** The node that `ask` asks, and that new drivers connect to. */
  url: string
  /** The driver that `call` uses. */
  driver: Driver
  readonly #launch: Launch

  constructor(t: TestContext, name: string, url: string, driver: Driver, launch: Launch) {
    this.t = t
    this.name = name
    this.url = url
    this.driver = driver
    this.#launch = launch
  }

  /** Starts a driver of this scenario's own, which `call` uses from now on. */
  async start(options: Fields = { url: this.url }, env?: Readonly<Record<string, string>>): Promise<Driver> {
    const driver = this.#launch(env)
    this.t.after(() => driver.signal('SIGKILL'))
    await driver.call('connect', options)
    this.driver = driver
    return driver
  }

  /** Starts nodes of this scenario's own. `ask` asks the first from now on. */
  async startCluster(options: ClusterOptions): Promise<ClusterProcesses> {
    const cluster = await ClusterProcesses.start(options)
    this.t.after(() => cluster.close())
    this.url = cluster.get('n1').apiUrl
    return cluster
  }

  call<Value = Fields>(call: string, args?: Fields): Promise<Value> {
    return this.driver.call(call, args)
  }

  /** Makes a call of the scenario's queue. */
  queue<Value = Fields>(call: string, args?: Fields): Promise<Value> {
    return this.call(call, { queue: this.name, ...args })
  }

  add(id: string, options?: Fields, data: unknown = id): Promise<Fields> {
    return this.queue('add', { data, options: { id, ...options } })
  }

  work(args?: Fields): Call {
    return this.driver.begin('work', { queue: this.name, ...args })
  }

  /** Adds the job `a`, and starts a worker that runs it. */
  async running(options?: Fields, args?: Fields): Promise<{ readonly worker: Call; readonly attempt: Scope }> {
    await this.add('a', options)
    const worker = this.work(args)
    return { worker, attempt: await worker.next() }
  }

  lock(args?: Fields): Call<unknown> {
    return this.driver.begin('lock', { name: this.name, ...args })
  }

  async ask(path: string, method = 'GET', value?: unknown): Promise<Fields> {
    const headers = { 'content-type': 'application/json' }
    const body = value === undefined ? {} : { body: exactJson.stringify(value) ?? '', headers }
    const response = await fetch(`${this.url}/v1/${path}`, { method, ...body })
    const text = await response.text()
    assert.ok(response.ok || method === 'GET', text)
    return exactJson.parse(text) as Fields
  }

  job(id: string): Promise<Fields> {
    return this.ask(`jobs/${this.name}/${encodeURIComponent(id)}`)
  }

  jobWhen(id: string, state: string): Promise<Fields> {
    return until(`the job ${id} to be ${state}`, () => this.job(id).then((job) => job.state === state && job))
  }

  key(key: string): Promise<Fields> {
    return this.ask(`kv/${encodeURIComponent(key)}`)
  }

  async heldLock(): Promise<Fields | undefined> {
    return ((await this.ask(`locks?prefix=${this.name}`)).locks as Fields[])[0]
  }

  async hasSlots(slots: number): Promise<void> {
    await until(`${slots} slots`, async () => (await this.ask(`queues/${this.name}`)).slots === slots)
  }

  /** Waits until this much time has passed in the cluster. */
  async outlast(durationMs: number): Promise<void> {
    await this.ask(`kv/timer-${this.name}?ttl=${durationMs}ms`, 'PUT', 0)
    await until(async () => (await this.key(`timer-${this.name}`)).code === 'key-not-found')
  }
}

/** Compares the expected fields, also of each item of a list. A missing field equals null, false, 0 and "". */
export function assertHas(actual: unknown, expected: Fields | readonly Fields[]): void {
  function pick(from: unknown, fields: Fields = {}): Fields {
    assert.ok(typeof from === 'object' && from !== null, `Expected an object, and got ${from}`)
    const missing = (value: unknown) => (value ? undefined : value)
    return Object.fromEntries(
      Object.entries(fields).map(([name, value]) => [name, (from as Fields)[name] ?? missing(value)]),
    )
  }
  const picked = Array.isArray(expected)
    ? (actual as unknown[]).map((item, at) => pick(item, expected[at]))
    : pick(actual, expected as Fields)
  assert.deepEqual(picked, expected)
}

export function runScenarios(language: Language, scenarios: Scenarios): void {
  describe(`the client for ${language.name}`, { skip: language.whyNot(), concurrency: 12 }, () => {
    let cluster: ClusterProcesses
    let launch: Launch
    let shared: Driver | undefined
    before(async () => {
      cluster = await ClusterProcesses.start({ size: 1 })
      const command = await language.prepare(cluster.directory)
      launch = (env) => new Driver(command, { ...language.env, ...env })
      shared = launch()
      await Promise.all([cluster.serve(), shared.call('connect', { url: cluster.get('n1').apiUrl })])
    })
    after(async () => {
      shared?.signal('SIGKILL')
      await cluster.close()
    })

    function isChosen(title: string): boolean {
      const [, only = ''] = /^((?:typescript|python|go)\b[a-z, ]*): /.exec(title) ?? []
      return (
        title.includes(process.env.SCENARIO ?? '') && only.split(', ').some((name) => language.name.startsWith(name))
      )
    }
    let count = 0
    for (const [title, run] of Object.entries(scenarios).filter(([title]) => isChosen(title)))
      it(title, (t) => run(new Scene(t, `s${++count}-x`, cluster.get('n1').apiUrl, shared as Driver, launch)))
  })
}

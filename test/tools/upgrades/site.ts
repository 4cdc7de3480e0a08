// Real nodes, each beside an application from applications.ts. A test moves them from one deployment to the next.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { copyFile, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { isDeepStrictEqual, promisify } from 'node:util'
import { freePorts } from '../../../scripts/harness/ports.ts'
import { ClusterProcesses, type SidecarProcess } from '../../../scripts/harness/processes.ts'
import { type Command, Subprocess } from '../../../scripts/harness/subprocess.ts'
import { until } from '../../../scripts/harness/until.ts'
import { pythonEnv } from '../apps/service-process.ts'
import { command } from '../cluster/command.ts'
import type { Source } from './applications.ts'
import { type Age, packageOf, programOf, projectWith } from './releases.ts'

type Settings = Readonly<Record<string, string>>

export interface Deployment {
  readonly nodes: Age
  readonly library: Age
  readonly source: Source
  /** Returns the settings of a node. `url` is the application on its own machine, and `firstUrl` that on the first. */
  readonly settings: (url: string, firstUrl: string) => Settings
}

interface Machine {
  readonly node: SidecarProcess
  readonly usualSettings: Settings
  readonly port: number
  readonly ordersFile: string
  application: Subprocess
  /** What the node and the application were last started with. */
  started: { node?: unknown; application?: unknown }
}

export const asHooks = (url: string) => ({ APP_URL: `${url}/raft` })
export const asListener = (url: string) => ({ APP_WEBHOOK_URL: `${url}/raft/commands` })

export class Site {
  readonly cluster: ClusterProcesses
  readonly machines: readonly [Machine, ...Machine[]]
  /** The names of the orders that the cluster has acknowledged. */
  readonly orders: string[] = []
  /** Returns the command for an order, as JSON. */
  commandOf = (name: string) => JSON.stringify({ name })
  readonly #t: TestContext

  private constructor(t: TestContext, cluster: ClusterProcesses, ports: readonly number[]) {
    this.#t = t
    this.cluster = cluster
    this.machines = cluster.sidecars.map((node, at) => ({
      node,
      usualSettings: node.env,
      port: Number(ports[at]),
      ordersFile: join(cluster.directory, `${node.id}.json`),
      application: new Subprocess(node.id),
      started: {},
    })) as [Machine, ...Machine[]]
  }

  static async prepare(t: TestContext, size = 1): Promise<Site> {
    const site = new Site(t, await ClusterProcesses.prepare({ size }), await freePorts(size))
    t.after(async () => {
      // The runner shows this only after a failure.
      for (const { node, application } of site.machines)
        t.diagnostic([node, application].map(({ log }) => log.join('').slice(-1500)).join('\n'))
      await Promise.all(site.machines.map(({ application }) => application.stop()))
      await site.cluster.close()
    })
    return site
  }

  get node(): SidecarProcess {
    return this.machines[0].node
  }

  /** Restarts only what changes, the node first. It does not wait until that works. */
  async deploy(
    { nodes, library, source, settings }: Deployment,
    machines: readonly Machine[] = this.machines,
  ): Promise<void> {
    const urlOf = ({ port }: Machine) => `http://127.0.0.1:${port}`
    for (const machine of machines) {
      const { node, port, ordersFile, started } = machine
      node.env = { ...machine.usualSettings, ...settings(urlOf(machine), urlOf(this.machines[0])) }
      const { APP_SECRET } = node.env
      const wanted = { node: [nodes, node.env], application: [library, source, APP_SECRET] }
      machine.started = wanted
      if (!isDeepStrictEqual(started.node, wanted.node)) {
        await this.cluster.kill(node.id, 'SIGTERM')
        node.log = []
        this.cluster.start(node.id, await programOf(nodes))
      }
      if (isDeepStrictEqual(started.application, wanted.application) && machine.application.isRunning) continue
      const { program, ...options } = await prepareProgram(this.#t, source, library)
      await machine.application.stop()
      machine.application = new Subprocess(`the application of ${node.id}`)
      const env = { ...options.env, APP_SECRET, RAFT_SIDECAR_URL: node.apiUrl, PORT: String(port), ORDERS: ordersFile }
      machine.application.run(program, { ...options, env })
    }
  }

  /** Proposes the next order. Returns its index, or null if the node refuses it for now. */
  async tryOrder(): Promise<number | null> {
    const name = `order-${this.orders.length}`
    const headers = { 'content-type': 'application/json', 'idempotency-key': name }
    const request = { method: 'POST', headers, body: this.commandOf(name) }
    const answer = await fetch(`${this.node.apiUrl}/v1/commands?wait=committed`, request).catch(() => null)
    const body = await answer?.json()
    if (!answer?.ok) return null
    this.orders.push(name)
    return body.index
  }

  /** Each application that a node calls gets a new order, and then has every order once. The status is good. */
  async assertWorks(): Promise<void> {
    await until('an order to be committed', () => this.tryOrder())
    for (const machine of this.machines) {
      const { node, port } = machine
      if ((node.env.APP_URL ?? node.env.APP_WEBHOOK_URL)?.includes(`:${port}/`)) {
        await until(`the order at ${node.id}`, async () =>
          (await this.held(machine)).includes(String(this.orders.at(-1))),
        )
        assert.deepEqual(await this.held(machine), this.orders)
      }
      await this.run(node, 'status', '--wait', '--delivered')
    }
  }

  /** The orders that the application of a machine has. */
  async held({ ordersFile } = this.machines[0]): Promise<readonly string[]> {
    return JSON.parse(await readFile(ordersFile, 'utf8').catch(() => '{"orders":[]}')).orders
  }

  /** Copies the database of the first machine. The returned function puts that copy back. */
  async dump(): Promise<() => Promise<void>> {
    const { ordersFile } = this.machines[0]
    await copyFile(ordersFile, `${ordersFile}.dump`)
    return () => rename(`${ordersFile}.dump`, ordersFile)
  }

  /** Runs the command line of this checkout, and rejects with its output if it fails. */
  async run(node: SidecarProcess, ...words: string[]): Promise<string> {
    const { exitCode, out, error } = await command(node, ...words)
    if (exitCode !== 0) throw new Error(`${words[0]} ended with exit code ${exitCode}: ${out}${error}`)
    return out
  }
}

/** Installs the program with this library, and returns how to run it. */
export async function prepareProgram(t: TestContext, { language, text }: Source, library: Age) {
  const cwd = await projectWith(t, library)
  const source = join(await packageOf(library), 'src')
  const env = { PATH: process.env.PATH, ...pythonEnv, PYTHONPATH: join(source, 'python') }
  const ready = (...program: Command) => ({ program, cwd, env })
  if (language === 'python') return ready('python3', '-c', text)
  await writeFile(join(cwd, language === 'go' ? 'main.go' : 'main.mjs'), text)
  if (language === 'javascript') return ready(process.execPath, 'main.mjs')
  const name = 'raft-sidecar.invalid/raftsidecar'
  await writeFile(
    join(cwd, 'go.mod'),
    `module shop\ngo 1.19\nrequire ${name} v0.0.0\nreplace ${name} => ${source}/go\n`,
  )
  await promisify(execFile)('go', ['build', '-buildvcs=false', '-o', 'shop', 'main.go'], { cwd })
  return ready(join(cwd, 'shop'))
}

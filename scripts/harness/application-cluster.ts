// Real sidecars on loopback, each with an application and a client. The caller supplies the application, which may run
// in this process or in its own. A subclass adds only the calls and checks of one application.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Client, createClient } from '../../src/js/client/client.ts'
import { freePorts } from './ports.ts'
import { type ClusterOptions, ClusterProcesses, type SidecarProcess, type Status } from './processes.ts'
import { until } from './until.ts'

export interface Application {
  /** Runs before the sidecar starts. Leave it out if the test starts the application later. */
  start?(): unknown
  stop(): unknown
  readonly isRunning?: boolean
  readonly log?: readonly string[]
  readonly surprises?: readonly string[]
}

export interface Ports {
  /** The application's port. The sidecar expects the hooks there, below /raft. */
  readonly port: number
  /** A free port, which `env` may give to STATUS_LISTEN. */
  readonly statusPort: number
}

export interface Place extends Ports {
  readonly id: string
  readonly sidecar: SidecarProcess
}

export interface ClusterNode<App> extends Place {
  readonly application: App
  readonly client: Client
}

interface Options<App> extends Partial<Omit<ClusterOptions, 'env'>> {
  readonly application: (place: Place, directory: string) => App
  readonly env?: (id: string, ports: Ports) => Readonly<Record<string, string>>
}

/** The type lets a test name the first three nodes. A smaller cluster has fewer. */
type Nodes<App> = readonly [ClusterNode<App>, ClusterNode<App>, ClusterNode<App>, ...ClusterNode<App>[]]

/** Chooses ports and directories for three nodes, or for `size`. Starts nothing yet. */
export async function prepareNodes<App>({ size = 3, founders = size, application, env, ...options }: Options<App>) {
  const free = await freePorts(2 * size)
  const portsOf = (at: number): Ports => ({ port: Number(free[at]), statusPort: Number(free[size + at]) })
  const processes = await ClusterProcesses.prepare({
    ...options,
    size,
    founders,
    env: (id, at) => ({ APP_URL: `http://127.0.0.1:${portsOf(at).port}/raft`, ...env?.(id, portsOf(at)) }),
  })
  const all = processes.sidecars.map((sidecar, at): ClusterNode<App> => {
    const place = { id: sidecar.id, sidecar, ...portsOf(at) }
    const client = createClient({ url: sidecar.apiUrl, onError() {} })
    return { ...place, client, application: application(place, processes.directory) }
  })
  return { processes, all, founders }
}

export async function startCluster<App extends Application>(options: Options<App>): Promise<ApplicationCluster<App>> {
  return await new ApplicationCluster(await prepareNodes(options)).open()
}

export class ApplicationCluster<App extends Application = Application> {
  readonly processes: ClusterProcesses
  /** The founders. `get` also finds the nodes that join later. */
  readonly nodes: Nodes<App>
  /** The ids of all nodes, including those that join later. */
  readonly ids: readonly string[]
  readonly #all: readonly ClusterNode<App>[]
  readonly #killSidecars = () => {
    for (const id of this.ids) this.processes.signal(id, 'SIGKILL')
  }

  constructor({ processes, all, founders }: Awaited<ReturnType<typeof prepareNodes<App>>>) {
    this.processes = processes
    this.nodes = all.slice(0, founders) as unknown as Nodes<App>
    this.ids = all.map(({ id }) => id)
    this.#all = all
    process.once('exit', this.#killSidecars)
  }

  /** Starts the founders, and waits until they serve and are ready. A failure closes the cluster. */
  async open(isReady: (status: Status) => unknown = () => true, program?: string): Promise<this> {
    try {
      for (const { id } of this.nodes) await this.start(id, program)
      await this.processes.leader()
      await this.allShow('that it is ready', isReady)
      return this
    } catch (error) {
      await this.close()
      throw error
    }
  }

  get(id: string): ClusterNode<App> {
    return this.#all.find((node) => node.id === id) ?? assert.fail(`There is no node ${id}`)
  }

  client(id = 'n1'): Client {
    return this.get(id).client
  }

  async leader(): Promise<ClusterNode<App>> {
    return this.get((await this.processes.leader()).id)
  }

  /** The founders, leader first. */
  async ranked(): Promise<Nodes<App>> {
    const leader = await this.leader()
    return this.nodes.toSorted((a, b) => Number(b === leader) - Number(a === leader)) as unknown as Nodes<App>
  }

  /** Starts the application and the sidecar, unless they are running. `program` is that of another release. */
  async start(id: string, program?: string): Promise<void> {
    const { application, sidecar } = this.get(id)
    if (!application.isRunning) await application.start?.()
    if (sidecar.child === null) this.processes.start(id, program)
  }

  /** Ends the sidecar and the application at the same moment, as a power cut does. */
  async kill(id: string): Promise<void> {
    await Promise.all([this.processes.kill(id), this.get(id).application.stop()])
  }

  /** Ends these sidecars together, starts them again, and waits until they serve. */
  async restartSidecars(ids: readonly string[], signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await Promise.all(ids.map((id) => this.processes.kill(id, signal)))
    for (const id of ids) this.processes.start(id)
    await this.processes.serve()
  }

  /** Waits until the status of this node meets the condition. */
  shows(id: string, what: string, holds: (status: Status) => unknown): Promise<Status> {
    return until(`${id} to show ${what}`, async () => {
      const status = await this.processes.status(id)
      return status !== null && holds(status) ? status : null
    }).catch((cause) => {
      const output = [this.get(id).sidecar.log.join('').slice(-3000), ...this.surprises].join('\n')
      throw new Error(`${id} does not show ${what}. Its last output:\n${output}`, { cause })
    })
  }

  async allShow(what: string, holds: (status: Status) => unknown): Promise<void> {
    for (const { id } of this.nodes) await this.shows(id, what, holds)
  }

  problem(id: string, name: string): Promise<Status['problems'][number]> {
    return until(`${id} to show ${name}`, async () =>
      (await this.processes.status(id))?.problems.find((problem) => problem.name === name),
    )
  }

  /** Exits that the caller did not cause. */
  get surprises(): readonly string[] {
    return [...this.processes.surprises, ...this.#all.flatMap(({ application }) => application.surprises ?? [])]
  }

  /** Ends everything, and removes the directory. */
  async close(): Promise<void> {
    await this.end()
    await this.processes.close()
  }

  /** Ends everything, and returns the directory with the data and the last output of each process. */
  async abandon(): Promise<string> {
    await this.end()
    const { directory } = this.processes
    for (const { id, sidecar, application } of this.#all) {
      await writeFile(join(directory, `${id}.sidecar.log`), sidecar.log.join(''))
      if (application.log) await writeFile(join(directory, `${id}.application.log`), application.log.join(''))
    }
    return directory
  }

  protected async end(): Promise<void> {
    await Promise.all(this.#all.map(({ client }) => client.close()))
    await this.processes.end()
    await Promise.all(this.#all.map(({ application }) => application.stop()))
    process.off('exit', this.#killSidecars)
  }
}

// Three sidecars, each with an application in the test process and a typed client.

import assert from 'node:assert/strict'
import { ClusterProcesses, type SidecarProcess } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { type Client, createClient, SidecarError } from '../../../src/client/client.ts'
import { type ApplicationOptions, HookedApplication } from './hooked-application.ts'

export interface HookedNode {
  readonly id: string
  readonly sidecar: SidecarProcess
  readonly application: HookedApplication
  readonly client: Client
}

export interface HookedClusterOptions {
  readonly env?: (id: string) => Readonly<Record<string, string>>
  readonly application?: (id: string) => Omit<ApplicationOptions, 'id'>
}

const ids = ['n1', 'n2', 'n3'] as const

export class HookedCluster {
  readonly processes: ClusterProcesses
  readonly nodes: readonly [HookedNode, HookedNode, HookedNode]

  private constructor(processes: ClusterProcesses, applications: readonly HookedApplication[]) {
    this.processes = processes
    this.nodes = processes.sidecars.map((sidecar, at) => {
      const application = applications[at]
      assert(application !== undefined)
      return { id: sidecar.id, sidecar, application, client: createClient({ url: sidecar.apiUrl }) }
    }) as [HookedNode, HookedNode, HookedNode]
  }

  static async start({ env, application }: HookedClusterOptions = {}): Promise<HookedCluster> {
    const applications = await Promise.all(ids.map((id) => HookedApplication.start({ id, ...application?.(id) })))
    const processes = await ClusterProcesses.start({
      size: 3,
      env: (id, at) => ({ APP_URL: applications[at]?.url ?? '', ...env?.(id) }),
    })
    const cluster = new HookedCluster(processes, applications)
    await processes.serve()
    return cluster
  }

  /** Returns the nodes, leader first. */
  async ranked(): Promise<[HookedNode, HookedNode, HookedNode]> {
    const { id } = await this.processes.leader()
    return [...this.nodes].sort((a, b) => Number(b.id === id) - Number(a.id === id)) as [
      HookedNode,
      HookedNode,
      HookedNode,
    ]
  }

  /** Kills these sidecars at once, starts them again, and waits until they serve. */
  async restart(nodes: readonly HookedNode[], signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await Promise.all(nodes.map(({ id }) => this.processes.kill(id, signal)))
    for (const { id } of nodes) this.processes.start(id)
    await this.processes.serve()
  }

  /** Asserts that every application has applied everything committed so far, with the same effects. */
  async isWhole(): Promise<void> {
    await Promise.all(this.nodes.map(({ client }) => client.barrier()))
    const [first, ...others] = this.nodes
    for (const { id, application } of others) {
      assert.deepEqual(application.effects, first.application.effects, `${id} and ${first.id}`)
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.nodes.map(({ client }) => client.close()))
    await this.processes.close()
    await Promise.all(this.nodes.map(({ application }) => application.close()))
  }
}

/** Returns the error of a client call that must fail. */
export async function failureOf(call: Promise<unknown>): Promise<SidecarError> {
  try {
    await call
  } catch (error) {
    if (error instanceof SidecarError) return error
    throw error
  }
  throw new Error('The call did not fail')
}

/** Waits until /readyz/application fails for this reason, and returns the text. */
export async function becomesNotReady({ id, apiUrl }: SidecarProcess, why: RegExp): Promise<string> {
  return await until(`/readyz of ${id} to say ${why}`, async () => {
    const response = await fetch(`${apiUrl}/readyz/application`).catch(() => null)
    const text = (await response?.text()) ?? ''
    return response?.status === 503 && why.test(text) ? text : null
  })
}

// Real sidecars, each with an instance of a machine in the test process. A test deploys releases to them.

import assert from 'node:assert/strict'
import { appSecret } from '../../../../scripts/harness/app-secret.ts'
import { ApplicationCluster, prepareNodes } from '../../../../scripts/harness/application-cluster.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { since } from '../../../../src/common/cluster-version.ts'
import { type Fetch, SidecarError } from '../../../../src/js/client/client.ts'
import type { Instance, Machine, StartOptions } from '../../../../src/js/machine/machine.ts'

/** Options for a call that may have to wait for an election on a busy machine. */
export const patiently = { timeoutMs: 120_000 }

class Deployment {
  instance: { close(): Promise<void> } | null = null

  async stop(): Promise<void> {
    await this.instance?.close()
  }
}

export class Stage extends ApplicationCluster<Deployment> {
  /** What the instances have told `onError`. */
  readonly errors: unknown[] = []

  /** Starts the sidecars, and no instance. */
  static async start(size = 1, env: Readonly<Record<string, string>> = {}, founders = size): Promise<Stage> {
    const nodes = await prepareNodes({
      size,
      founders,
      env: (_, { statusPort }) => ({ STATUS_LISTEN: `127.0.0.1:${statusPort}`, ...env }),
      application: () => new Deployment(),
    })
    return await new Stage(nodes).open(({ clusterVersion }) => clusterVersion >= since.instances)
  }

  /** Where an instance finds this sidecar, where it must listen, and the secret of both. */
  placeOf(id = 'n1'): { readonly url: string; readonly port: number; readonly secret: string } {
    const { sidecar, port } = this.get(id)
    return { url: sidecar.apiUrl, port, secret: appSecret }
  }

  /** The answer of STATUS_LISTEN. */
  async withoutToken(path: string, id = 'n1'): Promise<string> {
    return await (await fetch(`http://127.0.0.1:${this.get(id).statusPort}${path}`)).text()
  }

  /** Replaces the instance beside this sidecar by one with an empty memory. */
  async deploy<State, All>(id: string, machine: Machine<State, All>, options: StartOptions = {}) {
    await this.stop(id)
    const onError = (error: unknown) => void this.errors.push(error)
    const instance: Instance<State, All> = await machine.start({ ...this.placeOf(id), onError, ...options })
    this.get(id).application.instance = instance
    return instance
  }

  async stop(id: string): Promise<void> {
    await this.get(id).application.stop()
  }

  /** Waits until `onError` has got an error that matches, and removes it from `errors`. */
  async reported(pattern: RegExp): Promise<Error> {
    const find = () => this.errors.find((error) => error instanceof Error && pattern.test(error.message))
    const error = await until(find).catch(() => assert.fail(`No ${pattern} in: ${this.errors.join('\n')}`))
    this.errors.splice(this.errors.indexOf(error), 1)
    return error as Error
  }

  /** The data of all jobs in a queue without workers, oldest first, as soon as it has at least so many. */
  async jobs(queue: string, least = 0, id = 'n1'): Promise<unknown[]> {
    return await until(`${least} jobs in ${queue}`, async () => {
      const data: unknown[] = []
      for await (const job of this.client(id).queue(queue).list(patiently)) data.push(job.data)
      return data.length >= least && data
    })
  }

  /** All commands in the log. */
  async commands(id = 'n1'): Promise<unknown[]> {
    const client = this.client(id)
    // The stream has no end, so an invalid command marks it. The machine only lets its timers run.
    const { index: end } = await client.propose('end', { ...patiently, wait: 'committed' })
    const commands: unknown[] = []
    for await (const logged of client.watch({ after: 0 })) {
      if (logged.index === end) break
      if ('command' in logged && logged.command !== 'end') commands.push(logged.command)
    }
    return commands
  }

  /** Asserts that the digests of all instances are equal. */
  async agrees(): Promise<void> {
    const comparison = await until('digests of all instances', async () => {
      const answer = await this.client().compareInstances({ timeoutMs: 60_000 }).catch(ignoreSidecarError)
      return (answer?.outcome === 'equal' || answer?.outcome === 'different') && answer
    })
    assert.equal(comparison.outcome, 'equal', JSON.stringify(comparison))
  }

  /** The instances close first, while their sidecars still answer. */
  protected override async end(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.stop(id)))
    await super.end()
  }
}

export function ignoreSidecarError(error: unknown): null {
  if (error instanceof SidecarError) return null
  throw error
}

/** A connection of an instance to its sidecar, on which requests fail if their body matches. */
export class Link {
  /** The bodies of the requests that have failed. */
  readonly dropped: string[] = []
  drops: RegExp | null

  constructor(drops: RegExp | null = null) {
    this.drops = drops
  }

  readonly fetch: Fetch = async (url, init) => {
    const body = Buffer.from(init.body ?? '').toString()
    if (!this.drops?.test(body)) return await fetch(url, init)
    this.dropped.push(body)
    throw Object.assign(new Error('The test has dropped this request'), { code: 'ECONNREFUSED' })
  }
}

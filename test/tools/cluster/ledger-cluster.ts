// Real sidecars, each with a small ledger in the test process whose rules a test can change, as a deployment does.

import { appSecret } from '../../../scripts/harness/app-secret.ts'
import { ApplicationCluster, prepareNodes } from '../../../scripts/harness/application-cluster.ts'
import { createHooks, type Hooks } from '../../../src/js/client/hooks.ts'

export interface Release {
  /** Options of `createHooks`. Without `machine`, the ledger's results may differ. */
  readonly machine?: { readonly version?: number; readonly deterministic?: boolean; readonly hasDigest?: boolean }
  /** What an amount adds to the total. By default, version 2 doubles it. */
  readonly add?: (amount: number, version: number) => number
  /** The result of a command. By default, it is the total. */
  readonly answer?: (total: number) => unknown
  /** Every restore fails with this message. */
  readonly restoreError?: string
}

export class Ledger {
  state = { total: 0, position: 0 }
  /** The version of each command that this instance has applied, by its index. */
  readonly versions = new Map<number, number>()
  readonly #port: number
  readonly start: () => Promise<void>
  #hooks: Hooks | null = null

  constructor(port: number, first: Release) {
    this.#port = port
    this.start = () => this.deploy(first)
  }

  /** Restarts the application. With `keepsState`, it behaves like one with a database. */
  async deploy({ machine, add, answer, restoreError }: Release, keepsState = false): Promise<void> {
    await this.stop()
    if (!keepsState) this.state = { total: 0, position: 0 }
    const { hasDigest, ...described } = machine ?? { deterministic: false }
    this.#hooks = createHooks({
      secret: appSecret,
      ...described,
      ...(hasDigest && { digest: () => String(this.state.total) }),
      position: () => this.state.position,
      apply: (amount, { index, version }) => {
        const total = this.state.total + (add?.(amount as number, version) ?? (amount as number) * Math.min(version, 2))
        this.state = { total, position: index }
        this.versions.set(index, version)
        return answer === undefined ? total : answer(total)
      },
      snapshot: () => ({ total: this.state.total }),
      restore: async (saved, position) => {
        if (restoreError !== undefined) throw new Error(restoreError)
        this.state = { ...(await saved.json<{ total: number }>()), position }
      },
      onError() {},
    })
    await this.#hooks.listen(this.#port)
  }

  async stop(): Promise<void> {
    await this.#hooks?.close()
  }
}

export class LedgerCluster extends ApplicationCluster<Ledger> {
  /** Resolves when the cluster compares its instances. */
  static async start(release: Release, size = 3, env: Readonly<Record<string, string>> = {}): Promise<LedgerCluster> {
    const nodes = await prepareNodes({ size, env: () => env, application: ({ port }) => new Ledger(port, release) })
    return await new LedgerCluster(nodes).open(({ machine }) => machine?.isAvailable)
  }

  ledger(id: string): Ledger {
    return this.get(id).application
  }

  /** Resolves with the index and the result. */
  add(id: string, amount: number) {
    return this.client(id).propose<unknown>(amount, { timeoutMs: 30_000 })
  }

  async request(id: string, method: string, path: string) {
    const response = await fetch(this.processes.get(id).apiUrl + path, { method })
    const text = await response.text()
    return { status: response.status, body: /^[{[]"/.test(text) ? JSON.parse(text) : text }
  }

  /** Waits until every node knows that a majority shares its result of this command. */
  shared(index: number): Promise<void> {
    return this.allShow(`a shared result of ${index}`, ({ members }) => {
      return (members.find(({ self }) => self)?.report?.instance?.sharedIndex ?? 0) >= index
    })
  }

  /** Waits until every node has a report of every instance from after this call, in which it takes commands. */
  async running(): Promise<void> {
    const { index } = await this.client('n1').transaction({ then: [{ set: 'now', value: 0 }] })
    await this.allShow('running instances', ({ members }) =>
      members.every(({ report }) => report?.application?.blocked === null && report.application.appliedIndex >= index),
    )
  }

  /** Waits until nothing is wrong with any application, and returns their totals. Slow disks do not count. */
  async totals(): Promise<readonly number[]> {
    await this.allShow('no problem', ({ problems }) => problems.every(({ name }) => name.startsWith('disk-')))
    for (const { client } of this.nodes) await client.barrier({ timeoutMs: 30_000 })
    return this.nodes.map(({ application }) => application.state.total)
  }
}

// Three real nodes, each with an application that sells seats. A test can change the rules of one instance.

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { TestContext } from 'node:test'
import { appSecret } from '../../../scripts/harness/app-secret.ts'
import { startCluster } from '../../../scripts/harness/application-cluster.ts'
import type { Status } from '../../../scripts/harness/processes.ts'
import { createHooks, PoisonCommand } from '../../../src/js/client/hooks.ts'

export interface Release {
  readonly version?: number
  readonly deterministic?: boolean
  readonly hasDigest?: boolean
}

class Seats {
  /** The user of each seat. */
  sold: Record<string, string> = {}
  /** A wrong rule: a seat that is sold goes to the next user. */
  sellsTwice = false
  #position = 0
  #hooks
  readonly #port: number
  readonly #server = createServer((request, response) => void this.#hooks(request, response))

  constructor(port: number, release: Release) {
    this.#port = port
    this.#hooks = this.#hooksOf(release)
  }

  async start(): Promise<void> {
    await once(this.#server.listen(this.#port, '127.0.0.1'), 'listening')
  }

  stop(): void {
    this.#server.close().closeAllConnections()
  }

  /** The state is in memory, so the new process begins without it. */
  restart(release: Release): void {
    this.sold = {}
    this.#position = 0
    this.#hooks = this.#hooksOf(release)
    this.#server.closeAllConnections()
  }

  #hooksOf({ hasDigest = false, ...release }: Release) {
    return createHooks({
      secret: appSecret,
      ...release,
      ...(hasDigest && { digest: () => JSON.stringify(this.sold) }),
      apply: (command, { index }) => {
        const { seat, user } = command as { readonly seat?: string; readonly user: string }
        if (seat === undefined) throw new PoisonCommand(`${user} names no seat`)
        this.#position = index
        if (seat in this.sold && !this.sellsTwice) return 'taken'
        this.sold[seat] = user
        return `sold to ${user}`
      },
      position: () => this.#position,
      snapshot: () => this.sold,
      restore: async (state, position) => {
        this.sold = await state.json()
        this.#position = position
      },
      onError: () => {},
    })
  }
}

export async function startSeats(
  t: TestContext,
  release: Release,
  env: (id: string) => Record<string, string> = () => ({}),
) {
  const cluster = await startCluster({ env, application: ({ port }) => new Seats(port, release) })
  t.after(() => cluster.close())
  const [{ client, application: n1 }, { application: n2 }, { application: n3 }] = cluster.nodes
  const untilStatus = (id: string, holds: (status: Status) => unknown) => cluster.shows(id, String(holds), holds)
  const untilProblem = (id: string, name: string) => cluster.problem(id, name)

  /** Two users want one seat. Resolves with the index of the second command. */
  async function contest(seat: string, second = 'bob'): Promise<number> {
    await client.propose({ seat, user: 'ada' })
    return (await client.propose({ seat, user: second })).index
  }

  await cluster.allShow('no problem', ({ machine, problems }) => machine?.isAvailable && problems.length === 0)
  return { cluster: cluster.processes, seats: { n1, n2, n3 }, client, contest, untilStatus, untilProblem }
}

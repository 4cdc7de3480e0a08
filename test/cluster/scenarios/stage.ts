// Where scenarios run: three sidecars with default timeouts, a state machine for each, and processes with the client.

import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Network } from '../../../scripts/harness/network.ts'
import { freePorts } from '../../../scripts/harness/ports.ts'
import { buildPreviousRelease, type Release } from '../../../scripts/harness/previous-release.ts'
import { ClusterProcesses } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../src/client/client.ts'
import { spokenVersions } from '../../../src/peers/handshake/protocol-version.ts'
import { Actor } from './actor.ts'
import type { Part } from './actor-messages.ts'
import { Tally } from './tally.ts'

/** A scenario asserts what must hold on any machine, and returns what depends on its speed. */
export interface Figure {
  readonly name: string
  readonly value: number | string
  readonly atMost?: number
}

export interface StageOptions {
  /** Peers talk through relays, which `cutOff` needs. */
  readonly hasRelays?: boolean
  /** Finds the commit with which the sidecars begin. Default: this checkout. */
  readonly firstCommit?: () => string
  /** Number of nodes that can `join`. */
  readonly spares?: number
  readonly env?: Readonly<Record<string, string>>
}

export interface StageNode {
  readonly id: string
  readonly client: Client
  readonly tally: Tally
}

type Three = readonly [StageNode, StageNode, StageNode]

export class Stage {
  readonly cluster: ClusterProcesses
  readonly nodes: Three
  readonly network = new Network()
  previous: Release | null = null
  readonly #joined: StageNode[] = []
  #env: StageOptions['env']
  readonly #actors: Actor[] = []
  readonly #leave = () => {
    for (const { id } of this.cluster.sidecars) this.cluster.signal(id, 'SIGKILL')
    for (const actor of this.#actors) void actor.kill()
  }

  private constructor(cluster: ClusterProcesses) {
    this.cluster = cluster
    this.nodes = [this.#node('n1'), this.#node('n2'), this.#node('n3')]
    process.once('exit', this.#leave)
  }

  static async start(options: StageOptions = {}): Promise<Stage> {
    const stage = new Stage(await ClusterProcesses.prepare({ size: 3 + (options.spares ?? 0), founders: 3 }))
    try {
      await stage.#start(options)
    } catch (error) {
      await stage.close()
      throw error
    }
    return stage
  }

  #node(id: string): StageNode {
    return { id, client: createClient({ url: this.cluster.get(id).apiUrl }), tally: new Tally() }
  }

  async #start({ hasRelays, firstCommit, env }: StageOptions): Promise<void> {
    const { cluster } = this
    this.#env = env
    if (firstCommit) this.previous = await buildPreviousRelease(firstCommit())
    const program = this.previous?.program
    for (const { id, tally } of this.nodes) {
      const sidecar = cluster.get(id)
      const [hooksPort = 0, nodePort = 0] = await freePorts(2)
      await tally.hooks.listen(hooksPort)
      if (hasRelays) await this.network.relay(this.#peerPort(id), nodePort)
      const address = hasRelays ? `127.0.0.1:${nodePort}` : sidecar.peerAddress
      const own = { APP_URL: `http://127.0.0.1:${hooksPort}/raft`, PEER_LISTEN: address, ZONE: zoneOf(id) }
      sidecar.env = { ...sidecar.env, ...own, ...env }
      cluster.start(id, program)
    }
    await cluster.serve()
    if (program === undefined) await this.upgraded()
  }

  /** Starts one more node, in one of three zones, which finds the cluster through these nodes. */
  async join(through: readonly StageNode[], program?: string): Promise<StageNode> {
    const { cluster } = this
    const node = this.#node(`n${4 + this.#joined.length}`)
    const ZONE = zoneOf(node.id)
    this.#joined.push(node)
    const [hooksPort = 0] = await freePorts(1)
    await node.tally.hooks.listen(hooksPort)
    const sidecar = cluster.get(node.id)
    const JOIN = through.map(({ id }) => cluster.get(id).peerAddress).join()
    sidecar.env = { ...sidecar.env, APP_URL: `http://127.0.0.1:${hooksPort}/raft`, JOIN, ZONE, ...this.#env }
    cluster.start(node.id, program)
    await cluster.caughtUp(node.id)
    return node
  }

  async upgraded(): Promise<void> {
    for (const { id } of this.nodes) {
      await until(`${id} to know the newest cluster version`, async () => {
        return (await this.cluster.status(id))?.clusterVersion === spokenVersions.newest
      })
    }
  }

  /** The nodes, leader first. */
  async ranked(): Promise<Three> {
    const { id } = await this.cluster.leader()
    const [a, b, c] = this.nodes
    if (id === a.id) return [a, b, c]
    return id === b.id ? [b, c, a] : [c, a, b]
  }

  actor({ id }: StageNode, part: Part): Actor {
    const actor = new Actor(this.cluster.get(id).apiUrl, part)
    this.#actors.push(actor)
    return actor
  }

  async restart({ id }: StageNode, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    await this.cluster.kill(id, signal)
    this.cluster.start(id)
    await this.cluster.caughtUp(id)
  }

  cutOff({ id }: StageNode): void {
    const pid = this.cluster.get(id).child?.pid ?? assert.fail(`${id} is not running`)
    this.network.cut({ pid, port: this.#peerPort(id), kind: 'isolated' })
  }

  #peerPort(id: string): number {
    return Number(this.cluster.get(id).peerAddress.split(':')[1])
  }

  assertNoCrash(): void {
    assert.deepEqual(this.cluster.surprises, [])
    for (const actor of this.#actors) actor.assertNoCrash()
  }

  async close(): Promise<void> {
    await this.#end()
    await this.cluster.close()
  }

  /** Ends every process, and returns the directory with the data and the last output of the sidecars. */
  async abandon(): Promise<string> {
    await this.#end()
    const { directory, sidecars } = this.cluster
    for (const { id, log } of sidecars) await writeFile(join(directory, `${id}.log`), log.join(''))
    return directory
  }

  async #end(): Promise<void> {
    this.network.close()
    await Promise.all(this.#actors.map((actor) => actor.kill()))
    const nodes = [...this.nodes, ...this.#joined]
    await Promise.all(nodes.map(({ client }) => client.close()))
    await this.cluster.end()
    await Promise.all(nodes.map(({ tally }) => tally.hooks.close()))
    if (this.previous !== null) await rm(this.previous.directory, { recursive: true, force: true })
    process.off('exit', this.#leave)
  }
}

function zoneOf(id: string): string {
  return `zone-${Number(id.slice(1)) % 3}`
}

// Where scenarios run: three sidecars with default timeouts, a state machine for each, and processes with the client.

import assert from 'node:assert/strict'
import { ApplicationCluster, type ClusterNode, prepareNodes } from '../../../../scripts/harness/application-cluster.ts'
import { type Cut, Network } from '../../../../scripts/harness/network.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { buildPreviousRelease, type Release } from '../../../../scripts/harness/previous-release.ts'
import type { Status } from '../../../../scripts/harness/processes.ts'
import { spokenVersions } from '../../../../src/server/peers/handshake/protocol-version.ts'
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
  /** The sidecars begin with the previous release, and `restart` upgrades them. */
  readonly beginsWithPrevious?: boolean
  /** Number of nodes that can `join`. */
  readonly spares?: number
  readonly env?: Readonly<Record<string, string>>
}

export type StageNode = ClusterNode<Tally>

export class Stage extends ApplicationCluster<Tally> {
  readonly cluster = this.processes
  readonly network = new Network()
  previous: Release | null = null
  #started = this.nodes.length
  readonly #actors: Actor[] = []
  readonly #killActors = () => Promise.all(this.#actors.map((actor) => actor.kill()))

  static async start({ hasRelays, beginsWithPrevious, spares = 0, env }: StageOptions = {}): Promise<Stage> {
    const previous = beginsWithPrevious ? await buildPreviousRelease() : null
    const nodes = await prepareNodes({
      size: 3 + spares,
      founders: 3,
      env: (id) => ({ ZONE: `zone-${Number(id.slice(1)) % 3}`, ...env }),
      application: ({ port }) => new Tally(port),
    })
    const stage = new Stage(nodes)
    stage.previous = previous
    process.once('exit', stage.#killActors)
    for (const { id, sidecar } of hasRelays ? stage.nodes : []) {
      const [port = 0] = await freePorts(1)
      await stage.network.relay(stage.#peerPort(id), port)
      sidecar.env = { ...sidecar.env, PEER_LISTEN: `127.0.0.1:${port}` }
    }
    return await stage.open((status) => previous !== null || isUpgraded(status), previous?.program)
  }

  /** Starts one more node, in one of three zones, which finds the cluster through these nodes. */
  async join(through: readonly StageNode[]): Promise<StageNode> {
    const node = this.get(`n${++this.#started}`)
    node.sidecar.env = { ...node.sidecar.env, JOIN: through.map(({ sidecar }) => sidecar.peerAddress).join() }
    await this.start(node.id)
    await this.cluster.caughtUp(node.id)
    return node
  }

  upgraded(): Promise<void> {
    return this.allShow('the newest cluster version', isUpgraded)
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

  cutOff({ id }: StageNode, kind: Cut['kind'] = 'isolated'): void {
    const pid = this.cluster.get(id).child?.pid ?? assert.fail(`${id} is not running`)
    this.network.cut({ pid, port: this.#peerPort(id), kind })
  }

  #peerPort(id: string): number {
    return Number(this.cluster.get(id).peerAddress.split(':')[1])
  }

  assertNoCrash(): void {
    assert.deepEqual(this.cluster.surprises, [])
    for (const actor of this.#actors) actor.assertNoCrash()
  }

  protected override async end(): Promise<void> {
    this.network.close()
    await this.#killActors()
    await super.end()
    process.off('exit', this.#killActors)
  }
}

function isUpgraded({ clusterVersion }: Status): boolean {
  return clusterVersion === spokenVersions.newest
}

// Clients that write different keys and commands at any running node, and read at any other.

import { ProposalError, ReadError } from '../../../src/server/base/errors.ts'
import { encodeSet } from '../../../src/server/store/command.ts'
import type { Random } from '../world/random.ts'
import type { World } from '../world/world.ts'
import type { Machine } from './machine.ts'
import type { Truth, WriteReader } from './truth.ts'

const everyMs = 150
const timeoutMs = 3000

export class Clients {
  /** No client calls. */
  isQuiet = false
  readonly #world: World
  readonly #truth: Truth
  readonly #random: Random
  readonly #machines: readonly Machine[]
  readonly #hasApplications: boolean
  #writes = 0

  constructor(world: World, truth: Truth, machines: readonly Machine[], hasApplications: boolean) {
    this.#world = world
    this.#truth = truth
    this.#random = world.random('clients of clusters')
    this.#machines = machines
    this.#hasApplications = hasApplications
  }

  start(): void {
    this.#world.after(this.#world.nature, this.#random.exponential(everyMs), () => {
      const running = this.#machines.filter(({ node }) => node !== null)
      if (running.length > 0 && !this.isQuiet) {
        const machine = this.#random.pick(running)
        void (this.#random.chance(0.8) ? this.#write(machine) : this.#read(machine))
      }
      this.start()
    })
  }

  async #write(machine: Machine): Promise<void> {
    const { node, cluster } = machine
    if (node === null || cluster === null) return
    const write = `w${++this.#writes}`
    const reader: WriteReader = this.#hasApplications && this.#random.chance(0.5) ? 'application' : 'store'
    const json = Buffer.from(JSON.stringify(write))
    const command =
      reader === 'store'
        ? ({ kind: 'store', payload: encodeSet(write, json, null) } as const)
        : ({ kind: 'json', payload: json } as const)
    const beganMs = this.#world.nowMs
    try {
      const { index } = await node.proposeCommitted(command, timeoutMs)
      this.#truth.acknowledged(cluster, write, reader, index, beganMs)
    } catch (error) {
      if (!(error instanceof ProposalError)) throw error
      this.#world.tell(machine.name, `refuses ${write}: ${error.message}`)
    }
  }

  /** A read that a majority has confirmed shows every write that was acknowledged before. */
  async #read(machine: Machine): Promise<void> {
    const { node, cluster } = machine
    if (node === null || cluster === null) return
    // The members of the original cluster may replace what an old image has acknowledged alone.
    if (cluster.copyOf !== null && this.#world.excuse('copy of a sole voter')) return
    const wanted = cluster.writesOf('store')
    try {
      await node.readBarrier('store', timeoutMs)
      const { store } = node
      const missing = this.#truth.missing(wanted, { has: (key) => store.get(key) !== null })
      if (missing !== null && !cluster.disks.isForked)
        this.#world.violated(
          'nothing acknowledged is lost',
          `${machine.name} reads in ${cluster.name}, which lacks ${missing}`,
        )
    } catch (error) {
      if (!(error instanceof ReadError)) throw error
    }
  }
}

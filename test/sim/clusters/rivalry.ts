// Two clusters that can see each other do not both accept writes for long.

import type { World } from '../world/world.ts'
import type { Machine } from './machine.ts'
import type { Cluster, Truth } from './truth.ts'
import type { Wires } from './wires.ts'

/** How long both may accept writes after the leader of each has come to reach a member of the other. */
export const rivalryBoundMs = 5000
const lookEveryMs = 250

export class Rivalry {
  readonly #world: World
  readonly #wires: Wires
  readonly #truth: Truth
  readonly #machines: readonly Machine[]
  /** Since when two clusters have seen each other, by their names. */
  readonly #sinceMs = new Map<string, number>()

  constructor(world: World, wires: Wires, truth: Truth, machines: readonly Machine[]) {
    this.#world = world
    this.#wires = wires
    this.#truth = truth
    this.#machines = machines
  }

  start(): void {
    this.#world.after(this.#world.nature, lookEveryMs, () => {
      this.#look()
      this.start()
    })
  }

  #look(): void {
    const { clusters } = this.#truth
    for (const [at, one] of clusters.entries()) for (const other of clusters.slice(at + 1)) this.#compare(one, other)
  }

  #compare(one: Cluster, other: Cluster): void {
    const pair = `${one.name} and ${other.name}`
    const bothMs = Math.min(one.acceptedMs, other.acceptedMs)
    if (bothMs + rivalryBoundMs < this.#world.nowMs || !this.#seeEachOther(one, other)) {
      this.#sinceMs.delete(pair)
      return
    }
    const sinceMs = this.#sinceMs.get(pair) ?? this.#world.nowMs
    this.#sinceMs.set(pair, sinceMs)
    if (bothMs <= sinceMs + rivalryBoundMs) return
    const message = `${pair} both accepted writes ${Math.round(bothMs - sinceMs)} ms after each could see the other`
    this.#world.violated('one of two clusters accepts writes', message)
  }

  #seeEachOther(one: Cluster, other: Cluster): boolean {
    return this.#sees(one, other) && this.#sees(other, one)
  }

  /**
   * Whether the leader of a cluster knows an address that leads to a node of the other one, which has a leader, too.
   */
  #sees(one: Cluster, other: Cluster): boolean {
    const leader = this.#machines.find(({ cluster, node }) => cluster === one && node?.holdsQuorum())
    return (
      leader?.knownAddresses.some((address) => {
        const found = this.#wires.find(leader.name, address)
        return (
          found?.cluster === other && this.#machines.some(({ name, node }) => name === found.machine && node?.leader())
        )
      }) ?? false
    )
  }
}

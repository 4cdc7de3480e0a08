// What an operator does on several machines, and may leave half done: a restore, a restore by mistake, and an undo.

import type { Random } from '../world/random.ts'
import type { World } from '../world/world.ts'
import type { Clients } from './clients.ts'
import type { Machine } from './machine.ts'
import type { Operator } from './operator.ts'
import type { Cluster } from './truth.ts'

/** Keeps a stopped machine down for this time. */
type KeepDown = (machine: Machine, forMs: number) => void

export class Runbooks {
  readonly #world: World
  readonly #machines: readonly Machine[]
  readonly #operator: Operator
  readonly #clients: Clients
  readonly #keepDown: KeepDown
  #isBusy = false
  #isOver = false

  constructor(
    world: World,
    machines: readonly Machine[],
    { operator, clients, keepDown }: { operator: Operator; clients: Clients; keepDown: KeepDown },
  ) {
    this.#world = world
    this.#machines = machines
    this.#operator = operator
    this.#clients = clients
    this.#keepDown = keepDown
  }

  end(): void {
    this.#isOver = true
    this.#clients.isQuiet = false
  }

  /** All nodes are stopped, and one is restored. Then the others are started with their earlier data. */
  interruptRestore(machine: Machine, random: Random): void {
    const stop = () => {
      for (const each of this.#machines) {
        each.crash()
        this.#keepDown(each, each === machine ? 3100 : random.between(3500, 7000))
      }
    }
    this.#follow([0, stop], [3000, () => this.#restore(machine, random)], [8000, () => {}])
  }

  /** One machine of a quiet cluster is restored while the others run. Then the power fails, and it boots first. */
  restoreByMistake(machine: Machine, random: Random): void {
    const cutPower = () => {
      for (const each of this.#machines) {
        each.losePower()
        this.#keepDown(each, each === machine ? 100 : random.between(500, 2000))
      }
    }
    const setQuiet = (isQuiet: boolean) => () => {
      this.#clients.isQuiet = isQuiet
    }
    this.#follow(
      [0, setQuiet(true)],
      [1500, () => this.#restore(machine, random, true)],
      [random.between(6000, 9000), cutPower],
      [3000, setQuiet(false)],
    )
  }

  /** A restored cluster is stopped, and one machine recovers its earlier files. Not all of the others may be reset. */
  undo({ cluster }: Machine, random: Random): void {
    const members = this.#machines.filter((each) => each.cluster === cluster)
    const source = members.find(({ earlier }) => earlier?.cluster)
    if (source === undefined) return
    const stop = () => {
      for (const each of members) {
        each.crash()
        this.#keepDown(each, random.between(3100, 7000))
      }
    }
    const others = members.filter((each) => each !== source && random.chance(0.8))
    this.#follow(
      [0, stop],
      [1000, () => void this.#operator.undo(source)],
      ...others.map((each) => [random.between(0, 2000), () => each.loseDisk()] as const),
    )
  }

  /** Follows one of the advices of a node that waits for a restored cluster. False when no node waits. */
  settle(random: Random): boolean {
    const waiting = this.#machines.filter(({ node }) => node?.status().otherCluster?.isRestore)
    const [first] = waiting
    if (first === undefined) return false
    const { peerAddress } = first.node?.status().otherCluster ?? {}
    const restored = this.#machines.find(({ address, node }) => address === peerAddress && node !== null)?.cluster
    const isGone = !restored?.isRestored || restored === first.cluster
    const how = isGone ? 'restart' : random.pick(['rejoin', 'undo'] as const)
    this.#world.tell('', `ADVICE of ${first.name}: ${how}`)
    if (how === 'restart') for (const each of waiting) each.crash()
    if (how === 'rejoin') for (const each of waiting) if (each.cluster === first.cluster) each.loseDisk()
    if (how === 'undo') void this.#giveUp(restored as Cluster, first)
    return true
  }

  /** Recovers the earlier data, from the restored machine's old files or from a waiting member. Resets the others. */
  async #giveUp(restored: Cluster, waiting: Machine): Promise<void> {
    const both = this.#machines.filter(({ cluster }) => cluster === restored || cluster === waiting.cluster)
    const source = both.find(({ cluster, earlier }) => cluster === restored && earlier?.cluster === waiting.cluster)
    for (const each of both) each.crash()
    await (source ? this.#operator.undo(source, true) : this.#operator.recover(waiting, true))
    for (const each of both) if (each !== (source ?? waiting)) each.loseDisk()
  }

  #restore(machine: Machine, random: Random, isForced = false): void {
    void this.#operator[random.pick(['restore', 'recover'] as const)](machine, isForced)
  }

  /** Takes each step after its delay. The operator follows one runbook at a time. */
  #follow(...steps: readonly (readonly [delayMs: number, step: () => void])[]): void {
    if (this.#isBusy) return
    this.#isBusy = true
    const takeFrom = (at: number) => {
      const next = steps[at]
      this.#isBusy = next !== undefined
      if (next === undefined) return
      this.#world.after(this.#world.nature, next[0], () => {
        if (this.#isOver) return
        next[1]()
        takeFrom(at + 1)
      })
    }
    takeFrom(0)
  }
}

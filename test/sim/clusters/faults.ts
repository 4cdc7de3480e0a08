// Injects the faults of a history of clusters, and starts stopped machines again.

import type { DiskImage } from '../world/disk.ts'
import type { Random } from '../world/random.ts'
import type { World } from '../world/world.ts'
import { type Beginning, nameAll } from './beginnings.ts'
import type { Clients } from './clients.ts'
import type { Machine } from './machine.ts'
import type { Operator } from './operator.ts'
import type { ClusterFaultKind, ClusterProfile } from './profile.ts'
import { Runbooks } from './runbooks.ts'
import type { Cluster, Truth } from './truth.ts'
import type { Wires } from './wires.ts'

/** These kinds decide how a history begins. */
const beginnings: ReadonlySet<ClusterFaultKind> = new Set(['lone-founder', 'split-founding', 'second-cluster'])

const restores: readonly ClusterFaultKind[] = ['restore', 'interrupted-restore', 'mistaken-restore']

interface Image {
  readonly disk: DiskImage
  readonly directory: string
  readonly cluster: Cluster | null
  /** The node was the only voter. */
  readonly isLone: boolean
}

export class Faults {
  readonly #world: World
  readonly #profile: ClusterProfile
  readonly #wires: Wires
  readonly #truth: Truth
  readonly #machines: readonly Machine[]
  readonly #operator: Operator
  readonly #runbooks: Runbooks
  readonly #supervisor: Random
  readonly #downUntilMs = new Map<Machine, number>()
  readonly #images = new Map<Machine, Image>()
  #addresses = 0
  #isOver = false

  constructor(
    world: World,
    profile: ClusterProfile,
    wires: Wires,
    truth: Truth,
    { machines, absentMs }: Beginning,
    { operator, clients }: { operator: Operator; clients: Clients },
  ) {
    this.#world = world
    this.#profile = profile
    this.#wires = wires
    this.#truth = truth
    this.#machines = machines
    this.#operator = operator
    const keepDown = (machine: Machine, forMs: number) => this.#downUntilMs.set(machine, world.nowMs + forMs)
    this.#runbooks = new Runbooks(world, machines, { operator, clients, keepDown })
    this.#supervisor = world.random('supervisor of clusters')
    for (const [machine, untilMs] of absentMs) this.#downUntilMs.set(machine, untilMs)
  }

  start(): void {
    // Machines are often switched on together.
    if (this.#supervisor.chance(0.5)) {
      for (const machine of this.#machines) if (!this.#downUntilMs.has(machine)) this.#downUntilMs.set(machine, 0)
    }
    this.#keepRunning()
    for (const kind of this.#profile.faults)
      if (!beginnings.has(kind)) this.#schedule(kind, this.#world.random(`fault ${kind} of clusters`))
    if (restores.some((kind) => this.#profile.faults.has(kind))) this.#keepBackups()
    if (this.#profile.faults.has('old-image')) this.#keepImages()
  }

  /** Ends the faults. Every MEMBERS is right, and every machine runs again, except those that are gone for good. */
  heal(): void {
    this.#isOver = true
    this.#runbooks.end()
    this.#wires.heal()
    this.#downUntilMs.clear()
    const random = this.#world.random('heal clusters')
    const gone = random.chance(0.4) ? random.shuffled(this.#machines).slice(0, 1 + random.below(3)) : []
    this.#world.tell('', `HEALED, without ${gone.map(({ name }) => name).join(', ') || 'losses'}`)
    for (const machine of gone) {
      this.#downUntilMs.set(machine, Number.POSITIVE_INFINITY)
      machine.losePower()
    }
    for (const machine of this.#machines) {
      // The operator does what the node has asked for: it empties the directory.
      if (machine.refusal !== null) machine.loseDisk()
      if (this.#truth.clusters.length === 0) nameAll(machine, this.#machines)
      machine.configure()
      if (machine.isOutdated) machine.crash()
    }
  }

  /** The operator finishes or undoes a restore for which nodes wait. False when none waits. */
  settleRestore(): boolean {
    return this.#runbooks.settle(this.#supervisor)
  }

  #keepRunning(): void {
    for (const machine of this.#machines) {
      if (machine.isRunning) continue
      const untilMs = this.#downUntilMs.get(machine) ?? this.#world.nowMs + this.#supervisor.between(10, 500)
      this.#downUntilMs.set(machine, untilMs)
      if (this.#world.nowMs < untilMs) continue
      this.#downUntilMs.delete(machine)
      machine.start()
    }
    this.#world.after(this.#world.nature, 50, () => this.#keepRunning())
  }

  #keepBackups(): void {
    this.#world.after(this.#world.nature, 3000, () => {
      void this.#operator.backUp(this.#supervisor.pick(this.#machines))
      this.#keepBackups()
    })
  }

  /** Machines are copied now and then. The image of a node that was the only voter is never replaced. */
  #keepImages(): void {
    this.#world.after(this.#world.nature, 1500, () => {
      const picked = this.#supervisor.pick(this.#machines)
      for (const machine of this.#machines) {
        const { node, cluster, directory } = machine
        if (node === null || this.#images.get(machine)?.isLone) continue
        const isLone = node.status().configuration.members.every(({ id }) => id === machine.nodeId)
        if (!isLone && machine !== picked) continue
        const disk = machine.disk.image()
        this.#images.set(machine, { disk, directory, cluster, isLone })
      }
      this.#keepImages()
    })
  }

  #schedule(kind: ClusterFaultKind, random: Random): void {
    const { faultEveryMs, faults } = this.#profile
    this.#world.after(this.#world.nature, random.exponential(faultEveryMs * faults.size), () => {
      if (this.#isOver) return
      const machine = random.pick(this.#machines)
      this.#world.tell('', `FAULT ${kind}, of one machine ${machine.name}`)
      this.#strike(kind, machine, random)
      this.#schedule(kind, random)
    })
  }

  #strike(kind: ClusterFaultKind, machine: Machine, random: Random): void {
    switch (kind) {
      case 'crash':
        this.#takeDown(machine, random, () => machine.crash())
        break
      case 'power-loss':
        this.#takeDown(machine, random, () => machine.losePower())
        break
      case 'loss':
        this.#wires.lossChance = random.pick([0, 0.02, 0.2])
        break
      case 'partition':
        this.#partition(random)
        break
      case 'lost-disk':
        if (!this.#mayLose(machine)) break
        machine.hasForgotten = true
        this.#takeDown(machine, random, () => machine.loseDisk())
        break
      case 'all-disks-lost':
        if (random.chance(0.5)) break
        for (const each of this.#machines) this.#takeDown(each, random, () => each.loseDisk())
        this.#images.clear()
        break
      case 'moved-machines':
        this.#move(random)
        break
      case 'old-image':
        this.#setBack(machine, random)
        break
      case 'restore':
      case 'recover':
        // Sometimes the operator does it on every machine.
        for (const each of random.chance(0.3) ? this.#machines : [machine]) void this.#operator[kind](each)
        break
      case 'interrupted-restore':
        this.#runbooks.interruptRestore(machine, random)
        break
      case 'mistaken-restore':
        this.#runbooks.restoreByMistake(machine, random)
        break
      case 'undo':
        this.#runbooks.undo(machine, random)
        break
      default:
        throw new Error(`${kind} only decides how a history begins`)
    }
  }

  #takeDown(machine: Machine, random: Random, how: () => void): void {
    this.#downUntilMs.set(machine, this.#world.nowMs + random.pick([100, 1000, 8000]) * random.between(0.5, 1.5))
    how()
  }

  #partition(random: Random): void {
    const shuffled = random.shuffled(this.#machines)
    const side = shuffled.slice(0, 1 + random.below(shuffled.length))
    for (const a of side) for (const b of shuffled.slice(side.length)) this.#wires.cut(a.name, b.name)
    this.#world.tell('', `      cut off: ${side.map(({ name }) => name).join(', ')}`)
    this.#world.after(this.#world.nature, random.pick([500, 3000, 12_000]) * random.between(0.5, 1.5), () => {
      if (!this.#isOver) this.#wires.heal()
    })
  }

  /**
   * Gives some machines other addresses. All nodes are restarted with the right MEMBERS, but sometimes one keeps the
   * old one.
   */
  #move(random: Random): void {
    const shuffled = random.shuffled(this.#machines)
    const [first, second] = shuffled
    const how = random.pick(['one', 'majority', 'all', 'swap'] as const)
    if (how === 'swap' && first !== undefined && second !== undefined) {
      const { address } = first
      first.address = second.address
      second.address = address
    } else {
      const count = how === 'one' ? 1 : how === 'majority' ? Math.floor(shuffled.length / 2) + 1 : shuffled.length
      for (const machine of shuffled.slice(0, count)) machine.address = `place${++this.#addresses}.example:7400`
    }
    this.#world.tell('', `      moved: ${how}`)
    const forgotten = random.chance(0.2) ? first : null
    for (const machine of shuffled) {
      if (machine !== forgotten) machine.configure()
      this.#takeDown(machine, random, () => machine.crash())
    }
  }

  #setBack(machine: Machine, random: Random): void {
    const image = this.#images.get(machine)
    if (image === undefined || !this.#mayLose(machine)) return
    const boots = random.chance(0.5)
    this.#takeDown(machine, random, () => machine.setBack(image.disk, boots))
    const { cluster } = image
    const copy =
      cluster === null || !image.isLone
        ? cluster
        : this.#truth.begin(`an old image of ${machine.name}`, undefined, cluster)
    machine.use(image.directory, copy)
    machine.hasForgotten = copy === cluster
    this.#world.tell(machine.name, `its disk is SET BACK${image.isLone ? ' to a time when it was the only voter' : ''}`)
  }

  /** The others of its cluster keep a majority with all data. */
  #mayLose(machine: Machine): boolean {
    const group = this.#machines.filter(({ cluster }) => cluster !== null && cluster === machine.cluster)
    const lost = group.filter(({ hasForgotten }) => hasForgotten).length
    return !machine.hasForgotten && lost + 1 <= Math.floor((group.length - 1) / 2)
  }
}

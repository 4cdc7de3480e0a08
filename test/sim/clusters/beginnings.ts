// How a history of clusters begins: which machines there are, which NODE_ID each has, and which machines its operator
// names in MEMBERS.

import { Machine, type Surroundings } from './machine.ts'
import type { ClusterProfile } from './profile.ts'

export interface Beginning {
  readonly machines: readonly Machine[]
  /** Machines that are switched on later. */
  readonly absentMs: ReadonlyMap<Machine, number>
}

export function begin(around: Surroundings, profile: ClusterProfile): Beginning {
  const { faults, size } = profile
  const { world } = around
  const create = (number: number, nodeId: string) => new Machine(around, number, nodeId)
  const first = Array.from({ length: size }, (_, at) => create(at + 1, `n${at + 1}`))
  const machines = [...first]
  const absentMs = new Map<Machine, number>()
  for (const machine of first) machine.means = first
  const [founder, ...others] = first
  if (founder !== undefined && faults.has('split-founding') && size > 2) {
    // Some of the others reach another machine that has the NODE_ID of the founder.
    const twin = create(size + 1, founder.nodeId)
    twin.means = [twin, ...others]
    const misled = world
      .random('split founding')
      .shuffled(others)
      .slice(others.length / 2)
    for (const machine of misled) machine.means = twin.means
    machines.push(twin)
  }
  if (founder !== undefined && faults.has('lone-founder')) {
    // One node founds the cluster alone. The others are added later, and only then named in its MEMBERS.
    const random = world.random('lone founder')
    for (const machine of others) absentMs.set(machine, random.between(2000, 8000))
    founder.means = [founder]
    restartLater(around, random.between(8000, 20_000), [founder], () => {
      founder.means = first
    })
  }
  if (faults.has('second-cluster')) {
    const random = world.random('second cluster')
    const second = Array.from({ length: 1 + random.below(3) }, (_, at) => create(11 + at, `s${at + 1}`))
    for (const machine of second) machine.means = second
    machines.push(...second)
    restartLater(around, random.between(4000, 15_000), machines, () => {
      for (const machine of machines) machine.means = [...machine.means, ...(second.includes(machine) ? first : second)]
    })
  }
  for (const machine of machines) machine.configure()
  return { machines, absentMs }
}

/** Adds the names that a machine's MEMBERS lacks. Empty nodes found no cluster while their MEMBERS differ. */
export function nameAll(machine: Machine, machines: readonly Machine[]): void {
  for (const other of machines)
    if (!machine.means.some(({ nodeId }) => nodeId === other.nodeId)) machine.means = [...machine.means, other]
}

/** An operator changes MEMBERS, and restarts the nodes. */
function restartLater(
  { world }: Surroundings,
  delayMs: number,
  machines: readonly Machine[],
  change: () => void,
): void {
  world.after(world.nature, delayMs, () => {
    change()
    for (const machine of machines) {
      machine.configure()
      machine.crash()
    }
  })
}

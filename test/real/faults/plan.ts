// Which faults a seed draws, and when. They come in rounds of one to three that overlap. Every fault is drawn once
// before any is drawn again.

import { Random } from '../../sim/world/random.ts'
import { applicationFaults } from './faults/applications.ts'
import { clockFaults } from './faults/clocks.ts'
import { diskFaults } from './faults/disks.ts'
import type { Fault } from './faults/fault.ts'
import { goingBackFaults } from './faults/going-back.ts'
import { memberFaults, upgrade } from './faults/members.ts'
import { networkFaults } from './faults/network.ts'
import { newClusterFaults } from './faults/new-clusters.ts'
import { operatorActions } from './faults/operators.ts'
import { noWorkers, processFaults } from './faults/processes.ts'
import type { Receiver } from './programs/settings.ts'

export const allFaults: readonly Fault[] = [
  ...processFaults,
  noWorkers,
  ...networkFaults,
  ...diskFaults,
  ...goingBackFaults,
  ...clockFaults,
  ...applicationFaults,
  ...memberFaults,
  upgrade,
  ...newClusterFaults,
  ...operatorActions,
]

export interface Planned {
  readonly fault: Fault
  /** From the beginning of its round. */
  readonly afterMs: number
  readonly durationMs: number
}

export interface Round {
  /** Time without faults before the round. */
  readonly calmMs: number
  readonly faults: readonly Planned[]
}

/** The faults with these names or groups. Null when a name is unknown. */
export function faultsNamed(names: readonly string[]): readonly Fault[] | null {
  const isNamed = ({ name, group }: Fault, given: string) => given === name || given === group
  if (!names.every((given) => allFaults.some((fault) => isNamed(fault, given)))) return null
  return allFaults.filter((fault) => names.some((given) => isNamed(fault, given)))
}

export function faultsFor(receiver: Receiver, faults: readonly Fault[]): readonly Fault[] {
  return faults.filter(({ receivers }) => receivers?.includes(receiver) ?? true)
}

/** A third of the seeds, and every run that has each fault once, or few other faults to choose from. */
export function beginsWithUpgrade(seed: number, faults: readonly Fault[], isOnce: boolean): boolean {
  return faults.includes(upgrade) && (isOnce || faults.length < 10 || new Random(seed, 'upgrade').chance(1 / 3))
}

/** Ends only with `isOnce`, after each fault has been drawn. */
export function* roundsOf(seed: number, faults: readonly Fault[], isOnce = false): Generator<Round, void, undefined> {
  const random = new Random(seed, 'plan')
  const repeatable = faults.filter((fault) => fault !== upgrade)
  let deck = [...(beginsWithUpgrade(seed, faults, isOnce) ? [upgrade] : []), ...random.shuffled(repeatable)]
  while (deck.length > 0 || !isOnce) {
    if (deck.length === 0) deck = random.shuffled(repeatable)
    const size = random.pick([1, 2, 2, 3, 3])
    const chosen: Fault[] = []
    for (const fault of deck) if (chosen.length < size && chosen.every((other) => mix(fault, other))) chosen.push(fault)
    deck = deck.filter((fault) => !chosen.includes(fault))
    yield {
      calmMs: random.between(1000, 4000),
      faults: chosen.map((fault, i) => ({
        fault,
        afterMs: i === 0 ? 0 : random.between(0, 3000),
        // The long ones outlast a session.
        durationMs: random.chance(0.3) ? random.between(11_000, 16_000) : random.between(1000, 7000),
      })),
    }
  }
}

/** Two faults do not change the same thing, and at most one of them destroys data. */
function mix(a: Fault, b: Fault): boolean {
  if (a.isLasting || b.isLasting || a.isAlone || b.isAlone) return false
  // An operator changes the applications, and waits for the members that were there at the beginning.
  const groups = [a.group, b.group]
  if (groups.includes('operators') && (groups.includes('members') || groups.includes('applications'))) return false
  const partOf = ({ group }: Fault) => (group === 'members' ? 'disks' : group)
  return partOf(a) !== partOf(b) || a.group === 'processes' || a.group === 'network'
}

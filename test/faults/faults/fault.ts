// A fault begins, lasts, and repairs what it has broken before it returns.

import type { Random } from '../../sim/world/random.ts'
import type { Cluster } from '../site/cluster.ts'
import type { Machine } from '../site/machine.ts'
import type { Need } from '../site/needs.ts'

export interface Scene {
  readonly cluster: Cluster
  readonly random: Random
  /** The members in a drawn order. Half of the time, the leader is first. */
  readonly drawn: readonly [Machine, Machine, ...Machine[]]
  /** Path of this release's program. */
  readonly program: string
  /** Records the beginning of the fault. */
  tell(what: string): void
  /** Waits for the drawn duration, or for a part of it. */
  last(part?: number): Promise<void>
}

export interface Fault {
  readonly name: string
  readonly group: 'processes' | 'network' | 'disks' | 'clocks' | 'members' | 'applications'
  readonly needs: readonly Need[]
  run(scene: Scene): Promise<void>
}

/** The first member, and sometimes more, up to all of them. */
export function some({ drawn, random }: Scene): readonly Machine[] {
  return drawn.slice(0, random.chance(0.6) ? 1 : 2 + random.below(drawn.length - 1))
}

export function names(machines: readonly Machine[]): string {
  return machines.map(({ id }) => id).join(', ')
}

// A fault begins, lasts, and repairs what it has broken before it returns.

import { setTimeout as pause } from 'node:timers/promises'
import type { Random } from '../../../sim/world/random.ts'
import { fadingMs } from '../checkers/symptoms.ts'
import type { Receiver } from '../programs/settings.ts'
import type { Cluster } from '../site/cluster.ts'
import type { Machine } from '../site/machine.ts'
import type { Need } from '../site/needs.ts'

export interface Scene {
  readonly cluster: Cluster
  /** Counts the faults of the run. */
  readonly number: number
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
  readonly group: 'processes' | 'network' | 'disks' | 'clocks' | 'members' | 'applications' | 'operators'
  readonly needs: readonly Need[]
  /** Default: all. */
  readonly receivers?: readonly Receiver[]
  /** It lasts until the status must show it. It has a round of its own, so that no other fault supplies the problem. */
  readonly isLasting?: true
  /** It stops every node, and needs all their data afterwards. It has a round of its own, too. */
  readonly isAlone?: true
  run(scene: Scene): Promise<void>
}

export const withState: readonly Receiver[] = ['hooks', 'machine', 'handwritten']

/** Waits until the checker of the status has demanded a problem for some seconds. */
export function outlast(reportedWithinMs: number): Promise<void> {
  return pause(reportedWithinMs + fadingMs + 6000)
}

/** The first member, and sometimes more, up to all of them. */
export function some({ drawn, random }: Scene): readonly Machine[] {
  return drawn.slice(0, random.chance(0.6) ? 1 : 2 + random.below(drawn.length - 1))
}

export function names(machines: readonly Machine[]): string {
  return machines.map(({ id }) => id).join(', ')
}

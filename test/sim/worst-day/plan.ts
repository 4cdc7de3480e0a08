// The parameters of a worst day, drawn from its seed.

import { drawProbing, type Probing } from '../listeners/probes.ts'
import { Random } from '../world/random.ts'

/** What each node delivers its commands to. */
export interface Receiver {
  readonly kind: 'none' | 'hooks' | 'listener'
  /** It saves its position, as all hooks do. */
  readonly hasPosition?: boolean
  /** Hooks name their position only in a 409. */
  readonly lacksPositionHook?: boolean
  readonly hasSnapshots?: boolean
  /** It describes itself, has versions, and keeps its state in memory. */
  readonly isMachine?: boolean
  /** A listener also saves the timestamp of its position. */
  readonly hasTimestamp?: boolean
}

export const receivers = {
  'no application': { kind: 'none' },
  hooks: { kind: 'hooks', hasPosition: true, hasSnapshots: true },
  'hooks without snapshots': { kind: 'hooks', hasPosition: true },
  'hooks without GET /position': { kind: 'hooks', hasPosition: true, lacksPositionHook: true, hasSnapshots: true },
  'hooks with only /apply': { kind: 'hooks', hasPosition: true, lacksPositionHook: true },
  machines: { kind: 'hooks', hasPosition: true, hasSnapshots: true, isMachine: true },
  'listeners with a timestamp': { kind: 'listener', hasPosition: true, hasTimestamp: true },
  'listeners without a timestamp': { kind: 'listener', hasPosition: true },
  'listeners without a position': { kind: 'listener' },
} as const satisfies Record<string, Receiver>

export interface DayPlan {
  readonly seed: number
  readonly receiver: keyof typeof receivers
  /** It counts only with listeners. */
  readonly probing?: Probing
  readonly size: number
  /** Whether the nodes take snapshots and shorten their logs without being asked. */
  readonly isCompacting: boolean
  readonly disasters: number
  /** How often every machine is lost after those disasters. The machines save their log only for these losses. */
  readonly totalLosses: number
}

export function drawDay(seed: number): DayPlan {
  const random = new Random(seed, 'worst day')
  return {
    seed,
    receiver: random.pick(Object.keys(receivers) as DayPlan['receiver'][]),
    probing: drawProbing(seed),
    size: random.pick([1, 3, 3, 3]),
    isCompacting: random.chance(0.35),
    disasters: 1 + random.below(3),
    totalLosses: random.pick([0, 1, 1, 2]),
  }
}

export function describeDay({ receiver, probing, size, isCompacting }: DayPlan): string {
  const probes = receivers[receiver].kind === 'listener' && probing ? ` (${probing})` : ''
  return `a worst day of ${size} nodes with ${receiver}${probes} and ${isCompacting ? 'short' : 'long'} logs`
}

// Draws the next processes to kill from a seed: single processes, several at once, whole machines, or everything. The
// seed does not fix the timing.

import { Random } from '../../../sim/world/random.ts'

export type Part = 'sidecar' | 'application'

export interface Victim {
  readonly id: string
  readonly part: Part
}

export interface Strike {
  readonly kind: StrikeKind
  /** Processes to kill at the same moment. */
  readonly victims: readonly Victim[]
  /** Acknowledged writes to wait for before the strike. */
  readonly afterWrites: number
  /**
   * The strike also comes when no write was acknowledged for this time. A short time interrupts the recovery from the
   * strike before.
   */
  readonly patienceMs: number
  /** Acknowledged writes to wait for before the victims are restarted. 0 restarts them immediately. */
  readonly downForWrites: number
  /**
   * The victims are also restarted when no write was acknowledged for this time, because there may be no quorum without
   * them.
   */
  readonly downPatienceMs: number
}

export const strikeKinds = [
  'a sidecar',
  'an application',
  'the leading sidecar',
  'a machine',
  'the leading machine',
  'two machines',
  'all sidecars',
  'all applications',
  'everything',
] as const
export type StrikeKind = (typeof strikeKinds)[number]

/** Small strikes are more frequent, so that the cluster makes progress between large ones. */
const weights: Readonly<Record<StrikeKind, number>> = {
  'a sidecar': 5,
  'an application': 5,
  'the leading sidecar': 4,
  'a machine': 4,
  'the leading machine': 3,
  'two machines': 2,
  'all sidecars': 1,
  'all applications': 1,
  everything: 1,
}
const lots = strikeKinds.flatMap((kind) => Array<StrikeKind>(weights[kind]).fill(kind))

export class KillPlan {
  readonly #random: Random
  readonly #ids: readonly string[]
  /** Kinds that have not occurred yet, small ones first, so that a short run has some of each. */
  #fresh: readonly StrikeKind[]

  constructor(seed: number, ids: readonly string[]) {
    this.#random = new Random(seed, 'kills')
    this.#ids = ids
    const isSmall = (kind: StrikeKind) => weights[kind] > 2
    const shuffled = this.#random.shuffled(strikeKinds)
    this.#fresh = [...shuffled.filter(isSmall), ...shuffled.filter((kind) => !isSmall(kind))]
  }

  /** `leader` may be any node when there is no leader. */
  next(leader: string): Strike {
    const random = this.#random
    const kind = (random.chance(0.6) ? this.#fresh[0] : undefined) ?? random.pick(lots)
    this.#fresh = this.#fresh.filter((each) => each !== kind)
    // Sometimes a machine is down for so long that it needs a snapshot.
    const isLong = kind === 'a machine' && random.chance(0.4)
    return {
      kind,
      victims: this.#victims(kind, leader),
      afterWrites: random.below(120),
      patienceMs: random.chance(0.25) ? random.below(800) : 8_000,
      downForWrites: isLong ? 400 : random.chance(0.3) ? 0 : random.below(60),
      downPatienceMs: isLong ? 10_000 : 1_000,
    }
  }

  #victims(kind: StrikeKind, leader: string): readonly Victim[] {
    const random = this.#random
    const sidecars = (ids: readonly string[]) => ids.map((id): Victim => ({ id, part: 'sidecar' }))
    const applications = (ids: readonly string[]) => ids.map((id): Victim => ({ id, part: 'application' }))
    const machines = (ids: readonly string[]) => [...sidecars(ids), ...applications(ids)]
    switch (kind) {
      case 'a sidecar':
        return sidecars([random.pick(this.#ids)])
      case 'an application':
        return applications([random.pick(this.#ids)])
      case 'the leading sidecar':
        return sidecars([leader])
      case 'a machine':
        return machines([random.pick(this.#ids)])
      case 'the leading machine':
        return machines([leader])
      case 'two machines':
        return machines(random.shuffled(this.#ids).slice(0, 2))
      case 'all sidecars':
        return sidecars(this.#ids)
      case 'all applications':
        return applications(this.#ids)
      case 'everything':
        return machines(this.#ids)
      default:
        return kind satisfies never
    }
  }
}

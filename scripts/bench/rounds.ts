// Measures systems in turn, so that a change of the machine's speed affects all of them equally. A round during which
// other work used the cores is left out.

import { Interrupted } from './connection.ts'
import { type OtherWork, otherWorkBetween, readMachineTimes } from './other-work.ts'

/** Figures by name and unit, such as `p50 ms`. */
export type Figures = Readonly<Record<string, number>>

export interface Measurement {
  /** Such as `64 clients`. */
  readonly case: string
  readonly system: string
  readonly round: number
  readonly figures: Figures
  readonly otherWork?: OtherWork
}

export interface Turns {
  readonly rounds: number
  /** Length of one measurement. */
  readonly forMs: number
  /** Length of the load before the first round, in which V8 optimises the code. */
  readonly warmUpMs: number
}

/** Other work that takes more than this share of all cores disturbs a measurement. */
const quietShare = 0.1

/** Reverses the order after each round, so that a machine that keeps getting slower favours no system. */
export async function measureInTurn<T extends { readonly name: string }, C>(
  systems: readonly T[],
  cases: ReadonlyMap<string, C>,
  rounds: number,
  measure: (system: T, of: C) => Promise<Figures>,
): Promise<Measurement[]> {
  const measurements: Measurement[] = []
  for (let round = 1; round <= rounds; round++) {
    const order = round % 2 === 1 ? systems : systems.toReversed()
    for (const [name, of] of cases) {
      for (const system of order) {
        try {
          const before = readMachineTimes()
          const figures = await measure(system, of)
          const otherWork = otherWorkBetween(before, readMachineTimes())
          measurements.push({ case: name, system: system.name, round, figures, otherWork })
        } catch (error) {
          if (!(error instanceof Interrupted)) throw error
          console.log(`Left out: ${system.name}, ${name}, round ${round}. ${error.message}`)
        }
      }
    }
  }
  return measurements
}

/**
 * Leaves out the disturbed rounds of each case, for all systems. If they are more than half of the case's rounds, it
 * keeps them, and marks the case with `!`. `remarks` has a sentence for each case with such rounds.
 */
export function withoutDisturbedRounds(all: readonly Measurement[]): { kept: Measurement[]; remarks: string[] } {
  const kept: Measurement[] = []
  const remarks: string[] = []
  for (const name of new Set(all.map((one) => one.case))) {
    const own = all.filter((one) => one.case === name)
    const disturbed = own.flatMap(({ round, otherWork }) =>
      otherWork !== undefined && otherWork.share > quietShare ? [{ round, ...otherWork }] : [],
    )
    const bad = new Set(disturbed.map(({ round }) => round))
    const rounds = new Set(own.map(({ round }) => round)).size
    const isUsable = bad.size <= rounds / 2
    kept.push(
      ...(isUsable ? own.filter(({ round }) => !bad.has(round)) : own.map((one) => ({ ...one, case: `!${name}` }))),
    )
    const [worst] = disturbed.sort((one, other) => other.share - one.share)
    if (worst === undefined) continue
    const cause = `Other work took up to ${Math.round(100 * worst.share)} % of the cores, most of all ${worst.largest}.`
    const outcome = isUsable ? 'and are left out' : 'so it is marked with "!": do not quote its figures'
    remarks.push(`${name}: ${bad.size} of ${rounds} rounds were disturbed, ${outcome}. ${cause}`)
  }
  return { kept, remarks }
}

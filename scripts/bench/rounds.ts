// Measures systems in turn, so that other work on the machine disturbs all of them equally.

import { Interrupted } from './connection.ts'

/** Figures by name and unit, such as `p50 ms`. */
export type Figures = Readonly<Record<string, number>>

export interface Measurement {
  /** Such as `64 clients`. */
  readonly case: string
  readonly system: string
  readonly round: number
  readonly figures: Figures
}

export interface Turns {
  readonly rounds: number
  /** Length of one measurement. */
  readonly forMs: number
  /** Length of the load before the first round, in which V8 optimises the code. */
  readonly warmUpMs: number
}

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
          measurements.push({ case: name, system: system.name, round, figures: await measure(system, of) })
        } catch (error) {
          if (!(error instanceof Interrupted)) throw error
          console.log(`Left out: ${system.name}, ${name}, round ${round}. ${error.message}`)
        }
      }
    }
  }
  return measurements
}

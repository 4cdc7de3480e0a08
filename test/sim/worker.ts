// A process that receives seeds, runs their histories one after the other, and sends a report of each.

import { type AnyFaultKind, runSeed, type SeedResult } from './seed.ts'

export interface Order {
  readonly seeds: readonly number[]
  readonly without: readonly AnyFaultKind[]
}

export type Report = Omit<SeedResult, 'faults'>

if (process.send !== undefined) {
  process.on('message', async ({ seeds, without }: Order) => {
    for (const seed of seeds) process.send?.(reportOf(await runSeed(seed, { without })))
  })
}

export function reportOf({ faults: _, ...report }: SeedResult): Report {
  return report
}

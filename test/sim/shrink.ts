// Finds the fewest kinds of fault with which a seed still breaks the same invariant. Leaves out each kind in turn, for
// good if the seed still fails.

import { type AnyFaultKind, runSeed, type SeedResult } from './seed.ts'

/** `seed` must fail. Must be called from a macrotask. */
export function shrink(seed: number, told: (line: string) => void): { without: AnyFaultKind[]; result: SeedResult } {
  let result = runSeed(seed)
  const invariant = result.violation?.invariant
  const without: AnyFaultKind[] = []
  for (const kind of result.faults) {
    const attempt = runSeed(seed, { without: [...without, kind] })
    const stays = attempt.violation?.invariant === invariant
    told(`without ${kind}: ${stays ? 'still fails' : (attempt.violation?.invariant ?? 'passes')}`)
    if (!stays) continue
    without.push(kind)
    result = attempt
  }
  return { without, result }
}

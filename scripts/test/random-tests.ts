// Finds the tests whose cases depend on TEST_SEED. Only these are worth running again with a fresh seed.

import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { readImports } from '../check-imports/source.ts'

const seedFile = 'scripts/harness/test-seed.ts'

/** Whether a file imports the seed, directly or through other files of the tests. */
export function isRandom(file: string, seen = new Set<string>()): boolean {
  if (file === seedFile) return true
  if (seen.has(file) || !/^test\/.*\.ts$/.test(file)) return false
  seen.add(file)
  return readImports(readFileSync(file, 'utf8')).some(
    ({ specifier, typeOnly }) =>
      !typeOnly && specifier.startsWith('.') && isRandom(join(dirname(file), specifier), seen),
  )
}

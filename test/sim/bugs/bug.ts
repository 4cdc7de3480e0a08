// A planted bug is a change of the source text of the production code.

import type { Patch } from '../../../scripts/build/compile.ts'

export interface PlantedBug {
  readonly name: string
  readonly patches: readonly Patch[]
  readonly directed?: string
  /** Only the multiples of this number are seeds that reach the bug. */
  readonly seedStep?: number
}

export function bug(name: string, file: string, find: string, replace: string): PlantedBug {
  return { name, patches: [{ file: `src/${file}`, find, replace }] }
}

/** Several changes for one fault, which also remove the checks against it. */
export function bugs(
  name: string,
  changes: readonly (readonly [file: string, find: string, replace: string])[],
): PlantedBug {
  return { name, patches: changes.map(([file, find, replace]) => ({ file: `src/${file}`, find, replace })) }
}

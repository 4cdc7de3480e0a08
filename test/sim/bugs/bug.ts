// A planted bug is a change of the source text of the production code.

import type { Patch } from '../../../scripts/build/compile.ts'
import type { Part } from '../whole/plan.ts'

export interface PlantedBug {
  readonly name: string
  readonly patches: readonly Patch[]
  /** A test that fails with the bug and passes without it, as `test/folder/file.test.ts: words of the title`. */
  readonly directed?: string
  /** Only a failure that matches this counts. By default, every failure counts that is not a crash. */
  readonly failsWith?: RegExp
  /** Only histories with sessions reach the bug. */
  readonly needsSessions?: boolean
  /** Only those of them that have workflows reach the bug. */
  readonly needsWorkflows?: boolean
  /** Only histories of fleets reach the bug. All other bugs are hunted in short histories. */
  readonly needsFleet?: boolean
  /** Only histories whose applications are upgraded, or deviate, reach the bug. */
  readonly needsInstances?: boolean
  /** Only histories with listeners reach the bug. */
  readonly needsListeners?: boolean
  /** Only histories with erasures reach the bug. All other bugs are hunted without erasures. */
  readonly needsErasures?: boolean
  /** Only histories with large values reach the bug. All other bugs are hunted without them. */
  readonly needsLargeValues?: boolean
  /** Only histories that delete files reach the bug. All other bugs are hunted without that. */
  readonly needsLostFiles?: boolean
  /** Only worst days reach the bug. */
  readonly needsWorstDay?: boolean
  /** Only whole-stack histories with all these parts reach the bug. */
  readonly needsWholeStack?: readonly Part[]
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

export function withSessions(planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, needsSessions: true }))
}

export function withWorkflows(planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return withSessions(planted).map((each) => ({ ...each, needsWorkflows: true }))
}

export function inFleets(planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, needsFleet: true }))
}

export function inWholeStack(parts: readonly Part[], planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, needsWholeStack: parts }))
}

/** The test with this title in test/alone/store/jobs/ fails with each of these bugs. */
export function inStoreTest(file: string, title: string, planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, directed: `test/alone/store/jobs/${file}.test.ts: ${title}` }))
}

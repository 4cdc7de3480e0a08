// All checks in order. Checks that restore snapshots come after the check that snapshots can be restored.

import type { Description } from '../../server/delivery/release/machine.ts'
import type { Check } from './check.ts'
import { determinism, exactResults } from './checks/determinism.ts'
import { digests } from './checks/digests.ts'
import { faults } from './checks/faults.ts'
import { largeInteger } from './checks/large-integer.ts'
import { leadership } from './checks/leadership.ts'
import { overlap } from './checks/overlap.ts'
import { replay } from './checks/replay.ts'
import { signatures } from './checks/signatures.ts'
import { largeSnapshot, snapshots } from './checks/snapshots.ts'
import { taking } from './checks/taking.ts'
import { versions } from './checks/versions.ts'

export const allChecks: readonly Check[] = [
  ...taking,
  ...snapshots,
  ...versions,
  ...digests,
  ...determinism,
  ...exactResults,
  ...replay,
  ...faults,
  overlap,
  ...signatures,
  ...leadership,
  // Such an integer may make later sums overflow.
  largeInteger,
  // This check comes last, because its snapshot, padded with spaces to 4 MiB, may crash the application.
  largeSnapshot,
]

const ofMachine: ReadonlySet<Check> = new Set([...versions, ...digests])

/**
 * Returns the checks for this application. Versions and digests are checked only for a state machine: an application
 * whose answer to GET /position has the field `machine`.
 */
export function checksFor({ machine }: Description): readonly Check[] {
  return machine === null ? allChecks.filter((check) => !ofMachine.has(check)) : allChecks
}

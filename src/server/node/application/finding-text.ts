// A finding in words, for the journal and the status.

import type { FindingStatus } from '../shared/application-views.ts'
import { some } from '../shared/problem.ts'

export function describeFinding(finding: FindingStatus): string {
  const { member, by, index, others, isOutvoted, isDeterministic, isSetAside, copiedFrom } = finding
  const names = some(others.toSorted())
  const against = isOutvoted ? `the majority${others.length === 0 ? '' : ` (${names})`}` : names
  const difference =
    by === 'results'
      ? `The application of ${member} answered command ${index} differently from ${against}.`
      : `The state of the application of ${member} differs from that of ${against} at entry ${index}.`
  const what =
    copiedFrom === undefined
      ? difference
      : `The application of ${member} was restored from a snapshot of ${copiedFrom}, and has inherited the finding at entry ${index}. A copy counts towards no majority.`
  if (isSetAside) return `${what} It is set aside: its sidecar refuses commands and barriers.`
  if (!isOutvoted && finding.facesCopies)
    return `${what} Without copies, no majority agrees, so it is unknown which side is right.`
  if (!isOutvoted) return `${what} No majority agrees, so it is unknown which side is right.`
  return isDeterministic ? `${what} It still serves, because too few other instances run.` : what
}

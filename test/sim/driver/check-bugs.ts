// The part of `npm run check` that finds the planted bugs which no longer fit the source.

import { allBugs } from '../bugs/lists.ts'
import { describeMisfit, findMisfitsQuickly } from './misfits.ts'

for (const [bug, reason] of await findMisfitsQuickly(allBugs)) {
  console.error(describeMisfit(bug, reason))
  process.exitCode = 1
}

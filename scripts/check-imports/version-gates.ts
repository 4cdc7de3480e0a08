// Keeps code for old cluster versions out of a running node. A leader raises the store to the floor before any other
// entry, so only the code that reads stored data meets a version below it.

import { floorVersion, since } from '../../src/common/cluster-version.ts'
import type { Violation } from './rules.ts'
import { linesWith } from './source.ts'

/** These folders and files replay old logs, or decode old files. Name any other decoder of files here. */
const readersOfOldData = ['src/server/store/', 'src/server/recovery/', 'src/common/job-options.ts']

const versions: Readonly<Record<string, number>> = since
const gate = /(?<![.\w$])since\.\w+/g

export function checkVersionGates(file: string, source: string, floor = floorVersion): readonly Violation[] {
  if (!file.startsWith('src/') || readersOfOldData.some((path) => file.startsWith(path))) return []
  const advice = 'delete the gate, or name this decoder of old files in scripts/check-imports/version-gates.ts'
  return linesWith(source, gate)
    .filter(({ text }) => (versions[text.slice('since.'.length)] ?? Number.POSITIVE_INFINITY) <= floor)
    .map(({ line, text }) => ({ file, line, rule: `${text} always holds from the floor ${floor} on: ${advice}` }))
}

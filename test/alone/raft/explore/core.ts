// Loads the production code of src/server/raft/, with or without a planted bug.

import { readFile, writeFile } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { compileText } from '../../../../scripts/build/compile.ts'
import type { Raft } from '../../../../src/server/raft/raft.ts'
import type { RaftOptions, RaftState } from '../../../../src/server/raft/state.ts'
import { plantedBugs } from '../../../sim/bugs/planted-bugs.ts'
import { exploredBugs } from './bugs.ts'

export type OpenRaft = Raft & { readonly $s: RaftState }
export type Core = new (options: RaftOptions, nowMs: number) => OpenRaft

/** Renames each private field `#name` to `$name`, so that the state of a node can be copied and compared. */
export async function loadCore(bugName?: string): Promise<Core> {
  const bug = [...plantedBugs, ...exploredBugs].find(({ name }) => name === bugName)
  if (bugName !== undefined && bug === undefined)
    throw new Error(`Cannot plant "${bugName}": no bug has this name. Correct the name in explore/scenarios.ts.`)
  const name = `explore/${bugName?.replace(/\W/g, '-') ?? 'unchanged'}`
  const path = await compileText(name, "export { Raft } from './src/server/raft/raft.ts'", bug?.patches)
  await writeFile(path, (await readFile(path, 'utf8')).replace(/#(?=[a-z])/g, '$$'))
  return (await import(pathToFileURL(path).href)).Raft
}

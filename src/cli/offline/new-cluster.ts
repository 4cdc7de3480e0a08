// Begins a new cluster with earlier data, for `restore` and `recover`. Its only member is this node: the others join it
// with empty directories.

import { randomBytes } from 'node:crypto'
import type { EntryId } from '../../server/raft/entry.ts'
import { type RestoreOptions, restoreDirectory } from '../../server/recovery/new-directory.ts'
import { type HeldDirectory, replaceFiles } from '../../server/recovery/replace-files.ts'
import { giveToOwner } from '../../server/storage/disk/node-disk.ts'
import { cliExitCodes } from '../exit-codes.ts'
import type { Printed } from '../sidecar-call.ts'
import { holding, type Replacement } from './holding.ts'

export interface NewCluster extends Omit<RestoreOptions, 'disk' | 'identity' | 'mayGoOn'> {
  readonly identity: Omit<RestoreOptions['identity'], 'incarnation'>
  /** Null: the directory must be unused. */
  readonly replacement: Replacement | null
}

export async function beginCluster({ identity, replacement, ...options }: NewCluster): Promise<void> {
  const own = { ...identity, incarnation: randomBytes(8).toString('hex') }
  const create = async ({ disk, directory, mayGoOn }: HeldDirectory) => {
    await restoreDirectory({ ...options, disk, directory, identity: own, mayGoOn })
  }
  if (replacement === null) return holding(options.directory, create)
  await replaceFiles(replacement, replacement.oldName, async (directory) => {
    await create({ ...replacement, directory })
    // The files have their owner before a node can start with them.
    await giveToOwner(replacement.directory)
    await giveToOwner(directory)
  })
}

/** The answer of a command that began no cluster because of the others. `json` has the other fields of its answer. */
export function refusedFor(objections: readonly string[], json: Readonly<Record<string, unknown>>): Printed {
  const text = `Nothing was changed, because the new cluster would not be the only one:
${objections.map((objection) => `- ${objection}`).join('\n')}
With --force, the new cluster begins in any case.`
  return { json: { ...json, objections }, text, exitCode: cliExitCodes.refused }
}

/** For a cluster without entries after its state. */
export async function* nothing(): AsyncGenerator<never> {}

/** What to do after `restore` and `recover`. */
export function nextSteps(name: string, after: EntryId): string {
  return `Its indexes continue after ${after.index}, and its terms after ${after.term}: none of the old cluster repeats.
Start ${name}. On each other machine, run \`raft-sidecar reset\` and start the node: it joins. Do not restore or recover there.`
}

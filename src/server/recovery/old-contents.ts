// What a data directory and each of its old directories hold, so that the operator can choose one. Only reads.

import { FatalError } from '../base/errors.ts'
import type { EntryId } from '../raft/entry.ts'
import { DamageError, diskFailure } from '../storage/damage.ts'
import { judgeDirectory, type Reading } from '../storage/directory/judge-directory.ts'
import { recoveredOf } from '../storage/directory/open-directory.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { oldDirectoriesIn } from './old-directories.ts'

export type NodeFiles =
  | { readonly type: 'empty' | 'in-use' }
  | { readonly type: 'unreadable'; readonly problem: string }
  | {
      readonly type: 'data'
      readonly cluster: string
      /** The index after which the cluster's log begins. It tells clusters with the same name apart. */
      readonly after: number
      readonly hasStarted: boolean
      /** The last entry, committed or not, and its time. */
      readonly last: EntryId
      readonly timestamp: string
    }

/** Describes the current files (with the name null), and then each old directory, newest first. */
export async function contentsOfAll(
  disk: ReadOnlyDisk,
  directory: string,
  { isRunning }: { readonly isRunning: boolean },
): Promise<readonly ({ readonly name: string | null } & NodeFiles)[]> {
  const olds = await oldDirectoriesIn(disk, directory).catch((error: unknown) => {
    throw diskFailure(`look into ${directory}`, error)
  })
  const current: NodeFiles = isRunning ? { type: 'in-use' } : await contentsOf(disk, directory)
  const all: ({ readonly name: string | null } & NodeFiles)[] = [{ name: null, ...current }]
  for (const name of olds) all.push({ name, ...(await contentsOf(disk, `${directory}/${name}`)) })
  return all
}

/** Describes the node's files in one directory: their cluster and last entry, or that they are empty or unreadable. */
async function contentsOf(disk: ReadOnlyDisk, path: string): Promise<NodeFiles> {
  try {
    const reading: Reading = { metafile: null, log: null }
    const judged = await judgeDirectory(disk, path, reading)
    if (judged === null || reading.metafile === null) return { type: 'empty' }
    const { identity, run } = reading.metafile
    const { lastIndex, termRuns, base, lastTimes } = recoveredOf(reading.metafile, judged)
    return {
      type: 'data',
      cluster: identity.cluster,
      after: identity.after.index,
      hasStarted: run !== null,
      last: { index: lastIndex, term: (termRuns.at(-1) ?? base).term },
      timestamp: new Date(lastTimes.timestampMs).toISOString(),
    }
  } catch (error) {
    // Leave out the advice in the message of a DamageError, which is meant for a node that is starting.
    if (error instanceof DamageError) return { type: 'unreadable', problem: `${error.path}: ${error.problem}` }
    const failure = error instanceof FatalError ? error : diskFailure(`read ${path}`, error)
    return { type: 'unreadable', problem: failure.message }
  }
}

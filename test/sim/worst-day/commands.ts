// `recover`, `restore` and `reset` with --replace, put together from the production code as src/cli/offline/ does.

import { nothing } from '../../../src/cli/offline/new-cluster.ts'
import { beginningAfter } from '../../../src/server/founding/beginning.ts'
import {
  type CheckedBackup,
  checkBackup,
  type RestoreOptions,
  restoreDirectory,
} from '../../../src/server/recovery/new-directory.ts'
import {
  lastUsedIn,
  logDirectoryFor,
  nextOldName,
  oldDirectoriesIn,
} from '../../../src/server/recovery/old-directories.ts'
import { recoveryOf } from '../../../src/server/recovery/recover.ts'
import {
  markJoinOnly,
  type NestedDisk,
  putBack,
  replaceFiles,
  rollBack,
} from '../../../src/server/recovery/replace-files.ts'
import { openSurvivor } from '../../../src/server/recovery/survivor.ts'
import { continueUntil, type Point } from '../../../src/server/recovery/until.ts'
import { OpenSnapshot } from '../../../src/server/storage/snapshots/stored-snapshot.ts'
import { decodeStore } from '../../../src/server/store/snapshot.ts'
import { clusterName, segmentBytes } from '../clusters/machine.ts'
import { digestOf } from '../invariants/reference-store.ts'

export type { Point }

export interface Place {
  readonly disk: NestedDisk
  readonly directory: string
  readonly name: string
  readonly peerAddress: string
  readonly incarnation: string
  readonly unixMs: number
}

const nextTurn = async () => {}
const mayGoOn = () => {}

async function hold({ disk, directory, unixMs }: Place) {
  const held = { disk, directory, mayGoOn }
  await rollBack(held)
  return { held, oldName: await nextOldName(disk, directory, unixMs) }
}

async function begin(place: Place, options: Pick<RestoreOptions, 'state' | 'after' | 'entries' | 'position'>) {
  const { held, oldName } = await hold(place)
  const { disk, name, peerAddress, incarnation } = place
  const identity = { cluster: clusterName, name, peerAddress, incarnation }
  await replaceFiles(held, oldName, (directory) =>
    restoreDirectory({ ...options, disk, directory, identity, segmentBytes, mayGoOn }),
  )
}

export async function recover(place: Place, _without: readonly number[]): Promise<void> {
  await hold(place)
  const survivor = await openSurvivor(place.disk, place.directory)
  const after = beginningAfter(
    { index: survivor.recovered.lastIndex, term: survivor.recovered.hardState.currentTerm },
    place.unixMs,
  )
  await begin(place, { ...recoveryOf(survivor, after, nextTurn, digestOf), after })
}

export async function restore(place: Place, path: string): Promise<void> {
  const { verified } = await checkBackup(place.disk, path)
  const after = beginningAfter(verified.metadata.lastIncluded, place.unixMs)
  await begin(place, {
    state: await OpenSnapshot.open(place.disk, path, verified),
    after,
    entries: nothing(),
    position: 0,
  })
}

export async function restoreUntil(place: Place, backups: readonly string[], point: Point): Promise<string> {
  await hold(place)
  const { disk } = place
  const index = 'index' in point ? point.index : beginningAfter({ index: 0, term: 0 }, point.unixMs).index
  const plan = await continueUntil({
    disk,
    backups,
    directory: await logDirectoryFor(disk, place.directory, index),
    point,
    digest: digestOf,
    nextTurn,
    onProgress: () => {},
    loadStore: async ({ path, verified }: CheckedBackup) =>
      decodeStore((await OpenSnapshot.open(disk, path, verified)).store(), verified.metadata, nextTurn),
  })
  await begin(place, {
    state: await plan.open(),
    after: beginningAfter(plan.known, place.unixMs),
    entries: nothing(),
    position: 0,
  })
  return plan.backup.path
}

export async function resetFiles(place: Place): Promise<void> {
  const { held, oldName } = await hold(place)
  await replaceFiles(held, oldName, (path) => markJoinOnly(place.disk, path))
}

/** Name of the old directory with the files from before the last command. */
export function lastUsed({ disk, directory }: Place): Promise<string | null> {
  return lastUsedIn(disk, directory)
}

export async function undo(place: Place, from: string): Promise<void> {
  const { held, oldName } = await hold(place)
  if ((await oldDirectoriesIn(place.disk, place.directory)).includes(from)) await putBack(held, { from, to: oldName })
}

export async function lastIndexOf(place: Place): Promise<number> {
  await hold(place)
  return (await openSurvivor(place.disk, place.directory)).recovered.lastIndex
}

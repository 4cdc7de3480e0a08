// Removes the files that may still hold erased data, once the log is compacted through the `erase` entry. An empty
// file, `erased-<index>`, marks that this is done. Without the mark, each start would also remove newer compacted log
// files, which `restore --until` needs.

import { isOldDirectoryName } from './directory/judge-directory.ts'
import { createTemporary, type Disk } from './disk/disk.ts'
import type { Space } from './disk/space.ts'
import { isReplacedStateName } from './replaced-states.ts'
import { resultsName } from './small-files/results-file.ts'
import { smallCacheNames } from './small-files/small-caches.ts'
import type { SnapshotStore } from './snapshots/snapshot-store.ts'

interface Files {
  readonly disk: Disk
  readonly directory: string
  readonly space: Space
  readonly snapshots: SnapshotStore
  /** Whether the storage has neither failed nor begun to close. If false, requested file removals may not happen. */
  readonly isOpen: () => boolean
}

export function isErasureMark(name: string): boolean {
  return /^erased-\d+$/.test(name)
}

/**
 * Removes the files that may hold deleted data from before `index`. Resolves with the paths that only an operator may
 * delete, or with null when the call must be repeated. `forgetAnswers` drops the application's recorded results.
 */
export async function eraseFiles(
  { disk, directory, space, snapshots, isOpen }: Files,
  { index, entry }: { readonly index: number; readonly entry: number },
  forgetAnswers: () => Promise<void>,
): Promise<readonly string[] | null> {
  const mark = `erased-${index}`
  let names = await disk.list(directory)
  if (!names.some((name) => isErasureMark(name) && Number(name.slice('erased-'.length)) >= entry)) {
    await forgetAnswers()
    if (!isOpen()) return null
    space.dropPast()
    for (const name of [...smallCacheNames, resultsName, ...names.filter(isErasureMark)]) space.remove(name)
    await snapshots.dropBefore(index)
    await space.removed()
    names = await disk.list(directory)
    if (!isOpen() || names.some((name) => snapshots.mayPrecede(name, index))) return null
    // Temporary files were removed without a sync, so a crash could bring them back.
    await disk.syncDirectory(directory)
    // Create the empty file that marks the erasure as done. `createTemporary` is used because it reports a failed sync
    // without waiting for the file to close, so the node can stop at once.
    await createTemporary(disk, `${directory}/${mark}`, () => {})
    await disk.syncDirectory(directory)
  }
  const copies = names.filter((name) => isReplacedStateName(name) || isOldDirectoryName(name))
  return copies.map((name) => `${directory}/${name}`)
}

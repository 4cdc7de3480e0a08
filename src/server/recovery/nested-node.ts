// Notices a DATA_DIR that is one level above or below the directory of the node. The image keeps a node in /data, and
// the StatefulSet in /data/node. A restore into the wrong one would succeed, and change nothing that the node reads.

import { dirname } from 'node:path'
import { exitCodes, FatalError } from '../base/errors.ts'
import { isOldDirectoryName, replacingName } from '../storage/directory/judge-directory.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { metafileName, readMetafile } from '../storage/small-files/metafile.ts'
import { newcomerFiles } from '../storage/small-files/newcomer-file.ts'
import { hasNodeFiles } from './old-directories.ts'

/**
 * Throws if no node has run in `directory`, but its parent or a subdirectory belongs to a node. That does not apply to
 * `log`, which the operator has named as the old directory.
 */
export async function refuseNestedNode(disk: ReadOnlyDisk, directory: string, log?: string): Promise<void> {
  if (await hasHadNode(disk, directory)) return
  const children = (await namesIn(disk, directory)).filter((name) => !isOldDirectoryName(name))
  const nodes: string[] = []
  for (const path of children.map((name) => `${directory}/${name}`))
    if ((await namesIn(disk, path)).some((name) => name === metafileName || newcomerFiles.includes(name)))
      nodes.push(path)
  // The parent counts only if a node has run in it. Otherwise its files may be those of a restore in the wrong place.
  if ((await readMetafile(disk, dirname(directory)).catch(() => null))?.run) nodes.push(dirname(directory))
  const path = nodes.find((each) => each !== log)
  if (path === undefined) return
  const advice = `Set DATA_DIR=${path}, as for the node. If no node uses those files, move them elsewhere.`
  const message = `Cannot use ${directory}: no node has run in it, but ${path} holds one. Nothing was changed. ${advice}`
  throw new FatalError(exitCodes.configuration, message)
}

/** Throws before a node begins without data, if its parent directory holds a restore that no node has started with. */
export async function refuseRestoreInParent(disk: ReadOnlyDisk, directory: string): Promise<void> {
  const parent = dirname(directory)
  if ((await readMetafile(disk, parent).catch(() => null))?.run !== null) return
  if ((await namesIn(disk, directory)).some((name) => newcomerFiles.includes(name) || isOldDirectoryName(name))) return
  const advice = `Repeat the restore with DATA_DIR=${directory}. To join a running cluster instead, run \`raft-sidecar reset\`.`
  const message = `Cannot start without data in ${directory}: a backup was restored into ${parent}. ${advice}`
  throw new FatalError(exitCodes.configuration, message)
}

/** Whether a node has run with the current files, or with files that a command has replaced. */
async function hasHadNode(disk: ReadOnlyDisk, directory: string): Promise<boolean> {
  const names = await namesIn(disk, directory)
  // The files of an interrupted command can be in any of its subdirectories.
  if (names.includes(replacingName)) return true
  for (const path of [directory, ...names.filter(isOldDirectoryName).map((name) => `${directory}/${name}`)])
    if (await hasNodeFiles(disk, path).catch(() => true)) return true
  return false
}

/** Empty for a file, and for a directory that is missing or closed to this user, such as lost+found. */
function namesIn(disk: ReadOnlyDisk, path: string): Promise<string[]> {
  return disk.list(path).catch(() => [])
}

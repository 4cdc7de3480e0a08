// Holds a data directory for a command that writes to it, so that no node starts between its checks and its changes.

import { rmdir } from 'node:fs/promises'
import type { FatalError } from '../../server/base/errors.ts'
import { nextOldName } from '../../server/recovery/old-directories.ts'
import { filesOfNode, type HeldDirectory, rollBack } from '../../server/recovery/replace-files.ts'
import { diskFailure } from '../../server/storage/damage.ts'
import { lockDirectory } from '../../server/storage/directory/directory-lock.ts'
import { giveToOwner, nodeDisk } from '../../server/storage/disk/node-disk.ts'

export interface Replacement extends HeldDirectory {
  /** Name of the old directory for the current files. */
  readonly oldName: string
  /** Its path, or null when there are no files to keep. */
  readonly oldDirectory: string | null
}

export async function holding<T>(directory: string, use: (held: HeldDirectory) => Promise<T>): Promise<T> {
  let lost: FatalError | null = null
  const unlock = await lockDirectory(directory, (error) => {
    lost = error
  })
  const mayGoOn = () => {
    if (lost !== null) throw lost
  }
  try {
    // If this process is killed, the service must still be able to read the lock.
    await giveToOwner(directory)
    return await use({ disk: { ...nodeDisk, removeDirectory: rmdir }, directory, mayGoOn })
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? diskFailure(`change ${directory}`, error) : error
  } finally {
    await unlock()
    await giveToOwner(directory)
  }
}

/** For a command that replaces the files. It finds them as they were before any interrupted command. */
export function replacing<T>(
  directory: string,
  warn: (sentence: string) => void,
  use: (replacement: Replacement) => Promise<T>,
): Promise<T> {
  return holding(directory, async (held) => {
    if (await rollBack(held))
      warn(`An earlier command was interrupted. ${directory} has the files from before it again.`)
    const oldName = await nextOldName(nodeDisk, directory, Date.now())
    const hasFiles = (await filesOfNode(nodeDisk, directory)).length > 0
    return use({ ...held, oldName, oldDirectory: hasFiles ? `${directory}/${oldName}` : null })
  })
}

export function whatIsKept({ directory, oldName, oldDirectory }: Replacement): string {
  if (oldDirectory === null) return `${directory} holds no files of a node.`
  return `The current files will be kept in ${oldDirectory}. \`raft-sidecar reset --undo ${oldName}\` puts them back.`
}

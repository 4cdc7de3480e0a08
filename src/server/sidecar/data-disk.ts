// Lets a backup find out whether it shares the file system of the data. Paths cannot show that, because a service
// or a container has its own mounts, and its directory may be closed to other users.

import { createHash } from 'node:crypto'
import { readdir, stat } from 'node:fs/promises'
import { readBootId } from '../storage/directory/directory-lock.ts'
import { isPastName } from '../storage/log/past-segments.ts'

/**
 * Returns the id of the data's file system, and the size of the old log segments that the node could delete to fit a
 * backup. `neededBytes`, the segments after the newest backup, are not counted.
 */
export async function describeDataDisk(
  directory: string,
  neededBytes = 0,
  beginning = { index: 0, isEmpty: false },
): Promise<{ fileSystem: string | null; pastBytes: number; foundedAfter?: number }> {
  let pastBytes = 0
  // Ignore a failed `stat`, because the node may have deleted that old log segment since the listing.
  for (const name of (await readdir(directory)).filter(isPastName))
    pastBytes += 512 * ((await stat(`${directory}/${name}`).catch(() => null))?.blocks ?? 0)
  return {
    fileSystem: await fileSystemId(directory),
    pastBytes: Math.max(pastBytes - neededBytes, 0),
    ...(beginning.isEmpty && { foundedAfter: beginning.index }),
  }
}

/**
 * Returns an id of the directory's file system that is equal in all containers of this machine, or null if it cannot be
 * read. The id includes the kernel's boot id, because other machines use the same device numbers.
 */
export async function fileSystemId(directory: string): Promise<string | null> {
  try {
    const { dev } = await stat(directory, { bigint: true })
    return createHash('sha256')
      .update(`${await readBootId()} ${dev}`)
      .digest('base64url')
  } catch {
    return null
  }
}

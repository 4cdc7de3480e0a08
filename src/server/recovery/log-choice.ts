// Chooses the log that contains the time or index given to `restore --until`. That log is in the data directory, or in
// an `old-…` subdirectory with replaced files.

import { FatalError } from '../base/errors.ts'
import { beginningAfter } from '../raft/beginning.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { logDirectoryFor } from './old-directories.ts'
import { openOldLog } from './old-log.ts'
import type { Point } from './plan.ts'

/** Returns the path of the directory whose log contains the time or index to restore to. */
export async function chooseLog(disk: ReadOnlyDisk, directory: string, point: Point): Promise<string> {
  if ('index' in point) return await logDirectoryFor(disk, directory, point.index)
  const chosen = await logDirectoryFor(disk, directory, beginningAfter({ index: 0, term: 0 }, point.unixMs).index)
  // A wrong clock can make the current cluster seem to begin after the requested time. So check its entries' times too.
  return chosen === directory || (await hasEntryBy(disk, directory, point.unixMs)) ? directory : chosen
}

/** Whether the cluster in this directory has committed an entry of its own at or before this time. */
async function hasEntryBy(disk: ReadOnlyDisk, directory: string, unixMs: number): Promise<boolean> {
  const log = await openOldLog(disk, directory).catch((error: unknown) => {
    if (error instanceof FatalError) return null
    throw error
  })
  try {
    // Skip the first entries of a restored cluster while they still repeat the time of the old cluster's last entry.
    let keptMs = log?.baseMs
    for await (const { timestampMs } of log?.entries(log.baseIndex, log.commitIndex) ?? []) {
      keptMs ??= timestampMs
      if (timestampMs > keptMs) return timestampMs <= unixMs
    }
    return false
  } finally {
    await log?.close()
  }
}

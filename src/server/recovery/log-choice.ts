// Chooses the log that contains the point of `restore --until`: that of the data directory, or of an old directory.

import { FatalError } from '../base/errors.ts'
import { beginningAfter } from '../founding/beginning.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { logDirectoryFor } from './old-directories.ts'
import { openOldLog } from './old-log.ts'
import type { Point } from './until.ts'

export async function chooseLog(disk: ReadOnlyDisk, directory: string, point: Point): Promise<string> {
  if ('index' in point) return await logDirectoryFor(disk, directory, point.index)
  const chosen = await logDirectoryFor(disk, directory, beginningAfter({ index: 0, term: 0 }, point.unixMs).index)
  // A wrong clock can make the current cluster seem to begin after the point. So check the times of its entries too.
  return chosen === directory || (await hasEntryBy(disk, directory, point.unixMs)) ? directory : chosen
}

async function hasEntryBy(disk: ReadOnlyDisk, directory: string, unixMs: number): Promise<boolean> {
  const log = await openOldLog(disk, directory).catch((error: unknown) => {
    if (error instanceof FatalError) return null
    throw error
  })
  try {
    // The first entries of a restored cluster may still have the time of the last entry that it has kept.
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

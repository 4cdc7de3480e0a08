// Past segments: segments that the log no longer needs stay for a while as 0000000001.segment.past, for
// `restore --until`. A start does not read them. A past segment counts only if no gap lies between it and the log.

import { type ReadOnlyDisk, unlessMissing } from '../disk/disk.ts'
import { segmentName, segmentNumber } from './segment.ts'

const pastEnding = '.past'

/** Name of an empty marker file. It says that segments kept for `restore --until` were deleted for lack of space. */
export const noRoomName = 'past-lacked-room'

export function pastSegmentName(number: number): string {
  return segmentName(number) + pastEnding
}

/** Whether this file name belongs to a compacted segment that is kept for `restore --until`. */
export function isPastName(name: string): boolean {
  return name.endsWith(pastEnding) && segmentNumber(name.slice(0, -pastEnding.length)) !== null
}

/** The numbers of the past segments that lead up to the log, oldest first, and of the first segment of the log. */
export function findPast(names: readonly string[]): { readonly past: number[]; readonly firstOfLog: number } {
  const firstOfLog = names.map(segmentNumber).find((number) => number !== null) ?? 0
  const all = new Set(names)
  const past: number[] = []
  for (let number = firstOfLog - 1; all.has(pastSegmentName(number)); number--) past.push(number)
  return { past: past.reverse(), firstOfLog }
}

/** A view of the directory in which the past segments are part of the log, under their former names. */
export async function withPast(disk: ReadOnlyDisk, directory: string): Promise<ReadOnlyDisk> {
  const names = await disk.list(directory)
  const shown = [...findPast(names).past.map(segmentName), ...names.filter((name) => !isPastName(name))].sort()
  return {
    list: async (path) => (path === directory ? [...shown] : await disk.list(path)),
    // A running node may rename a segment at any time.
    open: (path, mode) =>
      disk.open(path, mode).catch((error: unknown) => {
        unlessMissing(error)
        if (segmentNumber(path.slice(directory.length + 1)) === null) throw error
        return disk.open(path + pastEnding, mode)
      }),
  }
}

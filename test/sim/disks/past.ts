// Checks the past segments of a node from outside: they have no gap, they reach as far back as the node says, and they
// never make its disk full.

import { isPastName } from '../../../src/server/storage/log/past-segments.ts'
import type { SimDisk } from '../world/disk.ts'
import { batchesOf, logIdentityOf, type SegmentFile, segmentsOf } from '../world/log-files.ts'
import type { World } from '../world/world.ts'

export function checkPastGaveWay(world: World, id: string, disk: SimDisk): void {
  const [left] = pastOf(id, disk)
  if (left !== undefined) world.violated('past segments never make a disk full', `${id} is full, and has ${left.path}`)
}

/** The node says that its disk holds all entries after `claimedIndex`. */
export function checkPastIsWhole(world: World, id: string, disk: SimDisk, claimedIndex: number): void {
  const identity = logIdentityOf(disk, `/${id}`)
  if (identity === null || disk.hasRotted) return
  const violated = (message: string) => world.violated('past segments lead up to the log', `${id} ${message}`)
  const segments = [...pastOf(id, disk), ...segmentsOf(disk)]
  const first = segments[0]?.number ?? 0
  let baseIndex = first === 1 ? 0 : Number.POSITIVE_INFINITY
  for (const [at, segment] of segments.entries()) {
    if (segment.number !== first + at) violated(`lacks segment ${first + at}`)
    for (const { records, firstIndex } of batchesOf(segment, identity)) {
      if (records > 0) baseIndex = Math.min(baseIndex, firstIndex)
      else if (firstIndex > 0) baseIndex = firstIndex - 1
    }
  }
  if (claimedIndex < baseIndex) violated(`claims the entries after ${claimedIndex}, and has those after ${baseIndex}`)
}

function pastOf(id: string, disk: SimDisk): SegmentFile[] {
  return [...disk.durableFiles]
    .flatMap(([path, inode]) => {
      const name = path.slice(`/${id}/`.length)
      return isPastName(name) ? [{ path, inode, number: Number.parseInt(name, 10) }] : []
    })
    .sort((a, b) => a.number - b.number)
}

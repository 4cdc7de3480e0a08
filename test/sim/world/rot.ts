// Damages the log, a snapshot or the metafile of a disk: one bit flips, or a whole block becomes zeros.

import { batchHeaderBytes, segmentHeaderBytes } from '../../../src/server/storage/log/segment.ts'
import { snapshotHeaderBytes } from '../../../src/server/storage/snapshots/snapshot-file.ts'
import type { SimDisk } from './disk.ts'
import type { Inode } from './inode.ts'
import { batchesOf, logIdentityOf, segmentsOf } from './log-files.ts'
import type { Random } from './random.ts'

interface Place {
  readonly path: string
  readonly inode: Inode
  readonly from: number
  readonly to: number
}

/** Describes the damage. Returns null when the disk has no files yet. */
export function rot(disk: SimDisk, random: Random, directory: string): string | null {
  const log = batches(disk, directory)
  const segments = segmentsOf(disk).map(({ path, inode }) => ({ path, inode, from: 0, to: inode.durable.size }))
  const kinds = [log, log.slice(-1), segments, snapshots(disk), doubledSlots(disk, directory)]
  const there = kinds.filter((places) => places.length > 0)
  if (there.length === 0) return null
  const { path, inode, from, to } = random.pick(random.pick(there))
  const position = from + random.below(to - from)
  const bytes = random.pick([1, 1, 512, 4096])
  const start = position - (position % bytes)
  const place = { path, inode, from: start, to: Math.min(start + bytes, inode.durable.size) }
  damage(disk, directory, place, bytes === 1 ? random.below(8) : null)
  return `${bytes === 1 ? 'a bit' : `a block of ${bytes} bytes`} of ${path} at ${start}`
}

/** Flips a bit of the first byte. Without a bit, the whole place becomes zeros. */
export function damage(disk: SimDisk, directory: string, { inode, from, to }: Place, bit: number | null): void {
  const log = batches(disk, directory)
  const before = Buffer.from(inode.durable.bytes)
  disk.hasRotted = true
  if (bit === null) inode.zero(from, to)
  else inode.rot(from, bit)
  const { bytes } = inode.durable
  const hit = log.filter(
    (each) => each.inode === inode && bytes.compare(before, each.from, each.to, each.from, each.to) !== 0,
  )
  if (hit[0] === undefined || hit.at(-1) !== log.at(-1)) return
  disk.damagedEnd = bytes.subarray(hit[0].from).some((byte) => byte !== 0) ? 'torn' : 'gone without a trace'
}

/** The durable batches of the log, oldest first. */
export function batches(disk: SimDisk, directory: string): Place[] {
  const identity = logIdentityOf(disk, directory)
  if (identity === null) return []
  return segmentsOf(disk).flatMap((segment) => {
    let to = segmentHeaderBytes
    return [...batchesOf(segment, identity)].map(({ contentBytes }) => {
      const from = to
      to += batchHeaderBytes + contentBytes
      return { ...segment, from, to }
    })
  })
}

/** Header and body of each snapshot. Snapshots are durable before they get their names. */
function snapshots(disk: SimDisk): Place[] {
  return [...disk.durableFiles]
    .filter(([path, inode]) => path.endsWith('.snapshot') && !inode.hasPending && inode.durable.size > 0)
    .flatMap(([path, inode]) => {
      const { bytes } = inode.durable
      const bodyAt = snapshotHeaderBytes + bytes.readUInt32LE(16)
      return [
        { path, inode, from: 0, to: bodyAt },
        { path, inode, from: bodyAt, to: bytes.length },
      ]
    })
}

/** Either slot of the metafile, once both hold the same term, vote and run. */
function doubledSlots(disk: SimDisk, directory: string): Place[] {
  const inode = disk.durableFiles.get(`${directory}/metafile`)
  if (inode === undefined || inode.hasPending) return []
  const { bytes } = inode.durable
  const half = bytes.length / 2
  const voteAt = (from: number) => /"currentTerm".*?"former"/.exec(bytes.toString('latin1', from, from + half))?.[0]
  const isDoubled = voteAt(0) !== undefined && voteAt(0) === voteAt(half)
  if (!isDoubled) return []
  return [0, half].map((from) => ({
    path: `${directory}/metafile`,
    inode,
    from,
    to: from + 24 + bytes.readUInt32LE(from + 12),
  }))
}

// The size and the free space of a file system. statfs(2) counts blocks in units of `frsize`, which older releases of
// Node.js do not report. `bsize` is usually the same, but virtiofs may have 1 MiB there and count in 4 KiB.

import { statfs } from 'node:fs/promises'

/** A `bsize` up to this is taken as the unit, so that ordinary disks start no process. */
const usualUnitBytes = 4096

/** By directory. Each is asked for only once. */
const units = new Map<string, Promise<number | null>>()

export async function diskRoom(directory: string): Promise<{ freeBytes: number; totalBytes: number }> {
  const stats: { bavail: number; blocks: number; bsize: number; frsize?: number } = await statfs(directory)
  const { bavail, blocks, bsize, frsize } = stats
  const unitBytes = frsize || (bsize > usualUnitBytes && (await unitOf(directory))) || bsize
  return { freeBytes: bavail * unitBytes, totalBytes: blocks * unitBytes }
}

function unitOf(directory: string): Promise<number | null> {
  const unit = units.get(directory) ?? askStat(directory).catch(() => null)
  units.set(directory, unit)
  return unit
}

/** Null when this machine has no `stat` that knows these options. */
async function askStat(directory: string): Promise<number | null> {
  const { execFile } = await import('node:child_process')
  return await new Promise((resolve) => {
    execFile('stat', ['-f', '-c', '%S', '--', directory], { timeout: 10_000 }, (error, output) =>
      resolve(error === null ? Number(output) : null),
    )
  })
}

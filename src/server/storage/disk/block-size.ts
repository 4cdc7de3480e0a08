// The unit in which a file system counts its blocks. That is `frsize` of statfs(2), which older releases of Node.js do
// not report. `bsize` is usually the same, but virtiofs may have 1 MiB there and count in 4 KiB.

/** A `bsize` up to this size is trusted as the block size, so that ordinary disks need no `stat` subprocess. */
const usualUnitBytes = 4096

/** Caches the block size of each directory, so that `stat` runs only once per directory. */
const units = new Map<string, Promise<number | null>>()

/** Returns the size of the unit in which the directory's file system counts its blocks. `stats` is from statfs. */
export async function blockBytes(directory: string, stats: { bsize: number; frsize?: number }): Promise<number> {
  return stats.frsize || (stats.bsize > usualUnitBytes && (await cachedBlockBytes(directory))) || stats.bsize
}

function cachedBlockBytes(directory: string): Promise<number | null> {
  const unit = units.get(directory) ?? askStat(directory).catch(() => null)
  units.set(directory, unit)
  return unit
}

/** Asks the `stat` program for the block size. Returns null when this machine's `stat` lacks these options. */
async function askStat(directory: string): Promise<number | null> {
  const { execFile } = await import('node:child_process')
  return await new Promise((resolve) => {
    execFile('stat', ['-f', '-c', '%S', '--', directory], { timeout: 10_000 }, (error, output) =>
      resolve(error === null ? Number(output) : null),
    )
  })
}

// Small objects that a node leaves for its next process, one file each (see `Caches`). The files are never synced, so
// they add no work for a slow disk. Their errors are ignored.
//
//   {"version":1, the fields of the object}<newline>   CRC-32 of the first line, in decimal digits

import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import type { Caches } from '../../node/ports.ts'
import { type Disk, readWhole, temporaryEnding, withFile } from '../disk/disk.ts'

/** A start reads these files, and an erasure removes them. */
export const smallCacheNames: readonly string[] = ['failing-calls', 'host-names']

/** Never rejects. */
export async function openSmallCaches(disk: Disk, directory: string): Promise<Caches> {
  const found = new Map<string, object | null>()
  const saves = new Map<string, Promise<void>>()
  for (const name of smallCacheNames) found.set(name, await read(disk, `${directory}/${name}`).catch(() => null))
  return {
    found(name) {
      assert(found.has(name), `Add ${name} to smallCacheNames`)
      return found.get(name) ?? null
    },
    save(name, value) {
      const path = `${directory}/${name}`
      const saved = (value === null ? disk.remove(path) : write(disk, path, value)).catch(() => {})
      saves.set(name, saved)
      return saved
    },
    settled: () => Promise.all(saves.values()),
  }
}

async function write(disk: Disk, path: string, value: object): Promise<void> {
  const line = JSON.stringify({ version: 1, ...value })
  const temporary = path + temporaryEnding
  try {
    await withFile(disk.open(temporary, 'create'), async (file) =>
      file.write(Buffer.from(`${line}\n${crc32(line)}`), 0),
    )
    await disk.rename(temporary, path)
  } catch {
    await disk.remove(temporary)
  }
}

async function read(disk: Disk, path: string): Promise<object | null> {
  const [line = '', checksum] = String(await readWhole(disk, path)).split('\n')
  if (checksum !== String(crc32(line))) return null
  const { version, ...value } = JSON.parse(line) as { readonly version: number }
  return version === 1 ? value : null
}

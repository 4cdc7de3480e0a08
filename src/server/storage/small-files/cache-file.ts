// Reads and writes a large cache file. Other nodes know its content too, so a failure causes only a warning.
//
//   {"version":1,"incarnation":"…", further fields}<newline>   the body   CRC-32 of all preceding bytes

import { crc32 } from 'node:zlib'
import { messageOf } from '../../base/errors.ts'
import { SteadyWriter } from '../../base/large-files.ts'
import { fieldsOf, parseJson } from '../../json/json.ts'
import { createDurably, type Disk, readWhole } from '../disk/disk.ts'

export interface CacheFileOptions {
  /** The disk handle for slow background work. */
  readonly disk: Disk
  readonly directory: string
  /** Incarnation of the data directory. A file with another incarnation is ignored. */
  readonly incarnation: string
  readonly warn: (message: string) => void
}

export interface CacheFormat {
  readonly name: string
  /** The sentence for the warning about an unusable cache file. It says what the node does without that file. */
  readonly fallback: string
  encodeChecksum(checksum: number): Buffer
  checksumOffset(bytes: Buffer): number
}

export type CacheFile = ReturnType<typeof cacheFile>

/** Returns the functions that read, write and remove one cache file in the data directory. */
export function cacheFile({ disk, directory, incarnation, warn }: CacheFileOptions, format: CacheFormat) {
  const path = `${directory}/${format.name}`
  return {
    exists: async () => (await disk.list(directory)).includes(format.name),
    read: () => readWhole(disk, path),
    remove: () => disk.remove(path),
    syncDirectory: () => disk.syncDirectory(directory),
    warn: (verb: string, error: unknown) => warn(`Cannot ${verb} ${path}: ${messageOf(error)}. ${format.fallback}`),

    write(fields: object, body: Iterable<Uint8Array>): Promise<void> {
      const head = Buffer.from(`${JSON.stringify({ version: 1, incarnation, ...fields })}\n`)
      return createDurably(disk, directory, format.name, async (file) => {
        const writer = new SteadyWriter(file)
        let checksum = crc32(head)
        await writer.write(head)
        for (const part of body) {
          // For an empty array, zlib may return 0 instead of the checksum so far.
          if (part.length > 0) checksum = crc32(part, checksum)
          await writer.write(part)
        }
        await writer.write(format.encodeChecksum(checksum))
      })
    },

    decode: (bytes: Buffer) => decodeCache(format, incarnation, bytes),
  }
}

/** Splits a cache file into its header fields and its body. Throws if it is damaged or from another node or version. */
export function decodeCache(format: CacheFormat, incarnation: string, bytes: Buffer) {
  const content = bytes.subarray(0, format.checksumOffset(bytes))
  if (!format.encodeChecksum(crc32(content)).equals(bytes.subarray(content.length))) throw new Error('it is damaged')
  const end = content.indexOf('\n')
  const fields = fieldsOf<Record<string, unknown>>(parseJson(content.toString('utf8', 0, end)))
  const { version, incarnation: writer } = fields
  if (version !== 1 || writer !== incarnation) throw new Error('another node or version wrote it')
  return { fields, body: content.subarray(end + 1) }
}

// Checksums that work on every release of Node.js that `engines` accepts. Node.js 20 got `crc32` and `hash` late, so
// some releases with higher numbers lack them. An import by name would stop the program there.

import crypto from 'node:crypto'
import zlib from 'node:zlib'

/** CRC-32, as in gzip. `previous` is the checksum of the bytes before. Node.js 21, 22.0 and 22.1 lack it. */
export const crc32: (data: string | Uint8Array, previous?: number) => number = zlib.crc32 ?? crc32FromTable()

/** SHA-256 in base64. Node.js 21.0 to 21.6 lack the quicker `hash`. */
export function sha256(data: string | Uint8Array): string {
  return crypto.hash?.('sha256', data, 'base64') ?? crypto.createHash('sha256').update(data).digest('base64')
}

function crc32FromTable(): typeof crc32 {
  const table = Int32Array.from({ length: 256 }, (_, byte) => {
    let rest = byte
    for (let bit = 0; bit < 8; bit++) rest = rest & 1 ? (rest >>> 1) ^ 0xedb88320 : rest >>> 1
    return rest
  })
  return (data, previous = 0) => {
    const bytes = typeof data === 'string' ? Buffer.from(data) : data
    let rest = ~previous
    for (let at = 0; at < bytes.length; at++) rest = (rest >>> 8) ^ (table[(rest ^ (bytes[at] ?? 0)) & 0xff] ?? 0)
    return ~rest >>> 0
  }
}

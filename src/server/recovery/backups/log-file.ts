// A log file of a backup directory. It holds the records of committed entries (storage/log/record.ts), which are the
// same on every node. It never changes once it has its name, FIRST-LAST.log. Its first entry is the last one of the
// file or the backup before it, which links the two.
//
//  offset  bytes
//       0      8  "RAFTLOGS"
//       8      4  format version, 1
//      12      6  id of the first entry's term (raft/history.ts), or 0 if it is unknown
//      18      6  timestamp of the last entry
//      24      4  checksum of the last entry, as in its record
//      28      4  crc32 over the bytes 0 to 28
//      32      …  records
//
// Little-endian throughout.

import { crc32 } from 'node:zlib'
import { SteadyWriter } from '../../base/large-files.ts'
import type { Entry } from '../../raft/entry.ts'
import { createDurably, type Disk, type ReadOnlyDisk, withFile } from '../../storage/disk/disk.ts'
import { readU32, readU48, writeU32, writeU48 } from '../../storage/little-endian.ts'
import { decodeRecords, maxRecordBytes, RecordError } from '../../storage/log/record.ts'

const magic = Buffer.from('RAFTLOGS')
const formatVersion = 1
const headerBytes = 32
/** A file has a few MiB, or two entries of any size. */
const maxFileBytes = headerBytes + 2 * maxRecordBytes

export interface LogFile {
  readonly path: string
  readonly first: number
  readonly last: number
}

export interface LogFileHeader {
  readonly termId: number
  readonly lastTimestampMs: number
  readonly lastChecksum: number
}

/** The message is a clause that begins with the file's path. */
export class LogFileError extends Error {
  constructor({ path }: LogFile, problem: string) {
    super(`${path} is damaged (${problem})`)
  }
}

/** Null when this is not the name of a log file. */
export function logFileNamed(directory: string, name: string): LogFile | null {
  const [, first, last] = /^(\d{16})-(\d{16})\.log$/.exec(name) ?? []
  return Number(first) < Number(last)
    ? { path: `${directory}/${name}`, first: Number(first), last: Number(last) }
    : null
}

export function checksumOfEntry({ record }: Entry): number {
  return readU32(record, 0)
}

export interface LogFileContent {
  readonly termId: number
  /** At least two entries, without a gap. */
  readonly entries: readonly Entry[]
}

type NewLogFile = { readonly termId: number; readonly first: Entry; readonly last: Entry; readonly records: Uint8Array }

export async function writeLogFile(disk: Disk, directory: string, content: NewLogFile): Promise<void> {
  const { first, last } = content
  const header = Buffer.alloc(headerBytes)
  magic.copy(header)
  writeU32(header, 8, formatVersion)
  writeU48(header, 12, content.termId)
  writeU48(header, 18, last.timestampMs)
  writeU32(header, 24, checksumOfEntry(last))
  writeU32(header, 28, crc32(header.subarray(0, 28)))
  // The leading zeros sort these names before those of backups, so that the last name is still the newest backup.
  const name = `${[first, last].map(({ index }) => String(index).padStart(16, '0')).join('-')}.log`
  await createDurably(disk, directory, name, async (file) => {
    const writer = new SteadyWriter(file)
    await writer.write(header)
    await writer.write(content.records)
  })
}

/** Null when the header is damaged. Does not check the records. */
export async function readLogHeader(disk: ReadOnlyDisk, file: Pick<LogFile, 'path'>): Promise<LogFileHeader | null> {
  const bytes = Buffer.alloc(headerBytes)
  const count = await withFile(disk.open(file.path, 'read'), (opened) => opened.read(bytes, 0))
  return headerProblem(bytes.subarray(0, count)) === null ? decodeHeader(bytes) : null
}

/** Reads and checks the whole file. Rejects with LogFileError, or with the error of the disk. */
export async function readLogFile(disk: ReadOnlyDisk, file: LogFile): Promise<LogFileContent> {
  const bytes = await withFile(disk.open(file.path, 'read'), async (opened) => {
    const size = await opened.size()
    if (size > maxFileBytes) throw new LogFileError(file, `no log file has ${size} bytes`)
    const buffer = Buffer.allocUnsafeSlow(size)
    return buffer.subarray(0, await opened.read(buffer, 0))
  })
  const problem = headerProblem(bytes)
  if (problem !== null) throw new LogFileError(file, problem)
  const { termId, lastChecksum } = decodeHeader(bytes)
  let entries: readonly Entry[]
  try {
    entries = decodeRecords(bytes.subarray(headerBytes))
  } catch (error) {
    if (!(error instanceof RecordError)) throw error
    throw new LogFileError(file, `it is truncated or altered at offset ${headerBytes + error.offset}`)
  }
  const last = entries.at(-1)
  if (last === undefined || entries.some(({ index }, at) => index !== file.first + at) || last.index > file.last)
    throw new LogFileError(file, 'it does not hold the entries that its name says')
  if (last.index < file.last) throw new LogFileError(file, `it is truncated after entry ${last.index}`)
  if (checksumOfEntry(last) !== lastChecksum) throw new LogFileError(file, 'its header belongs to other entries')
  return { termId, entries }
}

function headerProblem(bytes: Buffer): string | null {
  if (bytes.length < headerBytes) return 'it is truncated within its header'
  if (!bytes.subarray(0, magic.length).equals(magic)) return 'it does not begin like a log file'
  const version = readU32(bytes, 8)
  if (version !== formatVersion) return `it has format ${version}, and this release reads ${formatVersion}`
  return readU32(bytes, 28) === crc32(bytes.subarray(0, 28)) ? null : 'its header does not match its checksum'
}

function decodeHeader(bytes: Buffer): LogFileHeader {
  return { termId: readU48(bytes, 12), lastTimestampMs: readU48(bytes, 18), lastChecksum: readU32(bytes, 24) }
}

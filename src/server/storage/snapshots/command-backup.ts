// Encodes a backup that holds an empty application and its commands, in the form of a recovered cluster's first
// snapshot. The file is encoded while it is read, so it needs neither disk space nor memory.

import assert from 'node:assert/strict'
import type { BackupCommands, BackupFile, StoredSnapshot } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { encodeEmptyPart, encodeFirstPart } from './application-part.ts'
import { chunkHeadBytes, maxChunkBytes, SnapshotEncoder } from './snapshot-file.ts'

/** Reads the commands once to learn the size of the file. `stored` must have no part of the application. */
export async function encodeWithCommands(
  cluster: string,
  stored: StoredSnapshot,
  { from, sure, commands }: BackupCommands,
): Promise<BackupFile> {
  let through = 0
  let partBytes = 0
  for await (const { index, record } of commands()) {
    through = index
    partBytes += record.length
  }
  const partWith = (list: AsyncIterable<Entry> | readonly Entry[]) =>
    encodeFirstPart({
      state: { bytes: encodeEmptyPart, version: 1 },
      results: [],
      kept: { from, after: 0, through, sure, skipped: [], commands: list },
    })
  for await (const head of partWith([])) partBytes += head.length

  async function* fileWith(part: AsyncIterable<Uint8Array> | readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
    const encoder = new SnapshotEncoder(cluster, stored.metadata)
    yield encoder.begin()
    for await (const bytes of stored.store()) yield* encoder.addStore(bytes)
    for await (const bytes of part) yield* encoder.addApplication(bytes)
    yield* encoder.end()
  }
  let sizeBytes = partBytes + Math.ceil(partBytes / maxChunkBytes) * chunkHeadBytes
  for await (const bytes of fileWith([])) sizeBytes += bytes.length
  return { sizeBytes, read: readerOf(fileWith(partWith(commands()))) }
}

/** Returns a function that reads these pieces as a file, from its start to its end. */
function readerOf(pieces: AsyncIterator<Uint8Array>): BackupFile['read'] {
  let rest: Uint8Array = new Uint8Array()
  let offset = 0
  return async (into, position) => {
    assert(position === offset, 'a backup is read in order')
    let count = 0
    while (count < into.length) {
      if (rest.length === 0) {
        const next = await pieces.next()
        if (next.done === true) break
        rest = next.value
      }
      const some = rest.subarray(0, into.length - count)
      into.set(some, count)
      count += some.length
      rest = rest.subarray(some.length)
    }
    offset += count
    return count
  }
}

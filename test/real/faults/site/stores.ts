// Reads the whole store of each member from a backup, and records its digests.

import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import {
  chunkAt,
  chunkContent,
  chunkHeadBytes,
  SnapshotVerifier,
} from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

/** Asks all members at the same time, so that some are at the same index. Null for a member that gave no backup. */
export async function recordStores(cluster: Cluster, timeoutMs: number): Promise<readonly (number | null)[]> {
  return await Promise.all(
    cluster.members.map(async (machine) => {
      const file = await download(machine, timeoutMs).catch(() => null)
      if (file === null) return null
      const store = storeOf(file)
      cluster.history.record('store', machine.id, store)
      return store.index
    }),
  )
}

async function download({ client }: Machine, timeoutMs: number): Promise<Buffer> {
  const { body } = await client.openBackup({ timeoutMs, signal: AbortSignal.timeout(2 * timeoutMs) })
  return await buffer(body)
}

function storeOf(file: Buffer) {
  const verifier = new SnapshotVerifier(null)
  try {
    verifier.push(file)
    const { metadata, storeOffset, applicationOffset } = verifier.end()
    const chunks: Uint8Array[] = []
    for (let offset = storeOffset; offset < applicationOffset;) {
      const end = offset + chunkHeadBytes + chunkAt(file.subarray(offset), offset).contentBytes
      chunks.push(chunkContent(file.subarray(offset, end), offset))
      offset = end
    }
    return { index: metadata.lastIncluded.index, digests: digestsOf(Buffer.concat(chunks).toString()) }
  } catch (cause) {
    throw new Error('A node has sent a backup that is damaged', { cause })
  }
}

/** The first word of a line names its table. Keys are written in no particular order. */
function digestsOf(store: string): Record<string, string> {
  const tables = new Map<string, string[]>()
  for (const line of store.trimEnd().split('\n')) {
    const table = line.slice(0, line.indexOf(' '))
    if (!tables.has(table)) tables.set(table, [])
    tables.get(table)?.push(line)
  }
  const digestOf = (lines: string[]) => createHash('sha256').update(lines.sort().join('\n')).digest('hex').slice(0, 12)
  return Object.fromEntries([...tables].map(([table, lines]) => [table, `${lines.length} lines, ${digestOf(lines)}`]))
}

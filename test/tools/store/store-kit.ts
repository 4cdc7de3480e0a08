// Short ways to write stores and entries in the tests of the store.

import assert from 'node:assert/strict'
import { newestVersion } from '../../../src/common/cluster-version.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { encodeSet, encodeStoreCommand, type StoreCommand } from '../../../src/server/store/command.ts'
import { checkStoreLines, decodeStore, encodeStore } from '../../../src/server/store/snapshot.ts'
import { type Digest, Store } from '../../../src/server/store/store.ts'
import { entry } from '../entries.ts'

export type Fields = Partial<Pick<Entry, 'term' | 'key' | 'kind' | 'clusterTimeMs' | 'payload'>>

/** A digest that is equal only for equal commands. */
export const digest: Digest = (kind, payload) => `${kind}:${Buffer.from(payload).toString('latin1')}`

export function newStore(): Store {
  return new Store(digest, null)
}

/** The entry that the store applies next. By default, the cluster time stands still and all commands are equal. */
export function nextEntry(store: Store, fields: Fields): Entry {
  return entry({ term: 1, index: store.appliedIndex + 1, clusterTimeMs: 0, payload: '[1]', ...fields })
}

/** `value` is JSON text. */
export function setOf(key: string, value: string, ifModifiedIndex: number | null = null): Uint8Array {
  return encodeSet(key, Buffer.from(value), ifModifiedIndex)
}

export const commandOf = (command: Exclude<StoreCommand, { readonly op: 'set' }>): Uint8Array =>
  encodeStoreCommand(command)

/** Applies store commands as the next entries of the log. */
export function change(store: Store, ...payloads: readonly Uint8Array[]): unknown[] {
  return payloads.map((payload) => store.apply(nextEntry(store, { kind: 'store', payload })))
}

export async function textOf(store: Pick<Store, 'copy'>): Promise<string> {
  const chunks: Uint8Array[] = []
  for await (const chunk of encodeStore(store.copy(), async () => {})) chunks.push(chunk)
  return Buffer.concat(chunks).toString()
}

/** The lines of a snapshot in a form that can be compared, because its items have no particular order. */
export function linesOf(text: string): readonly string[] {
  const lines = text.split('\n')
  return [...lines.filter((line) => !line.startsWith('i ')), ...lines.filter((line) => line.startsWith('i ')).sort()]
}

/** The store of a node that starts from a snapshot with this text. */
export async function storeFrom(text: string | Uint8Array, index: number, pieceBytes = 1 << 20): Promise<Store> {
  const bytes = Buffer.from(text)
  async function* pieces() {
    // A source may reuse the buffer of its chunks.
    const reused = Buffer.alloc(Math.min(pieceBytes, Math.max(bytes.length, 1)))
    for (let at = 0; at < bytes.length; at += reused.length)
      yield reused.subarray(0, bytes.copy(reused, 0, at, at + reused.length))
  }
  const metadata = { lastIncluded: { index, term: 9 }, clusterTimeMs: Number.MAX_SAFE_INTEGER }
  const store = new Store(digest, await decodeStore(pieces(), metadata, async () => {}))
  // What a node loads must also pass as a backup. Large stores would only cost time.
  if (bytes.length < 20_000 && store.version <= newestVersion)
    await checkStoreLines(pieces(), metadata, async () => {}).catch((error: unknown) => assert.fail(String(error)))
  return store
}

// Builds log entries for all tests. A test names the term, the index and the fields that matter to it.

import type { Entry, EntryFields, EntryId } from '../../src/server/raft/entry.ts'
import { encodeEntry } from '../../src/server/storage/log/record.ts'

export type GivenFields = Partial<Omit<EntryFields, 'payload'>> & { readonly payload?: Uint8Array | string }

/** An entry with a real record. Pass changes as fields: a spread of the result loses those that the record holds. */
export function entry(given: EntryId & GivenFields): Entry {
  return encodeEntry(entryFields(given))
}

/** The fields alone, for a test that needs another record. By default, every entry is a different JSON command. */
export function entryFields(given: EntryId & GivenFields): EntryFields {
  const { term, index, kind = 'json' } = given
  const { payload = kind === 'json' ? `"command ${index} of term ${term}"` : '' } = given
  return {
    timestampMs: 1_000 + index,
    clusterTimeMs: 2_000 + index,
    origin: 77,
    sequence: index,
    key: null,
    traceparent: null,
    ...given,
    kind,
    payload: typeof payload === 'string' ? Buffer.from(payload) : payload,
  }
}

// What `recover` puts into the data directory of the new cluster: the state and the log of one member of the old one.

import { exitCodes, FatalError } from '../base/errors.ts'
import { emptyState } from '../founding/empty-state.ts'
import { nodeName } from '../raft/configuration.ts'
import type { EntryId } from '../raft/entry.ts'
import { beginningOf } from '../storage/directory/open-directory.ts'
import { encodeEntry } from '../storage/log/record.ts'
import { renumbered } from '../store/renumber.ts'
import type { NextTurn } from '../store/snapshot.ts'
import type { Digest } from '../store/store.ts'
import type { RestoreOptions } from './new-directory.ts'
import type { Survivor } from './survivor.ts'

export interface Recovery extends Pick<RestoreOptions, 'state' | 'entries' | 'position' | 'listener'> {
  readonly identity: Omit<RestoreOptions['identity'], 'incarnation'>
}

/** The new log begins after `after`. Throws FatalError when the log does not name its own node. */
export function recoveryOf(survivor: Survivor, after: EntryId, nextTurn: NextTurn, digest: Digest): Recovery {
  const { identity, recovered, position } = survivor
  const { cluster, nodeId } = identity
  const name = nodeName(nodeId)
  const own = recovered.configurations.at(-1)?.configuration.members.find(({ id }) => id === nodeId)
  if (own === undefined) {
    const message = `Cannot recover ${name}: its log does not name it as a member. Recover another member.`
    throw new FatalError(exitCodes.dataError, message)
  }
  const state = stateOf(survivor, nextTurn)
  const stateIndex = state.metadata.lastIncluded.index
  // The state keeps its indexes. The entries after it follow the new beginning of the log.
  const moved = (index: number) => (index > stateIndex ? index - stateIndex + after.index : index)
  return {
    identity: { cluster, name, peerAddress: own.peerAddress },
    state,
    entries: renumberedEntries(survivor, stateIndex, moved, digest),
    // The new log has the same commands, so an application that cannot report its position continues after the last one
    // that it has. If a crash has cut that one off the log, the application must not continue.
    position: position > recovered.lastIndex ? position : moved(position),
    listener: {
      position: moved(Math.min(survivor.listenerPosition, recovered.lastIndex)),
      renumberedAfter: stateIndex,
      renumberedThrough: recovered.lastIndex,
    },
  }
}

/** The commands that the listener lacks, and that the new log will not hold. Null when there are none. */
export async function undeliveredOf(survivor: Survivor, nextTurn: NextTurn) {
  const { listenerPosition, recovered } = survivor
  const stateIndex = stateOf(survivor, nextTurn).metadata.lastIncluded.index
  if (listenerPosition === 0 || listenerPosition >= stateIndex) return null
  const found = { from: 0, through: 0 }
  for await (const entry of survivor.entriesAfter(Math.max(listenerPosition, recovered.base.index))) {
    if (entry.index > stateIndex) break
    if (entry.kind !== 'json' && entry.kind !== 'bytes') continue
    found.from ||= entry.index
    found.through = entry.index
  }
  return found.from === 0 ? null : found
}

/**
 * The state that the new log begins with. Without the application's state in a snapshot, the log is the only copy of
 * it. If the log is whole, the new cluster then begins before its first entry.
 */
function stateOf(survivor: Survivor, nextTurn: NextTurn): RestoreOptions['state'] {
  const { identity, recovered, snapshot, hasApplicationState } = survivor
  const { index, isEmpty } = beginningOf(identity)
  const isWhole = isEmpty && recovered.base.index === index
  if (snapshot !== null && (hasApplicationState || !isWhole)) return snapshot
  const configuration = { index, configuration: { members: [] } }
  const metadata = { lastIncluded: { index, term: 1 }, timestampMs: 0, clusterTimeMs: 0, configuration }
  return { metadata, ...emptyState(nextTurn) }
}

/**
 * Yields the entries after the state, as the new log holds them. Entries with members of the old cluster become empty.
 */
async function* renumberedEntries(
  { entriesAfter }: Survivor,
  stateIndex: number,
  moved: (index: number) => number,
  digest: Digest,
) {
  for await (const entry of entriesAfter(stateIndex)) {
    const { term, timestampMs, clusterTimeMs, origin, sequence, key, traceparent, kind, payload } = entry
    const common = { index: moved(entry.index), term, timestampMs, clusterTimeMs, origin, sequence, key, traceparent }
    if (kind === 'configuration') yield encodeEntry({ ...common, kind: 'noop', payload: new Uint8Array() })
    else
      yield encodeEntry({ ...common, kind, payload: kind === 'store' ? renumbered(payload, moved, digest) : payload })
  }
}

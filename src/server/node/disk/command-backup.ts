// The backup of hooks that have no snapshots holds their commands, which a restore replays. Invariant: this form is
// never stored as a snapshot, because the log would then be compacted, although it is the only copy of the state.

import { SnapshotError } from '../../base/errors.ts'
import { type Entry, isCommand } from '../../raft/entry.ts'
import type { BackupFile, StoredSnapshot } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'

export type Uses = CoreWith<'beginning' | 'firstIndex' | 'kept' | 'nextTurn' | 'readLog' | 'store', 'storage'>

const bytesInTurn = 256 * 1024

/** Whether this node can read every command since the application was empty. */
export function hasAllCommands({ beginning, firstIndex, kept, options }: Uses): boolean {
  // Reading a destroyed log file would stop this node, whose memory may be the last copy of the store.
  if (firstIndex !== beginning.index + 1 || options.storage.accidents?.lost?.cause === 'destroyed') return false
  return beginning.isEmpty || (kept?.after === 0 && kept.statePosition === null)
}

/** Returns the snapshot as a backup, with every unskipped command through its index. Rejects with SnapshotError. */
export function withCommands(core: Uses, stored: StoredSnapshot): Promise<BackupFile> {
  const { index } = stored.file.lastIncluded
  const { kept, beginning, store } = core
  // This is a copy, because the commands are read twice, and a skip in between must not change their size.
  const skipped = new Set([...store.skips.skipped.map((skip) => skip.index), ...(kept?.skipped ?? [])])

  async function* between(first: number, last: number, read: (from: number) => ReturnType<Uses['readLog']>) {
    for (let from = first; from <= last; await core.nextTurn()) {
      const entries = hasAllCommands(core) ? await read(from) : []
      const end = entries.at(-1)
      if (end === undefined)
        throw new SnapshotError('snapshot-failed', 'Cannot take a backup: the log was shortened meanwhile. Try again')
      yield* entries.filter((entry) => isCommand(entry) && !skipped.has(entry.index))
      from = end.index + 1
    }
  }
  async function* commands(): AsyncGenerator<Entry> {
    if (kept !== null) yield* between(1, kept.through, (from) => kept.read(from, bytesInTurn))
    yield* between(beginning.index + 1, index, (from) => core.readLog(from, index, bytesInTurn))
  }

  const sure = [...(kept?.sure ?? []), [kept === null ? 0 : beginning.index, index] as const]
  return core.options.storage.withCommands(stored, { from: kept?.from ?? beginning.index, sure, commands })
}

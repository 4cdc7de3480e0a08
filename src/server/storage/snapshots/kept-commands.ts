// Reads the old cluster's commands that the first snapshot of a restored or recovered cluster keeps. Each read begins
// at a remembered offset near its first command, so reading all commands passes through the file once.

import type { KeptCommands } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { decodeCommands, tryDecodePart } from './application-part.ts'
import { maxChunkBytes } from './snapshot-file.ts'
import type { OpenSnapshot } from './stored-snapshot.ts'

export interface FirstSnapshot {
  readonly isStored: () => boolean
  /** Opens the snapshot. Resolves with null once its file is removed. */
  readonly open: () => Promise<OpenSnapshot | null>
}

/**
 * Returns a reader for the old cluster's commands in the first snapshot after a restore or recovery. Null when the
 * snapshot has the application's state and no commands, or has no readable part for the application.
 */
export async function readKeptCommands(first: FirstSnapshot): Promise<KeptCommands | null> {
  const part = await using(first, (stored) => tryDecodePart(stored.application()))
  if (!part || (part.kept === undefined && part.origin === 'instance')) return null
  // Release 0.8 wrote no `kept` field when it recovered an application that has no snapshots. That release left all
  // commands in the log, so the snapshot holds none.
  const none = { from: 0, after: null, through: 0, sure: [], skipped: [], offset: 0 }
  const { from, after, through, sure, skipped, offset: firstOffset } = part.kept ?? none
  /** Offsets at which a read can begin. Every command before `offset` has an index of at most `index`. */
  const marks = [{ index: 0, offset: firstOffset }]

  async function read(stored: OpenSnapshot, fromIndex: number, maxBytes: number): Promise<Entry[]> {
    let { offset } = marks.findLast(({ index }) => index < fromIndex) ?? { offset: firstOffset }
    const commands: Entry[] = []
    let bytes = 0
    for await (const command of decodeCommands(stored.application(offset), through)) {
      const { index, record } = command
      offset += record.length
      if (offset - (marks.at(-1)?.offset ?? 0) >= maxChunkBytes) marks.push({ index, offset })
      if (index < fromIndex) continue
      bytes += record.length
      if (commands.length > 0 && bytes > maxBytes) break
      commands.push(command)
    }
    return commands
  }

  return {
    from,
    after,
    through,
    sure,
    skipped: new Set(skipped),
    statePosition: part.origin === 'instance' ? part.state.position : null,
    isStored: first.isStored,
    openSnapshot: first.open,
    read: async (fromIndex, maxBytes) =>
      fromIndex > through ? [] : ((await using(first, (stored) => read(stored, fromIndex, maxBytes))) ?? []),
  }
}

/** Opens the snapshot, passes it to `use`, and closes it. Resolves with null when the snapshot is gone. */
async function using<T>(first: FirstSnapshot, use: (stored: OpenSnapshot) => Promise<T>) {
  const stored = await first.open()
  return stored && (await use(stored).finally(() => stored.close()))
}

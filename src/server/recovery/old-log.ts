// Reads the log of one member of the cluster that a restore or a recovery replaces.

import { crc32 } from 'node:zlib'
import { exitCodes, FatalError } from '../base/errors.ts'
import type { StoredSnapshot } from '../node/ports.ts'
import type { Entry, EntryId } from '../raft/entry.ts'
import { DamageError } from '../storage/damage.ts'
import { beginningOf } from '../storage/directory/open-directory.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { withPast } from '../storage/log/past-segments.ts'
import type { SnapshotHead } from '../storage/snapshots/stored-snapshot.ts'
import { openSurvivor, type Survivor } from './survivor.ts'

/** A snapshot of the old cluster. */
export interface Earlier {
  readonly index: number
  readonly application: StoredSnapshot['application']
}

export interface OldLog extends Pick<Survivor, 'hadHooks' | 'place' | 'results' | 'close'> {
  /** Index of the entry before the first entry of the log. */
  readonly baseIndex: number
  /** Whether the log has every command since the cluster was founded without data. */
  readonly isWhole: boolean
  /** The snapshot after which the log begins, if it still exists. */
  readonly first: Earlier | null
  /** The time of the snapshot after which the log begins. */
  readonly baseMs: number | null
  /** The last index that is known to be committed. Another leader may have replaced later entries. */
  readonly commitIndex: number
  /** The highest index and term that this member has seen. */
  readonly known: EntryId
  entries(after: number, through: number): AsyncGenerator<Entry>
  /** Whether this log continues the backup without a gap. */
  continues(backup: SnapshotHead): boolean
}

/** The log with its past segments, for `restore --until`. Rejects with FatalError. The caller must close it. */
export async function openOldLog(disk: ReadOnlyDisk, directory: string): Promise<OldLog> {
  const survivor = await openSurvivor(await withPast(disk, directory), directory).catch((error: unknown) => {
    // Replace the error's advice, which is meant for a starting node and not for a restore.
    throw error instanceof DamageError ? new DamageError(error.path, error.offset, error.problem, remedy) : error
  })
  const { missing } = survivor
  if (missing !== null) {
    await survivor.close()
    const problem = `its end is damaged, and the entries ${missing.from} to ${missing.through} are missing`
    throw new FatalError(exitCodes.dataError, `Cannot use the log in ${directory}: ${problem}. ${remedy}`)
  }
  return oldLogOf(survivor)
}

/** Returns the log in the files of a surviving member, in the form in which a restore or a recovery replays it. */
export function oldLogOf(survivor: Survivor): OldLog {
  const { identity, recovered, commitIndex, first, hadHooks, place, results, close } = survivor
  const { base, termRuns, snapshot, lastIndex, hardState } = recovered
  const beginning = beginningOf(identity)
  // Each term has a random id, which its first entry holds. The log may have dropped that entry, so also use the
  // snapshot's list of terms.
  const terms = [...termRuns, ...(snapshot?.history ?? [])]
  return {
    baseIndex: base.index,
    commitIndex,
    hadHooks,
    place,
    results,
    close,
    baseMs: first?.metadata.timestampMs ?? null,
    isWhole: beginning.isEmpty && base.index === beginning.index,
    first: first && { index: base.index, application: () => first.application() },
    known: { index: lastIndex, term: hardState.currentTerm },
    async *entries(after, through) {
      for await (const entry of survivor.entriesAfter(after)) {
        if (entry.index > through) return
        yield entry
      }
    },
    continues({ cluster, metadata: { lastIncluded, history } }) {
      const { index, term } = lastIncluded
      if (cluster !== crc32(identity.cluster) || index < base.index || index > commitIndex) return false
      if ((termRuns.findLast(({ from }) => from <= index) ?? base).term !== term) return false
      const [own, other] = [terms, history].map((list) => list?.find((each) => each.term === term && each.id)?.id)
      return own === undefined || other === undefined || own === other
    },
  }
}

const remedy = 'Nothing was changed. Use the data directory of another member, or restore one backup without --until.'

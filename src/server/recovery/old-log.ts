// The committed log of a stopped member, with its past segments, as `restore --until` reads it.

import { crc32 } from 'node:zlib'
import { exitCodes, FatalError } from '../base/errors.ts'
import type { Entry, EntryId } from '../raft/entry.ts'
import { DamageError } from '../storage/damage.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { withPast } from '../storage/log/past-segments.ts'
import { readMetafile } from '../storage/small-files/metafile.ts'
import type { SnapshotHead } from '../storage/snapshots/stored-snapshot.ts'
import { openSurvivor } from './survivor.ts'

export interface OldLog {
  /** The log holds the entries after this one. */
  readonly baseIndex: number
  /** Later entries may have been replaced by another leader. */
  readonly commitIndex: number
  /** The highest index and term that this member has seen. */
  readonly known: EntryId
  entries(after: number, through: number): AsyncGenerator<Entry>
  /** Whether this log continues the backup without a gap. */
  continues(backup: SnapshotHead): boolean
}

/** Rejects with FatalError. */
export async function openOldLog(disk: ReadOnlyDisk, directory: string): Promise<OldLog> {
  const survivor = await openSurvivor(await withPast(disk, directory), directory).catch((error: unknown) => {
    // The usual remedy is for a node that starts.
    throw error instanceof DamageError ? new DamageError(error.path, error.offset, error.problem, remedy) : error
  })
  await survivor.snapshot?.close()
  const { identity, recovered, missing } = survivor
  if (missing !== null) {
    const problem = `its end is damaged, and the entries ${missing.from} to ${missing.through} are missing`
    throw new FatalError(exitCodes.dataError, `Cannot use the log in ${directory}: ${problem}. ${remedy}`)
  }
  const { base, termRuns, snapshot, lastIndex, hardState } = recovered
  const saved = await readMetafile(disk, directory)
  const commitIndex = Math.max(saved.commitIndex, snapshot?.lastIncluded.index ?? 0)
  // The id of a term is in its first entry, which the log may no longer hold.
  const terms = [...termRuns, ...(snapshot?.history ?? [])]
  return {
    baseIndex: base.index,
    commitIndex,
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

// Follows the log files of a backup directory from one backup on, and checks every link. The files of several machines
// overlap, so a damaged file matters only if no other file holds its entries.

import type { Entry } from '../../raft/entry.ts'
import { termIdOf } from '../../raft/history.ts'
import type { ReadOnlyDisk } from '../../storage/disk/disk.ts'
import type { OldLog } from '../old-log.ts'
import type { Moment } from '../plan.ts'
import { endsWith, type ListedBackup, mayBeEqual } from './listing.ts'
import { checksumOfEntry, type LogFile, LogFileError, readLogFile, readLogHeader } from './log-file.ts'

export interface Chain {
  readonly start: ListedBackup
  readonly files: readonly LogFile[]
  /** The last entry that can be reached. */
  readonly end: Moment
  /** Why the chain ends before its files do, as a clause that names a file. Otherwise null. */
  readonly problem: string | null
}

export interface Following {
  readonly disk: ReadOnlyDisk
  readonly start: ListedBackup
  /** The files of the span around `start`, sorted by their first entry. */
  readonly files: readonly LogFile[]
  /** Later backups that must belong to the same history. */
  readonly later: readonly ListedBackup[]
  /** Called after each file, with the index of its last entry. */
  readonly onFile: (index: number) => Promise<void>
}

/** The last entry of a chain. `checksum` is null while the chain has only its backup. */
interface End {
  readonly moment: Moment
  readonly checksum: number | null
  readonly termId: number
}

interface ReadFile extends LogFile {
  readonly termId: number
  readonly entries: readonly Entry[]
}

export async function followLog(following: Following): Promise<Chain> {
  const { disk, start, onFile } = following
  const waiting = following.files.filter(({ last }) => last > start.index).reverse()
  /** Moves the files that begin by this index from `waiting` to `open`. */
  const openThrough = (index: number) => {
    while (waiting.length > 0 && (waiting.at(-1) as LogFile).first <= index) open.push(waiting.pop() as LogFile)
  }
  let open: LogFile[] = []
  let end: End = { moment: start, checksum: null, termId: 0 }
  const files: LogFile[] = []
  const damaged: { readonly last: number; readonly problem: string }[] = []
  const chain = (problem: string | null): Chain => ({ start, files, end: end.moment, problem })
  for (;;) {
    const { index } = end.moment
    openThrough(index)
    open = open.filter(({ last }) => last > index).sort((a, b) => b.last - a.last)
    const file = open.find(({ first }) => first <= index)
    if (file === undefined) return chain(damaged.find(({ last }) => last > index)?.problem ?? null)
    open.splice(open.indexOf(file), 1)
    try {
      const read = { ...file, ...(await readLogFile(disk, file)) }
      openThrough(file.last)
      const foreign = findBrokenLink(read, end, files.at(-1) ?? start, start) ?? (await findFork(following, read, open))
      if (foreign !== null) return chain(foreign)
      end = endAt(read, file.last)
      files.push(file)
      await onFile(file.last)
    } catch (error) {
      if (!(error instanceof LogFileError)) throw error
      damaged.push({ last: file.last, problem: error.message })
    }
  }
}

/** Says why the file does not continue the chain. Null when it does. */
function findBrokenLink(file: ReadFile, end: End, before: { path: string }, start: ListedBackup): string | null {
  const { moment, checksum, termId } = endAt(file, end.moment.index)
  const isLinked =
    end.checksum === null
      ? endsWith(start, moment, termId)
      : checksum === end.checksum && mayBeEqual(termId, end.termId)
  return isLinked ? null : `${file.path} is from another history than ${before.path}`
}

/** Names a later backup, or a file of another machine, that ends within this file with another entry. */
async function findFork(
  { disk, later }: Following,
  file: ReadFile,
  others: readonly LogFile[],
): Promise<string | null> {
  const fork = (path: string) => `${file.path} and ${path} are from different histories`
  for (const backup of later.filter(({ index }) => file.first <= index && index <= file.last)) {
    if (!holdsEndOf(file, backup)) return fork(backup.path)
  }
  for (const other of others.filter(({ last }) => last <= file.last)) {
    const header = await readLogHeader(disk, other)
    if (header !== null && header.lastChecksum !== endAt(file, other.last).checksum) return fork(other.path)
  }
  return null
}

/** Whether the file has the backup's last entry. It must hold that index. */
export function holdsEndOf(file: ReadFile, backup: ListedBackup): boolean {
  const { moment, termId } = endAt(file, backup.index)
  return endsWith(backup, moment, termId)
}

function endAt({ first, entries, termId }: ReadFile, index: number): End {
  const entry = entries[index - first] as Entry
  const { term, timestampMs, clusterTimeMs } = entry
  const begins = entries.find((each) => each.term === term) as Entry
  return {
    moment: { index, term, timestampMs, clusterTimeMs },
    checksum: checksumOfEntry(entry),
    termId: begins === entries[0] ? termId : termIdOf(begins),
  }
}

/** The chain in the form in which a restore replays it. It holds one file in memory at a time. */
export function oldLogOfChain(disk: ReadOnlyDisk, { start, files, end }: Chain, known: OldLog['known']): OldLog {
  return {
    baseIndex: start.index,
    commitIndex: end.index,
    known,
    isWhole: false,
    first: null,
    baseMs: null,
    hadHooks: false,
    place: null,
    results: async () => [],
    close: async () => {},
    continues: ({ metadata }) => metadata.lastIncluded.index === start.index,
    async *entries(after, through) {
      let next = after + 1
      for (const file of files) {
        if (next > through) return
        if (file.last < next) continue
        const { entries } = await readLogFile(disk, file)
        for (; next <= Math.min(file.last, through); next++) yield entries[next - file.first] as Entry
      }
    },
  }
}

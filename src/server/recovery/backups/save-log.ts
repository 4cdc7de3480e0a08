// Adds the committed log of a running node to a backup directory. Invariant: a new file begins with an entry that the
// directory has already, so a file never joins two histories.

import type { LogPage } from '../../node/contract.ts'
import type { Entry } from '../../raft/entry.ts'
import { type Disk, temporaryEnding } from '../../storage/disk/disk.ts'
import { decodeRecordAt } from '../../storage/log/record.ts'
import { holdsEndOf } from './chain.ts'
import { endsWith, type ListedBackup, listBackups, spanAt, spansOf } from './listing.ts'
import { type LogFile, LogFileError, logFileNamed, readLogFile, writeLogFile } from './log-file.ts'

export interface LogSaving {
  readonly disk: Disk
  readonly directory: string
  /** Asks the node for its log from this entry on. With `confirms`, the node first asks a majority. */
  readonly read: (from: number, confirms: boolean) => Promise<LogPage>
  /** Called before each file is written. Throws if there is no room for it. */
  readonly makeRoom: (sizeBytes: number, backup: ListedBackup) => Promise<void>
  /** The backup that this run has just saved, or null. */
  readonly newBackup: string | null
  /** Whether to try earlier backups if the node cannot continue the newest. Default: only with `newBackup`. */
  readonly goesBack?: boolean
}

export interface SavedLog {
  /** Number of new entries. Null when the node cannot continue the directory. */
  readonly entries: number | null
  /** Whether a majority has confirmed that the node had every acknowledged write. */
  readonly isConfirmed: boolean
}

/**
 * Continues the newest backup. With `newBackup`, it continues the newest other backup that it can, because the newest
 * ones may be from another cluster. The caller must keep other runs away from the directory.
 */
export async function saveLog(saving: LogSaving): Promise<SavedLog> {
  const { disk, directory, newBackup, goesBack = newBackup !== null } = saving
  for (const name of await disk.list(directory))
    if (name.endsWith(temporaryEnding) && logFileNamed(directory, name.slice(0, -temporaryEnding.length)))
      await disk.remove(`${directory}/${name}`)
  const { backups, files } = await listBackups(disk, directory)
  const spans = spansOf(files)
  const confirmed = backups.filter(({ path }) => path !== newBackup && !path.endsWith('.unconfirmed.snapshot'))
  const { through, isConfirmed } = await saving.read(0, true)
  async function read(from: number): Promise<Page> {
    const page = await saving.read(from, false)
    return { ...page, ends: endsOf(page.records) }
  }
  for (const backup of goesBack ? confirmed.reverse() : confirmed.slice(-1)) {
    // This saves reading all files of a later cluster once for each of its backups.
    if (backup.index > through) continue
    const later = spanAt(spans, backup.index)?.files.filter(({ last }) => last > backup.index) ?? []
    const page = await findEnd({ disk, read }, backup, later)
    if (page !== null) return { entries: await savePages({ ...saving, read }, backup, page), isConfirmed }
  }
  return { entries: null, isConfirmed }
}

type Page = LogPage & { readonly ends: readonly Entry[] }
type Reader = Pick<LogSaving, 'disk'> & { readonly read: (from: number) => Promise<Page> }

/**
 * Returns the page that begins with the last entry that the directory and the node share, or null. It goes back past
 * files that are damaged or from another history, so that they do not stop the log.
 */
async function findEnd({ disk, read }: Reader, backup: ListedBackup, files: readonly LogFile[]): Promise<Page | null> {
  const contentOf = (file: LogFile) =>
    readLogFile(disk, file).catch((error: unknown) => {
      if (error instanceof LogFileError) return null
      throw error
    })
  let isLinked = false
  for (const file of files.filter(({ first }) => first <= backup.index)) {
    const content = await contentOf(file)
    isLinked = content !== null && holdsEndOf({ ...file, ...content }, backup)
    if (isLinked) break
  }
  for (const file of isLinked ? [...files].sort((a, b) => b.last - a.last) : []) {
    const content = await contentOf(file)
    if (content === null) continue
    const page = await read(file.last)
    if (isSame(page.ends[0], content.entries.at(-1))) return page
    // The node lacks this entry although it has applied it, so it lacks the earlier ones too.
    if (page.ends.length === 0 && file.last <= page.through) return null
  }
  const page = await read(backup.index)
  return page.ends[0] && endsWith(backup, page.ends[0], page.termId) ? page : null
}

/** Saves the log through the entry that was the node's last when it served `start`. Returns the number of entries. */
async function savePages(saving: Omit<LogSaving, 'read'> & Reader, backup: ListedBackup, start: Page): Promise<number> {
  const { through } = start
  let count = 0
  for (let page = start; ;) {
    const [first, last = first] = page.ends as [Entry, Entry?]
    if (page.ends.length > 1) {
      await saving.makeRoom(page.records.length, backup)
      await writeLogFile(saving.disk, saving.directory, { ...page, first, last })
      count += last.index - first.index
    }
    if (last.index >= through) return count
    const isStuck = page.ends.length === 1
    page = await saving.read(last.index)
    if (isStuck || !isSame(page.ends[0], last))
      throw new Error(`The node no longer has the entries after ${last.index}`)
  }
}

/** Checks all records, and returns the first and the last entry. Keeping the others would make the heap grow. */
function endsOf(records: Uint8Array): readonly Entry[] {
  const ends: Entry[] = []
  for (let offset = 0; offset < records.length;) {
    const entry = decodeRecordAt(records, offset)
    ends[offset === 0 ? 0 : 1] = entry
    offset += entry.record.length
  }
  return ends
}

function isSame(entry: Entry | undefined, other: Entry | undefined): boolean {
  return entry !== undefined && other !== undefined && Buffer.compare(entry.record, other.record) === 0
}

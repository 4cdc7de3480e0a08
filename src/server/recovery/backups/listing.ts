// What a backup directory holds, judged by the names of its log files and the heads of its backups.

import { isEmptyBeginning } from '../../raft/beginning.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { History } from '../../raft/history.ts'
import { type ReadOnlyDisk, unlessMissing } from '../../storage/disk/disk.ts'
import { readSnapshotHead } from '../../storage/snapshots/stored-snapshot.ts'
import type { Moment } from '../plan.ts'
import { type LogFile, logFileNamed } from './log-file.ts'

/** The times are those of the backup's SnapshotMetadata. */
export interface ListedBackup extends Moment {
  readonly path: string
  /** Backups sort by this text, oldest first. */
  readonly order: string
  readonly history: History
  /** The addresses of the members, by which a person can tell two clusters apart. */
  readonly addresses: readonly string[]
}

export interface Listing {
  /** Oldest name first. */
  readonly backups: readonly ListedBackup[]
  /** Backups whose head cannot be read. */
  readonly damaged: readonly Pick<ListedBackup, 'path' | 'order'>[]
  /** Sorted by their first entry. */
  readonly files: readonly LogFile[]
}

/** Log files that follow each other, or overlap, without a gap. */
export interface Span {
  readonly first: number
  /** The file that reaches furthest. */
  readonly end: LogFile
  readonly files: readonly LogFile[]
}

export async function listBackups(disk: ReadOnlyDisk, directory: string): Promise<Listing> {
  const names = await disk.list(directory)
  const backups: ListedBackup[] = []
  const damaged: Listing['damaged'][number][] = []
  // A name with a dot at its start is a copy in progress, or metadata of macOS.
  for (const name of names.filter((name) => name.endsWith('.snapshot') && !name.startsWith('.'))) {
    const path = `${directory}/${name}`
    const head = await readSnapshotHead(disk, path).catch(unlessMissing)
    const isDated = /^\d{4}-\d\d-\d\dT/.test(name)
    if (head === null && isDated) damaged.push({ path, order: name })
    if (!head) continue
    const { lastIncluded, timestampMs, clusterTimeMs, configuration, history = [] } = head.metadata
    const addresses = configuration.configuration.members.map(({ peerAddress }) => peerAddress)
    // A name that a person has chosen says nothing about the age.
    const order = isDated ? name : nameOfTime(new Date(timestampMs))
    backups.push({ path, order, history, addresses, timestampMs, clusterTimeMs, ...lastIncluded })
  }
  backups.sort((a, b) => Number(a.order > b.order) - Number(a.order < b.order))
  return { backups, damaged, files: names.flatMap((name) => logFileNamed(directory, name) ?? []) }
}

/** Formats a time for a file name, without colons. */
export function nameOfTime(time: Date): string {
  return (time.toJSON() ?? '').replaceAll(':', '-')
}

export function spansOf(files: readonly LogFile[]): readonly Span[] {
  const spans: { first: number; end: LogFile; files: LogFile[] }[] = []
  for (const file of files) {
    const span = spans.at(-1)
    if (span === undefined || file.first > span.end.last) spans.push({ first: file.first, end: file, files: [file] })
    else {
      span.files.push(file)
      if (file.last > span.end.last) span.end = file
    }
  }
  return spans
}

/** The span that holds this entry. */
export function spanAt(spans: readonly Span[], index: number): Span | undefined {
  return spans.find(({ first, end }) => first <= index && index <= end.last)
}

/** The log files that continue none of the backups. */
export function unneededFiles({ backups, files }: Listing): readonly LogFile[] {
  const indexes = backups.map(({ index }) => index).sort((a, b) => a - b)
  return spansOf(files).flatMap((span) => {
    const oldest = indexes.find((index) => index >= span.first) ?? Number.POSITIVE_INFINITY
    return span.files.filter(({ last }) => last <= oldest)
  })
}

/** Whether a backup ends with this entry, whose term has this id. Two forks can have equal indexes and terms. */
export function endsWith(backup: ListedBackup, { index, term }: EntryId, termId: number): boolean {
  return backup.index === index && backup.term === term && mayBeEqual(backup.history.at(-1)?.id ?? 0, termId)
}

/** Whether two ids may belong to the same term. 0 stands for an unknown id. */
export function mayBeEqual(termId: number, other: number): boolean {
  return termId === 0 || other === 0 || termId === other
}

/** Whether `later` is known to hold everything that `earlier` holds. */
export function continuesBackup(later: ListedBackup, earlier: ListedBackup): boolean {
  const { term, id = 0 } = later.history.findLast(({ from }) => from <= earlier.index) ?? { term: null }
  return later.index >= earlier.index && term !== null && endsWith(earlier, { index: earlier.index, term }, id)
}

/**
 * The index after which the data of this backup began empty, also if it has been restored since. Null when the backups
 * do not show that. A backup shows the beginning of its cluster for the first hundred terms.
 */
export function emptyFoundingOf(backup: ListedBackup, backups: readonly ListedBackup[]): number | null {
  const [base, first] = backup.history
  if (base === undefined || first === undefined) return null
  if (base.id === 0 && isEmptyBeginning({ index: base.from, term: base.term }, first.term)) return base.from
  // A restored cluster's history begins with the last term of its source.
  const sources = backups.filter(({ index, term }) => index < base.from && term <= base.term)
  const source = sources.sort((a, b) => a.term - b.term).at(-1)
  return source === undefined ? null : emptyFoundingOf(source, backups)
}

// The log files of a backup directory as the source of a restore: which history, which backup, and which files.
// Invariant: it reaches the point that was asked for, or the newest entry of the directory, or it refuses.

import { exitCodes, FatalError } from '../../base/errors.ts'
import { latestOf } from '../../raft/beginning.ts'
import type { ReadOnlyDisk } from '../../storage/disk/disk.ts'
import { OpenSnapshot } from '../../storage/snapshots/stored-snapshot.ts'
import { lastUnskipped } from '../../store/listeners.ts'
import { findListeners } from '../../store/snapshot.ts'
import { checkBackup } from '../check-backup.ts'
import { refuseUnfitDump } from '../listener-dump.ts'
import { comparePoint, describeMoment, type Point, type Stamp } from '../plan.ts'
import { BeyondFiles, RivalHistories } from '../refusals.ts'
import { type LogRequest, type LogSource, type PlanWithLog, planWithLog } from '../restore.ts'
import { type Chain, followLog, oldLogOfChain } from './chain.ts'
import { filesBeyond, type GivenDirectory, historyAt, straysAfter } from './directory.ts'
import { areRivals, type Continued, describeHistory, nameHistory, type SavedHistory } from './histories.ts'
import { continuesBackup, emptyFoundingOf, type Span } from './listing.ts'
import { readLogHeader } from './log-file.ts'

export interface SavedLogPlan extends PlanWithLog {
  readonly kind: 'saved-log'
  /** The oldest position of a dump that would fit with `listenerAt`. Null without listeners. */
  readonly oldestPosition: number | null
  /** The backup and its log files. Those after the point count too, because they may skip an earlier command. */
  readonly files: readonly string[]
  readonly unusedFiles: readonly string[]
}

interface Request extends LogRequest {
  readonly directory: GivenDirectory
  /** Null: the end of the log. */
  readonly point: Point | null
}

/** Rejects with a FatalError that says what is possible instead. */
export async function savedLogSource(request: Request): Promise<LogSource<Continued, SavedLogPlan>> {
  const { disk, directory, point, listenerAt = Number.POSITIVE_INFINITY } = request
  const best = point === null ? chooseNewest(directory) : chooseBefore(request, point)
  await refuseRivals(request, historyAt(directory, best.index) as SavedHistory)
  const inSpan = directory.backups.filter(({ end }) => end === best.end)
  const earlier = inSpan
    .filter(({ index }) => index <= best.index)
    .reverse()
    .sort((a, b) => b.index - a.index)
  const oldest = earlier.at(-1) as Continued
  const { end } = best

  async function planFrom(start: Continued, isFirstTry: boolean): Promise<SavedLogPlan> {
    const later = [best, ...inSpan.slice(-1)].filter(({ index }) => index > start.index)
    const chain = await follow(request, start, later)
    const wanted = point ?? { index: end.index }
    if (endsTooEarly(directory, chain, wanted)) {
      const why = chain.problem ?? describeStray(directory, chain.end) ?? `the log ends at ${describeMoment(chain.end)}`
      const without =
        start === best ? '' : ` That is the way from ${start.path}, and ${best.path} needs no earlier file.`
      throw beyond(request, why, `${lastPoint(chain.end)}${isFirstTry ? without : ''}`)
    }
    if (point === null) await refuseLaterFiles(request, chain.end)
    const log = oldLogOfChain(disk, chain, latestOf(directory.known, chain.end))
    const plan = await planWithLog(request, { start, log, point: wanted, end: chain.end })
    try {
      const before = earlier.filter(({ index }) => index < start.index)
      const needsOldest = plan.hasListeners || request.listenerAt !== undefined
      const oldestPosition = needsOldest ? await oldestPositionOf(disk, before, plan) : null
      await refuseUnfitDump(request.listenerAt, plan, oldestPosition, wayToEarlierDump(directory, oldest, listenerAt))
      const files = [start, ...chain.files].map(({ path }) => path)
      return { ...plan, kind: 'saved-log', oldestPosition, files, unusedFiles: filesBeyond(directory, chain.end) }
    } catch (error) {
      await plan.close()
      throw error
    }
  }

  return {
    // A dump from before the oldest backup still fits if no command lies between the two.
    starts: earlier.filter(({ index }) => index <= Math.max(listenerAt, oldest.index)),
    planFrom,
    refuseAll(unusable) {
      const why = `${unusable.join(', ')} cannot be loaded, and no log leads to that point from an earlier backup`
      return refusal(directory, why, describeRanges(directory.backups.filter(({ path }) => !unusable.includes(path))))
    },
    close: async () => {},
  }
}

/** The newest name chooses the history. Within it, the most entries win, so an unconfirmed backup hides none. */
function chooseNewest(directory: GivenDirectory): Continued {
  const { backups, damaged } = directory
  const named = backups.at(-1) ?? refuseEmpty(directory)
  const newer = damaged.find(({ order }) => order > named.order)
  if (newer !== undefined) throw refusal(directory, `${newer.path} is damaged`, describeRanges(backups))
  const founding = emptyFoundingOf(named, backups)
  if (founding !== null && backups.some(({ index }) => index < founding)) {
    const why = `${named.path} is from a cluster that began empty, and older backups are from the cluster before it`
    throw refusal(directory, why, `Give one backup, or a point. ${describeRanges(backups)}`)
  }
  return backups.reduce((best, each) => (each.index > best.index && continuesBackup(each, best) ? each : best), named)
}

/** After an undo, two histories can reach the same time. The one with the newest backup wins. */
function chooseBefore(request: Request, point: Point): Continued {
  const { backups, strays } = request.directory
  if (backups.length === 0) refuseEmpty(request.directory)
  const reaching = backups.filter(({ end }) => comparePoint(end, point) >= 0)
  const starts = reaching.filter((each) => comparePoint(each, point) <= 0).sort((a, b) => b.index - a.index)
  for (const named of reaching.toReversed()) {
    const best = starts.find(({ end }) => end === named.end)
    if (best !== undefined) return best
  }
  const [stray] = strays.length === 0 ? [] : straysAfter(request.directory, (backups.at(-1) as Continued).end)
  const advice = `${stray === undefined ? '' : `${stray.path} may reach it. ${placeStrays} `}${describeRanges(backups)}`
  const why =
    reaching.length === 0
      ? 'its files end before that point. Without --until, a restore goes to their end'
      : 'no backup and its log files reach that point without a gap'
  throw beyond(request, why, advice)
}

function refuseEmpty(directory: GivenDirectory): never {
  const [stray] = directory.strays
  const advice = 'Give the directory that `snapshot --keep` has filled, or one backup.'
  if (directory.damaged.length > 0) throw refusal(directory, 'every backup in it is damaged', advice)
  throw refusal(directory, 'it holds no file *.snapshot', stray ? `It has ${stray.path}. ${placeStrays}` : advice)
}

/** Throws if another history has run beside the chosen one. An index belongs to one history only, so it chooses. */
async function refuseRivals({ disk, directory, point }: Request, chosen: SavedHistory): Promise<void> {
  if (point !== null && 'index' in point) return
  const untilMs = point?.unixMs ?? Number.POSITIVE_INFINITY
  const rivals: SavedHistory[] = []
  for (const other of directory.histories)
    if (other === chosen || (await areRivals(disk, { chosen, other, untilMs }))) rivals.push(other)
  if (rivals.length === 1) return
  const names = await Promise.all(rivals.map((each) => nameHistory(disk, each, untilMs)))
  const why = 'it holds several histories that took writes at the same time, as in a drill, or behind a broken network'
  const list = names.map((name) => `- ${describeHistory(name)}`).join('\n')
  const { message } = refusal(directory, why, `Add the --until of the cluster that your clients have used:\n${list}`)
  throw new RivalHistories(message, names)
}

function follow({ disk, onProgress, nextTurn }: Request, start: Continued, later: readonly Continued[]) {
  function onFile(index: number) {
    onProgress('Checking the log files', (index - start.index) / (start.end.index - start.index))
    return nextTurn()
  }
  return followLog({ disk, start, files: start.span, later, onFile })
}

/** Entries can share a millisecond, so a chain that breaks at the wanted time may lack some of them. */
function endsTooEarly(directory: GivenDirectory, { end, problem }: Chain, point: Point): boolean {
  const order = comparePoint(end, point)
  if (order !== 0 || 'index' in point) return order < 0
  return problem !== null || straysAfter(directory, end).some(({ index }) => Number(index) > end.index)
}

/** Throws if the directory has entries after this end. A file is out of place, or missing. */
async function refuseLaterFiles({ disk, directory }: Request, end: Stamp): Promise<void> {
  const stray = describeStray(directory, end)
  if (stray !== undefined) {
    const without = `To give those writes up, and go back to ${describeMoment(end)}, add --until ${end.index}.`
    throw refusal(directory, stray, `${placeStrays} ${without}`)
  }
  for (const [span, { index, timestampMs }] of directory.ends) {
    const isAbove = span.first > end.index
    const isLater = index !== end.index && (await lastReadableMs(disk, span)) > end.timestampMs
    if (!isLater && !(isAbove && timestampMs >= end.timestampMs)) continue
    const gap = isAbove ? `the entries ${end.index} to ${span.first} are in no file, or ` : ''
    const why = `${span.files[0]?.path} has later entries that the newest backup does not lead to: ${gap}that file is from another cluster`
    // After an undo, an earlier backup may lead to those entries.
    const isReached = directory.backups.some((backup) => backup.end.timestampMs > end.timestampMs)
    throw refusal(directory, why, isReached ? describeRanges(directory.backups) : lastPoint(end))
  }
}

/** The time of the span's last file whose header is intact, or 0. */
async function lastReadableMs(disk: ReadOnlyDisk, { files }: Span): Promise<number> {
  for (const file of files.toSorted((a, b) => b.last - a.last)) {
    const header = await readLogHeader(disk, file)
    if (header !== null) return header.lastTimestampMs
  }
  return 0
}

function describeStray(directory: GivenDirectory, end: Stamp): string | undefined {
  const strays = straysAfter(directory, end)
  const stray = strays.find(({ index }) => Number(index) > end.index) ?? strays[0]
  return stray && `${stray.path} seems to have later writes, but is unreadable, misnamed or in a subdirectory`
}

/** The last command in the oldest readable one of these backups, or else the oldest position that the plan keeps. */
async function oldestPositionOf(
  disk: ReadOnlyDisk,
  newestFirst: readonly Continued[],
  plan: PlanWithLog,
): Promise<number> {
  const own = plan.positions?.first ?? 0
  for (const { path } of newestFirst.toReversed()) {
    const backup = await checkBackup(disk, path).catch(() => null)
    if (backup === null) continue
    const opened = await OpenSnapshot.open(disk, path, backup.verified)
    const listeners = await findListeners(opened.store()).finally(() => opened.close())
    return Math.min(own, listeners === null ? 0 : lastUnskipped(listeners, listeners.lastCommand))
  }
  return own
}

/** The advice for a dump that only files from before a restore or a gap can continue. Undefined if none can. */
function wayToEarlierDump(directory: GivenDirectory, oldest: Continued, position: number): string | undefined {
  const backups = directory.backups.filter(({ index }) => index < oldest.index)
  if (!backups.some(({ end }) => end.index >= position)) return undefined
  return `The dump may also fit a point before an earlier restore, or before a gap in the log. ${describeRanges(backups)}`
}

const placeStrays =
  'Each file must lie directly in the directory, decrypted and unpacked. The name of a backup must end in .snapshot, in lower case. That of a log file must keep its two indexes.'

function lastPoint(end: Stamp): string {
  const other = "Or add the files from another machine's directory, and move a foreign file out of the directory."
  return `The last point that can be reached is ${describeMoment(end)}: to restore it, add --until ${end.index}. ${other}`
}

/** Lists what these backups reach, as far as the names show. The backups of one span share a line. */
function describeRanges(backups: readonly Continued[]): string {
  const ranges = new Map<Stamp, Continued>()
  for (const backup of backups) {
    const first = ranges.get(backup.end) ?? backup
    ranges.delete(backup.end)
    ranges.set(backup.end, first.index < backup.index ? first : backup)
  }
  const lines = [...ranges].map(([end, first]) => {
    const through = Number.isFinite(end.timestampMs) ? describeMoment(end) : `entry ${end.index}, in a damaged file`
    return end.index === first.index ? `- ${describeMoment(first)}` : `- ${describeMoment(first)} through ${through}`
  })
  return lines.length === 0
    ? 'Give other backups.'
    : `Add --until with one of these points, which are listed oldest first:\n${lines.join('\n')}`
}

/** The refusal for files that end too early. For a given point, it lists the backups that a node could continue. */
function beyond({ directory, point, listenerAt }: Request, why: string, advice: string): FatalError {
  const plain = refusal(directory, why, advice)
  if (point === null) return plain
  const starts = directory.histories.flatMap(({ backups }) => {
    const before = backups.filter((each) => comparePoint(each, point) <= 0).sort((a, b) => b.index - a.index)
    return before.find(({ index }) => index <= (listenerAt ?? index)) ?? before.slice(-1)
  })
  return new BeyondFiles(
    plain.message,
    starts.map(({ path }) => path),
  )
}

function refusal({ path }: GivenDirectory, why: string, advice: string): FatalError {
  return new FatalError(exitCodes.dataError, `Cannot restore ${path}: ${why}. Nothing was changed. ${advice}`)
}

// The plan of `restore DIR`: chooses a backup and the log files after it, and replays them as `restore --until` does.
// Invariant: it reaches the point that was asked for, or the newest entry of the directory, or it refuses.

import { exitCodes, FatalError, InvalidSnapshotError } from '../../base/errors.ts'
import { latestOf } from '../../founding/beginning.ts'
import type { ReadOnlyDisk } from '../../storage/disk/disk.ts'
import { OpenSnapshot } from '../../storage/snapshots/stored-snapshot.ts'
import { lastUnskipped } from '../../store/listeners.ts'
import { findListeners } from '../../store/snapshot.ts'
import { checkBackup } from '../check-backup.ts'
import { refuseUnfitDump } from '../listener-dump.ts'
import { describeMoment, type Moment } from '../plan.ts'
import type { ReplayOptions } from '../replay.ts'
import { comparePoint, type Point, planWithLog, type UntilPlan } from '../until.ts'
import { type Chain, followLog, oldLogOfChain } from './chain.ts'
import {
  continuesBackup,
  emptyFoundingOf,
  type ListedBackup,
  type Listing,
  listBackups,
  type Span,
  spanAt,
  spansOf,
} from './listing.ts'
import { readLogHeader } from './log-file.ts'

export interface FromDirectory extends ReplayOptions {
  readonly disk: ReadOnlyDisk
  readonly directory: string
  /** Null: the end of the log. */
  readonly point: Point | null
  /** The position of the listener's dump. The commands after it are kept. */
  readonly listenerAt?: number | undefined
}

export interface DirectoryPlan extends UntilPlan {
  /** The oldest position of a dump that would fit with `listenerAt`. Null without listeners. */
  readonly oldestPosition: number | null
}

/** How far the names and the headers of the files say that a backup can be continued. */
interface Reach {
  readonly span: Span | undefined
  readonly end: Pick<Moment, 'index' | 'timestampMs'>
}

interface Directory extends Listing {
  /** For each span. Its end has an infinite time if the header of its last file is damaged. */
  readonly reaches: readonly (Reach & { readonly span: Span })[]
  reachOf(backup: ListedBackup): Reach
}

/** Rejects with a FatalError that says what is possible instead. The files must stay until the plan is closed. */
export async function planFromDirectory(options: FromDirectory): Promise<DirectoryPlan> {
  const { disk, point, listenerAt = Number.POSITIVE_INFINITY } = options
  const directory = await readDirectory(options)
  const best = point === null ? chooseNewest(options, directory) : chooseBefore(options, directory, point)
  const { span, end } = directory.reachOf(best)
  const inSpan = directory.backups.filter((each) => each === best || (span && directory.reachOf(each).span === span))
  const earlier = inSpan
    .filter(({ index }) => index <= best.index)
    .reverse()
    .sort((a, b) => b.index - a.index)
  const oldest = earlier.at(-1) as ListedBackup
  // A dump from before the oldest backup still fits if no command lies between the two.
  const starts = earlier.filter(({ index }) => index <= Math.max(listenerAt, oldest.index))
  const unusable: string[] = []
  for (const start of starts) {
    const later = [best, ...inSpan.slice(-1)].filter(({ index }) => index > start.index)
    const chain = await follow(options, { start, span, later })
    const wanted = point ?? { index: end.index }
    if (endsTooEarly(chain, wanted)) {
      const why = chain.problem ?? `the log ends at ${describeMoment(chain.end)}`
      const without =
        start === best ? '' : ` That is the way from ${start.path}, and ${best.path} needs no earlier file.`
      throw refusal(options, why, `${lastPoint(chain.end)}${unusable.length > 0 ? '' : without}`)
    }
    if (point === null) refuseLaterFiles(options, directory, chain.end)
    try {
      const known = [...directory.backups, ...directory.reaches.map(({ end }) => ({ ...end, term: 0 }))].reduce(
        latestOf,
        chain.end,
      )
      const log = oldLogOfChain(disk, chain, known)
      const plan = await planWithLog({ ...options, backups: [start.path], point: wanted, listenerAt: undefined }, log)
      try {
        const needsOldest = plan.hasListeners || options.listenerAt !== undefined
        const oldestPosition = needsOldest
          ? await oldestPositionOf(
              disk,
              earlier.filter(({ index }) => index < start.index),
              plan,
            )
          : null
        await refuseUnfitDump(options.listenerAt, plan, oldestPosition, wayToEarlierDump(directory, oldest, listenerAt))
        return { ...plan, unusable, oldestPosition }
      } catch (error) {
        await plan.close()
        throw error
      }
    } catch (error) {
      if (!(error instanceof InvalidSnapshotError)) throw error
      unusable.push(start.path)
    }
  }
  const usable = directory.backups.filter(({ path }) => !unusable.includes(path))
  const why = `${unusable.join(', ')} cannot be loaded, and no log leads to that point from an earlier backup`
  throw refusal(options, why, describeRanges({ ...directory, backups: usable }))
}

async function readDirectory(options: FromDirectory): Promise<Directory> {
  const listing = await listBackups(options.disk, options.directory)
  if (listing.backups.length === 0) {
    const found = listing.damaged.length > 0 ? 'every backup in it is damaged' : 'it holds no file *.snapshot'
    throw refusal(options, found, 'Give the directory that `snapshot --keep` has filled, or one backup.')
  }
  const spans = spansOf(listing.files)
  const reaches: Directory['reaches'][number][] = []
  for (const span of spans) {
    const timestampMs = (await readLogHeader(options.disk, span.end))?.lastTimestampMs ?? Number.POSITIVE_INFINITY
    reaches.push({ span, end: { index: span.end.last, timestampMs } })
  }
  function reachOf(backup: ListedBackup): Reach {
    const span = spanAt(spans, backup.index)
    return reaches.find((reach) => reach.span === span) ?? { span, end: backup }
  }
  return { ...listing, reaches, reachOf }
}

/** The newest name chooses the history. Within it, the most entries win, so an unconfirmed backup hides none. */
function chooseNewest(options: FromDirectory, directory: Directory): ListedBackup {
  const { backups, damaged } = directory
  const named = backups.at(-1) as ListedBackup
  const newer = damaged.find(({ order }) => order > named.order)
  if (newer !== undefined) throw refusal(options, `${newer.path} is damaged`, describeRanges(directory))
  const founding = emptyFoundingOf(named, backups)
  if (founding !== null && backups.some(({ index }) => index < founding)) {
    const why = `${named.path} is from a cluster that began empty, and older backups are from the cluster before it`
    throw refusal(options, why, `Give one backup, or a point. ${describeRanges(directory)}`)
  }
  return backups.reduce((best, each) => (each.index > best.index && continuesBackup(each, best) ? each : best), named)
}

/** After an undo, two histories can reach the same time. The one with the newest backup wins. */
function chooseBefore(options: FromDirectory, directory: Directory, point: Point): ListedBackup {
  const { backups, reachOf } = directory
  const reaching = backups.filter((each) => comparePoint(reachOf(each).end, point) >= 0)
  for (const named of reaching.toReversed()) {
    const together = reaching.filter((each) => reachOf(each).end === reachOf(named).end)
    const [best] = together.filter((each) => comparePoint(each, point) <= 0).sort((a, b) => b.index - a.index)
    if (best !== undefined) return best
  }
  throw refusal(options, 'no backup and its log files reach that point without a gap', describeRanges(directory))
}

function follow(
  { disk, onProgress, nextTurn }: FromDirectory,
  { start, span, later }: { start: ListedBackup; span: Span | undefined; later: readonly ListedBackup[] },
): Promise<Chain> {
  function onFile(index: number) {
    onProgress('Checking the log files', (index - start.index) / ((span?.end.last ?? index) - start.index))
    return nextTurn()
  }
  return followLog({ disk, start, files: span?.files ?? [], later, onFile })
}

/** Entries can share a millisecond, so a chain that breaks at the wanted time may lack some of them. */
function endsTooEarly({ end, problem }: Chain, point: Point): boolean {
  const order = comparePoint(end, point)
  return order < 0 || (order === 0 && 'unixMs' in point && problem !== null)
}

/** Throws if the directory has entries after this end. A log file or their cluster's backup is missing. */
function refuseLaterFiles(options: FromDirectory, directory: Directory, end: Moment): void {
  for (const {
    span,
    end: { index, timestampMs },
  } of directory.reaches) {
    const isAbove = span.first > end.index
    const isLater = Number.isFinite(timestampMs) && index !== end.index && timestampMs > end.timestampMs
    if (!isLater && !(isAbove && timestampMs >= end.timestampMs)) continue
    const gap = isAbove ? `the entries ${end.index} to ${span.first} are in no file, or ` : ''
    const why = `${span.files[0]?.path} has later entries that the newest backup does not lead to: ${gap}that file is from another cluster`
    // After an undo, an earlier backup may lead to those entries.
    const isReached = directory.backups.some((backup) => directory.reachOf(backup).end.timestampMs > end.timestampMs)
    throw refusal(options, why, isReached ? describeRanges(directory) : lastPoint(end))
  }
}

/** The last command in the oldest readable one of these backups, or else the oldest position that the plan keeps. */
async function oldestPositionOf(
  disk: ReadOnlyDisk,
  newestFirst: readonly ListedBackup[],
  plan: UntilPlan,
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
function wayToEarlierDump(directory: Directory, oldest: ListedBackup, position: number): string | undefined {
  const backups = directory.backups.filter(({ index }) => index < oldest.index)
  if (!backups.some((each) => directory.reachOf(each).end.index >= position)) return undefined
  return `Use a later dump, or go back before a restore or a gap in the log. ${describeRanges({ ...directory, backups })}`
}

function lastPoint(end: Moment): string {
  const other = "Or add the files from another machine's directory, and move a foreign file away."
  return `The last point that can be reached is ${describeMoment(end)}: to restore it, add --until ${end.index}. ${other}`
}

/** Lists what the directory reaches, as far as the names show. The backups of one span share a line. */
function describeRanges({ backups, reachOf }: Directory): string {
  const ranges = new Map<Reach['end'], ListedBackup>()
  for (const backup of backups) {
    const { end } = reachOf(backup)
    const first = ranges.get(end) ?? backup
    ranges.delete(end)
    ranges.set(end, first.index < backup.index ? first : backup)
  }
  const lines = [...ranges].map(([end, first]) => {
    const through = Number.isFinite(end.timestampMs) ? describeMoment(end) : `entry ${end.index}, in a damaged file`
    return end.index === first.index ? `- ${describeMoment(first)}` : `- ${describeMoment(first)} through ${through}`
  })
  return lines.length === 0
    ? 'Give other backups.'
    : `Add --until with one of these points, which are listed oldest first:\n${lines.join('\n')}`
}

function refusal({ directory }: FromDirectory, why: string, advice: string): FatalError {
  return new FatalError(exitCodes.dataError, `Cannot restore ${directory}: ${why}. Nothing was changed. ${advice}`)
}

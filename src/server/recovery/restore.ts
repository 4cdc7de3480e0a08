// Computes the state that a restore begins with: one backup as it is, or a backup continued with a log up to a point.
// choice.ts decides which backup and which log.

import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { tryDecodePart } from '../storage/snapshots/application-part.ts'
import { OpenSnapshot } from '../storage/snapshots/stored-snapshot.ts'
import { lastUnskipped } from '../store/listeners.ts'
import { encodeStore, type NextTurn } from '../store/snapshot.ts'
import { type CheckedBackup, checkBackup, checkContents } from './check-backup.ts'
import { type Kept, keepCommands } from './keeping.ts'
import type { OldLog } from './old-log.ts'
import { type ClusterPlan, comparePoint, type Moment, type Point } from './plan.ts'
import { hasQueuesOrSchedules, type ReplayOptions, readOldLog, replayLog } from './replay.ts'
import { withLaterSkips } from './replayed-skips.ts'

export interface RestorePlan extends ClusterPlan, Pick<Kept, 'positions' | 'skippedPositions'> {
  readonly backup: CheckedBackup
  /** Whether a member of the old cluster had a listener. */
  readonly hasListeners: boolean
}

export interface PlanWithLog extends RestorePlan {
  /** The last entry of the log that is known to be committed. */
  readonly end: Moment
  /** Numbers of commands: `kept` and `skipped` count those through `last`, and `lost` those after it. */
  readonly commands: Readonly<Record<'kept' | 'skipped' | 'lost', number>>
}

export interface LogRequest extends ReplayOptions {
  readonly disk: ReadOnlyDisk
  /** The position of the listener's dump. The commands after it are kept. */
  readonly listenerAt?: number | undefined
}

export interface StartingBackup extends Moment {
  readonly path: string
}

/** A log that reaches the wanted point, and the backups that it continues. */
export interface LogSource<Start extends StartingBackup, Plan extends PlanWithLog> {
  /** The best one comes first. Never empty. */
  readonly starts: readonly Start[]
  /** Rejects with InvalidSnapshotError if that backup cannot be loaded. */
  planFrom(start: Start, isFirstTry: boolean): Promise<Plan>
  /** The error for the case that none of the backups can be loaded. `cause` is the error of the last one. */
  refuseAll(unusable: readonly string[], cause: Error): Error
  close(): Promise<void>
}

/**
 * Verifies one backup and plans its restore. Rejects with FatalError or InvalidSnapshotError. The caller must close the
 * plan.
 */
export async function planRestore(disk: ReadOnlyDisk, path: string, nextTurn: NextTurn): Promise<RestorePlan> {
  const backup = await checkBackup(disk, path)
  const { listeners, skips, queues, schedules } = await checkContents(disk, backup, nextTurn)
  const opened = await OpenSnapshot.open(disk, path, backup.verified)
  try {
    const part = await tryDecodePart(opened.application())
    const { lastIncluded, timestampMs, clusterTimeMs } = opened.metadata
    const last = lastUnskipped(listeners, listeners.lastCommand)
    const first = part?.kept?.after ?? last
    return {
      backup,
      last: { ...lastIncluded, timestampMs, clusterTimeMs },
      known: lastIncluded,
      hasState: part !== null && part?.origin !== 'none',
      hasListeners: listeners.members.length > 0,
      hasQueuesOrSchedules: queues.all().length + schedules.all().length > 0,
      positions: last === 0 ? null : { first, last },
      skippedPositions: skips.skipped.map(({ index }) => index).filter((index) => index > first),
      store: () => opened.store(),
      application: () => opened.application(),
      close: () => opened.close(),
    }
  } catch (error) {
    await opened.close()
    throw error
  }
}

interface Continuation extends Pick<PlanWithLog, 'end'> {
  readonly start: StartingBackup
  readonly log: OldLog
  readonly point: Point
}

/**
 * Verifies a backup, and replays the log after it up to the point. The plan reads both again, so their files must stay
 * until the caller closes the plan. That leaves the log open.
 */
export async function planWithLog(request: LogRequest, { start, log, point, end }: Continuation): Promise<PlanWithLog> {
  const { disk, nextTurn } = request
  const backup = await checkBackup(disk, start.path)
  const tables = await checkContents(disk, backup, nextTurn)
  let last: Moment = start
  const rest = { step: 'Finding the point', after: start.index, through: end.index }
  for await (const entry of readOldLog(request, log, rest)) {
    if (comparePoint(entry, point) > 0) break
    last = entry
  }
  const opened = await OpenSnapshot.open(disk, backup.path, backup.verified)
  try {
    const given = { log, lastIndex: last.index, without: [] }
    const replayed = await replayLog(request, { ...given, loadStore: async () => tables })
    const first = { index: start.index, application: () => opened.application() }
    const keeping = { ...given, start: first, from: start.index }
    const { kept, skipped, ...part } = await keepCommands(request, keeping, replayed)
    const { index, term, timestampMs, clusterTimeMs } = last
    return {
      ...part,
      backup,
      end,
      known: log.known,
      last: { index, term, timestampMs, clusterTimeMs },
      hasListeners: replayed.store.listeners.members.length > 0,
      hasQueuesOrSchedules: hasQueuesOrSchedules(replayed),
      commands: { kept, skipped, lost: replayed.lost },
      store: () => encodeStore(withLaterSkips(replayed, index), nextTurn),
      close: () => opened.close(),
    }
  } catch (error) {
    await opened.close()
    throw error
  }
}

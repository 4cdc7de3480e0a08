// The read-only first step of `restore`: finds the files, and says which writes would be kept and lost.

import { readdir, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'
import { chooseLog } from '../../server/recovery/log-choice.ts'
import { isUnused } from '../../server/recovery/old-directories.ts'
import { describeMoment } from '../../server/recovery/plan.ts'
import { planRestore, type RestorePlan } from '../../server/recovery/restore.ts'
import { planUntil, type UntilPlan } from '../../server/recovery/until.ts'
import { holderOf } from '../../server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { usageError } from '../failure.ts'
import { replayOptions, whereListenersContinue } from './new-cluster.ts'
import { parsePoint } from './point.ts'

export interface UntilSettings {
  /** A time or an index, as the operator gave it. */
  readonly until?: string | undefined
  /** The data directory whose log holds the entries after the backup. */
  readonly log?: string | undefined
  /** Only says what would be kept and lost. The nodes may still run. */
  readonly dryRun?: boolean
  /** Prints a warning or progress line while the command still runs. */
  readonly warn: (sentence: string) => void
}

export type ReadPlan = (RestorePlan | UntilPlan) & {
  /**
   * Whether `restore --until` reads a log other than the node's current one, such as one in an `old-…` directory. The
   * restore then also loses the writes that only the node's current files have.
   */
  readonly losesCurrent?: boolean
}

/**
 * Plans a restore without changing any file. `backups` is a file or a directory. `replaced` is the data directory for
 * `--replace`.
 */
export async function readPlan(
  backups: string,
  { until, log, warn, dryRun }: UntilSettings,
  replaced: string | null,
): Promise<ReadPlan> {
  const options = replayOptions(warn)
  if (until === undefined && log === undefined) {
    if (!(await stat(backups).catch(() => null))?.isDirectory())
      return await planRestore(nodeDisk, resolve(backups), options.nextTurn)
    throw new FatalError(
      exitCodes.ioError,
      `Cannot restore ${backups}: it is a directory. Give one backup, or add --until.`,
    )
  }
  if (until === undefined) throw usageError('--log needs --until, with the time or the index to go back to')
  const point = parsePoint(until)
  if ('unixMs' in point && point.unixMs > Date.now()) warn(`By the clock of this machine, ${until} is in the future.`)
  const directory = log === undefined ? replaced && (await chooseLog(nodeDisk, replaced, point)) : resolve(log)
  if (directory === null)
    throw usageError('--until needs --replace, or --log with the data directory of a stopped member')
  const holder = directory === replaced || dryRun ? null : await holderOf(directory).catch(() => null)
  if (holder !== null) {
    const message = `Cannot read the log in ${directory}: process ${holder} uses it. Stop that process first.`
    throw new FatalError(exitCodes.temporaryFailure, message)
  }
  warn(`Checking the backups and the log in ${directory}.`)
  try {
    const losesCurrent = replaced !== null && directory !== replaced && !(await isUnused(nodeDisk, replaced))
    const plan = await planUntil({
      ...options,
      disk: nodeDisk,
      backups: await filesOf(resolve(backups)),
      directory,
      point,
    })
    return { ...plan, losesCurrent }
  } catch (cause) {
    if (!(cause instanceof Error && 'syscall' in cause)) throw cause
    const message = `Cannot read the backups and the log: ${messageOf(cause)}. Nothing was changed.`
    throw new FatalError(exitCodes.ioError, message, { cause })
  }
}

/** Returns the paths of possible backups: the file itself, or a directory's files without unfinished downloads. */
async function filesOf(path: string): Promise<readonly string[]> {
  if (!(await stat(path)).isDirectory()) return [path]
  const files = (await readdir(path, { withFileTypes: true })).filter((each) => each.isFile() || each.isSymbolicLink())
  return files.filter(({ name }) => !name.endsWith('.part')).map(({ name }) => join(path, name))
}

/** Returns the text that tells the operator which writes a restore keeps, and which it loses. */
export function describePlan(plan: ReadPlan): string {
  const { backup, last, hasListeners, positions } = plan
  const ofListeners = hasListeners ? [whereListenersContinue(positions)] : []
  if (!('end' in plan)) {
    const kept = `Keeps everything through ${describeMoment(last)}: the backup ${backup.path}. Loses everything later.`
    return [kept, ...ofListeners].join('\n')
  }
  const { unusable, end, commands, hasState, losesCurrent } = plan
  const from = backup.verified.metadata.lastIncluded.index
  const skipped = commands.skipped > 0 ? `, left out as skipped: ${commands.skipped}` : ''
  return [
    ...unusable.map((path) => `${path} cannot be loaded, so an earlier backup is used.`),
    `Keeps everything through ${describeMoment(last)}: the backup ${backup.path}, and the log after it (entries: ${last.index - from}, commands among them: ${commands.kept}${skipped}).`,
    `Loses every later command, key and job (entries: at least ${end.index - last.index}, commands among them: ${commands.lost}). This log is known to be committed through ${describeMoment(end)}.`,
    ...(losesCurrent ? ['That log is not the current one, so this also loses what only the current files have.'] : []),
    ...(commands.kept > 0 && hasState
      ? ['Each instance of the application gets the state of the backup, and then the kept commands.']
      : []),
    ...ofListeners.map((line) => `${line} For an earlier dump, give an earlier backup file with the same --until.`),
  ].join('\n')
}

// The reading half of `restore --until`: finds the files, shows the progress, and says what is kept and lost.

import { readdir, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'
import { beginningAfter } from '../../server/founding/beginning.ts'
import { checkContents } from '../../server/recovery/check-backup.ts'
import { logDirectoryFor } from '../../server/recovery/old-directories.ts'
import { type Continuation, continueUntil, describeMoment } from '../../server/recovery/until.ts'
import { commandDigest } from '../../server/storage/command-digest.ts'
import { holderOf } from '../../server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { hasApplicationState } from '../../server/storage/snapshots/snapshot-file.ts'
import { usageError } from '../failure.ts'
import { parsePoint } from './point.ts'

export interface UntilSettings {
  /** A time or an index, as the operator gave it. */
  readonly until?: string | undefined
  /** The data directory whose log continues the backup. */
  readonly log?: string | undefined
  /** Prints a sentence before the command has ended. */
  readonly warn: (sentence: string) => void
}

const progressEveryMs = 2000

/**
 * `backups` is a file or a directory. `replaced` is the data directory that this process holds for `--replace`.
 * Resolves with null without `--until`. Changes nothing.
 */
export async function planUntil(
  backups: string,
  { until, log, warn }: UntilSettings,
  replaced: string | null,
): Promise<Continuation | null> {
  if (until === undefined && log === undefined) {
    if (!(await stat(backups).catch(() => null))?.isDirectory()) return null
    throw new FatalError(
      exitCodes.ioError,
      `Cannot restore ${backups}: it is a directory. Give one backup, or add --until.`,
    )
  }
  if (until === undefined) throw usageError('--log needs --until, with the time or the index to go back to')
  const point = parsePoint(until)
  if ('unixMs' in point && point.unixMs > Date.now()) warn(`By the clock of this machine, ${until} is in the future.`)
  const index = 'index' in point ? point.index : beginningAfter({ index: 0, term: 0 }, point.unixMs).index
  const directory = log === undefined ? replaced && (await logDirectoryFor(nodeDisk, replaced, index)) : resolve(log)
  if (directory === null)
    throw usageError('--until needs --replace, or --log with the data directory of a stopped member')
  const holder = directory === replaced ? null : await holderOf(directory).catch(() => null)
  if (holder !== null) {
    const message = `Cannot read the log in ${directory}: process ${holder} uses it. Stop that process first.`
    throw new FatalError(exitCodes.temporaryFailure, message)
  }
  warn(`Checking the backups and the log in ${directory}.`)
  let shownMs = performance.now()
  try {
    return await continueUntil({
      ...{ disk: nodeDisk, backups: await filesOf(resolve(backups)), directory, point },
      ...{ digest: commandDigest, nextTurn },
      loadStore: (backup) => checkContents(nodeDisk, backup),
      onProgress: (step, share) => {
        if (performance.now() - shownMs < progressEveryMs) return
        shownMs = performance.now()
        warn(`${step}: ${Math.floor(100 * share)}%`)
      },
    })
  } catch (cause) {
    if (!(cause instanceof Error && 'syscall' in cause)) throw cause
    const message = `Cannot read the backups and the log: ${messageOf(cause)}. Nothing was changed.`
    throw new FatalError(exitCodes.ioError, message, { cause })
  }
}

async function filesOf(path: string): Promise<readonly string[]> {
  if (!(await stat(path)).isDirectory()) return [path]
  const files = (await readdir(path, { withFileTypes: true })).filter((each) => each.isFile() || each.isSymbolicLink())
  return files.filter(({ name }) => !name.endsWith('.part')).map(({ name }) => join(path, name))
}

export function describePlan({ backup, unusable, last, end, commands }: Continuation): string {
  const from = backup.verified.metadata.lastIncluded.index
  const skipped = commands.skipped > 0 ? `, left out as skipped: ${commands.skipped}` : ''
  const isReplayed = commands.kept > 0 && hasApplicationState(backup.verified)
  return [
    ...unusable.map((path) => `${path} cannot be loaded, so an earlier backup is used.`),
    `Keeps everything through ${describeMoment(last)}: the backup ${backup.path}, and the log after it (entries: ${last.index - from}, commands among them: ${commands.kept}${skipped}).`,
    `Loses every later command, key and job (entries: at least ${end.index - last.index}, commands among them: ${commands.lost}). This log is known to be committed through ${describeMoment(end)}.`,
    ...(isReplayed
      ? ['Each instance of the application gets the state of the backup, and then the kept commands.']
      : []),
    ...(commands.kept > 0 && !isReplayed
      ? [
          'The kept commands are not delivered again. If a listener lacks them, `log dump` prints them from the old files.',
        ]
      : []),
    'Run release 0.8 or later on every machine. Release 0.7 cannot open all that this command writes.',
  ].join('\n')
}

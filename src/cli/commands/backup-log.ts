// `snapshot --with-log` and `--log-only`: adds the node's log to a backup directory. A failure to save the log never
// costs a backup, and the status shows it.

import { stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Client } from '../../js/client/client.ts'
import { hasCode, InvalidSnapshotError, messageOf } from '../../server/base/errors.ts'
import { type SavedLog, saveLog } from '../../server/recovery/backups/save-log.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'
import type { BackupDirectory } from './backup-directory.ts'
import { syncDirectory } from './backup-disk.ts'
import { cannotWrite } from './backup-file.ts'
import { lockBackups } from './backup-lock.ts'

export interface LogRun {
  readonly client: Client
  readonly directory: BackupDirectory
  /** Adds a whole backup to the directory, and reports it. */
  backUp(): Promise<Printed & { readonly json: { readonly file: string } }>
  reportFailure(reason: string): Promise<unknown>
}

/** Its time is that of the last whole backup that `--log-only` has taken. */
const markName = '.last-whole-backup'
const wholeBackupEveryMs = 3_600_000
const unconfirmed = 'No majority has confirmed this node, so the directory may lack acknowledged writes'

/** `--with-log`: a backup, and then the log since the previous one. */
export async function backUpWithLog(run: LogRun): Promise<Printed> {
  const held = await lockBackups(join(run.directory.path, '.lock'), 10 * 60_000).catch((error: Error) => error)
  try {
    return await addBackupAndLog(run, held instanceof Error ? held : null)
  } finally {
    if (!(held instanceof Error)) await held()
  }
}

/** `--log-only`: the log, or a whole backup if the node cannot continue the newest one. */
export async function backUpLogOnly(run: LogRun): Promise<Printed> {
  const { path } = run.directory
  const failing = async (error: unknown): Promise<never> => {
    await run.reportFailure(`Cannot save the log: ${reasonOf(error)}`)
    throw error instanceof Error && 'syscall' in error ? cannotWrite(join(path, '*.log'), error) : error
  }
  const unlock = await lockBackups(join(path, '.lock')).catch((error: unknown) =>
    hasCode(error, 'ELOCKED') ? null : failing(error),
  )
  if (unlock === null)
    return { json: { entries: 0, isBusy: true }, text: `Saved nothing, because another run is adding to ${path}` }
  try {
    const { entries, isConfirmed } = await save(run, null).catch(failing)
    if (entries !== null || !isConfirmed) {
      const lines = [`Saved ${entries ?? 0} entries of the log in ${path}`, ...run.directory.takeDeletions()]
      const text = (isConfirmed ? lines : [...lines, unconfirmed]).join('\n')
      return { json: { entries: entries ?? 0, isConfirmed }, text }
    }
    const markedMs = (await stat(join(path, markName)).catch(() => null))?.mtimeMs ?? 0
    if (Math.abs(Date.now() - markedMs) < wholeBackupEveryMs) {
      // The newest backup may be a drill's. The log after an earlier one keeps a restore from choosing that drill.
      await save(run, null, true).catch(failing)
      const why = 'The node cannot continue the newest backup, and --log-only takes at most one whole backup an hour'
      await failing(
        new CliFailure(cliExitCodes.refused, 'backup-needed', `${why}. Take one with --keep and --with-log`),
      )
    }
    const mark = () => writeFile(join(path, markName), `${new Date().toISOString()}\n`, { mode: 0o640 }).catch(failing)
    const saved = await addBackupAndLog(run, null).catch(async (error: unknown) => {
      // An invalid backup stays in the directory, so one a minute would fill the disk.
      if (error instanceof InvalidSnapshotError) await mark()
      throw error
    })
    await mark()
    return {
      ...saved,
      text: `The node cannot continue the newest backup, so this run takes a whole one.\n${saved.text}`,
    }
  } finally {
    await unlock()
  }
}

async function addBackupAndLog(run: LogRun, obstacle: Error | null) {
  const saved = await run.backUp()
  const outcome = obstacle ?? (await save(run, saved.json.file).catch((error: Error) => error))
  const linesWith = (line: string) => [saved.text, ...run.directory.takeDeletions(), line].join('\n')
  if (outcome instanceof Error) {
    const logFailure = `The backup is saved, but its log is not: ${reasonOf(outcome)}`
    await run.reportFailure(logFailure)
    return { json: { ...saved.json, entries: null, logFailure }, text: linesWith(logFailure) }
  }
  const { entries } = outcome
  const text =
    entries === null
      ? 'No earlier backup has a log up to this one, so the saved log begins here'
      : `Saved ${entries} entries of the log`
  return { json: { ...saved.json, entries }, text: linesWith(text) }
}

function save(
  { client, directory }: LogRun,
  newBackup: string | null,
  goesBack = newBackup !== null,
): Promise<SavedLog> {
  return saveLog({
    disk: { ...nodeDisk, syncDirectory },
    directory: directory.path,
    // The listing does not normalise its paths, as `join` has done for this one.
    newBackup: newBackup && `${directory.path}/${basename(newBackup)}`,
    goesBack,
    read: (from, confirm) => client.downloadLog(from, { confirm }),
    makeRoom: (sizeBytes, { index }) => directory.makeRoomForLog(sizeBytes, index),
  })
}

function reasonOf(error: unknown): string {
  if (hasCode(error, 'ELOCKED')) return 'another run has been adding to the directory for ten minutes'
  return messageOf(error)
}

// The command `snapshot`: takes a snapshot on the node, or saves a backup. A backup is reported to the cluster as saved
// only after its file is verified. A majority must also have confirmed that it holds all acknowledged writes.

import { existsSync } from 'node:fs'
import { type Backup, type BackupReport, type Client, SidecarError, type Snapshot } from '../../js/client/client.ts'
import { hasCode, messageOf } from '../../server/base/errors.ts'
import type { CliEnvironment } from '../environment.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import { readBytes } from '../input.ts'
import { defaultMaxAge } from '../operating-help.ts'
import type { Printed } from '../sidecar-call.ts'
import { reasonOfCopy } from './backup-copy-error.ts'
import { BackupDirectory } from './backup-directory.ts'
import { type BackupTarget, cannotWrite, refuseExisting, saveBackup, withChecksums } from './backup-file.ts'

export interface SnapshotFlags {
  readonly force?: boolean
  readonly keep?: number
  readonly maxAge?: string
  readonly failed?: string
  readonly copyFailed?: string
  readonly copied?: boolean
  readonly withLog?: boolean
  readonly logOnly?: boolean
}

type Saved = Printed & { readonly json: Omit<Backup, 'body' | 'filename'> & { readonly file: string } }

/** Runs `raft-sidecar snapshot`: takes a snapshot, saves a backup to `file`, or reports a failed or copied backup. */
export async function snapshot(
  client: Client,
  file: string | undefined,
  options: SnapshotFlags,
  stdin: CliEnvironment['stdin'],
): Promise<Printed> {
  const { force = false, keep, failed, copyFailed, maxAge = keep === undefined ? undefined : defaultMaxAge } = options
  const regular = maxAge === undefined ? {} : { maxAge }
  if (copyFailed !== undefined) {
    if (file !== undefined) throw usageError('--copy-failed takes an error, and no file')
    // The output of a program need not be UTF-8.
    const failure = reasonOfCopy(copyFailed === '-' ? Buffer.from(await readBytes('-', stdin)).toString() : copyFailed)
    await client.reportBackup({ failure, topic: 'copy', ...regular })
    return { json: { failure }, text: 'The cluster knows of the failure' }
  }
  if (failed !== undefined) {
    if (file !== undefined || failed === '') throw usageError('--failed takes a reason, and no file')
    await client.reportBackup({ failure: failed, ...regular })
    return { json: { failure: failed }, text: 'The cluster knows of the failure' }
  }
  if (options.copied) {
    if (file !== undefined) throw usageError('--copied takes no file')
    await client.reportBackup({ copied: true })
    return { json: { copied: true }, text: 'The cluster knows of the copy' }
  }
  if (!file && (options.withLog || options.logOnly))
    throw usageError('--with-log and --log-only need a directory: give its name')
  if (file === undefined) {
    if (force || maxAge !== undefined) throw usageError('--force, --keep and --max-age need a file: give its name')
    return await takeSnapshot(client)
  }
  if (options.withLog && !options.logOnly && keep === undefined) throw usageError('--with-log needs --keep')
  const directory = new BackupDirectory(client, file)
  const backUp = () => saveAndReport(client, directory, { force, regular, keep: options.logOnly ? 'all' : keep })
  if (!options.withLog && !options.logOnly) return await backUp()
  // Import the code of the log only here, so that other commands start faster.
  const { backUpLogOnly, backUpWithLog } = await import('./backup-log.ts')
  const reportFailure = (failure: string) => report(client, { failure, ...regular })
  return await (options.logOnly ? backUpLogOnly : backUpWithLog)({ client, directory, backUp, reportFailure })
}

/** Runs `snapshot -`. The cluster learns of no backup, because this process cannot tell whether it reaches a disk. */
export async function pipeBackup(
  client: Client,
  options: SnapshotFlags & { readonly json?: boolean },
  environment: Pick<CliEnvironment, 'isTerminal' | 'makeOutputPrivate' | 'stderr' | 'stdout'>,
): Promise<Printed> {
  const { keep, maxAge, failed, copyFailed, copied, withLog, logOnly, json } = options
  if ([keep, maxAge, failed, copyFailed, copied, withLog, logOnly, json].some((option) => option !== undefined))
    throw usageError('A backup to standard output takes none of these options. Give the name of a file or a directory')
  // A terminal changes the bytes, also if the engine of a container then passes them to a file.
  if (environment.isTerminal)
    throw usageError('Cannot write a backup to a terminal. Redirect the output, and give a container no TTY')
  environment.makeOutputPrivate()
  const backup = await client.openBackup()
  for await (const bytes of withChecksums(backup, '-')) await environment.stdout(bytes, { mustArrive: true })
  const text = `Wrote a ${describe(backup)}. Check the saved file with \`raft-sidecar verify\`.`
  environment.stderr(`${withWarning(text, backup)}\n`)
  return backup.unconfirmedAfter === null ? {} : { exitCode: cliExitCodes.unknownOutcome }
}

interface Saving {
  readonly force: boolean
  /** How many backups stay in the directory. Undefined: the path is that of a single file. */
  readonly keep: number | 'all' | undefined
  readonly regular: Pick<BackupReport, 'maxAge'>
}

async function saveAndReport(
  client: Client,
  directory: BackupDirectory,
  { force, keep, regular }: Saving,
): Promise<Saved> {
  const details = async () => ({ ...regular, ...(keep !== undefined && (await directory.describe())) })
  let saved: Saved
  try {
    saved = await (keep === undefined
      ? downloadBackup(client, directory.path, force)
      : addBackup(client, directory, keep))
  } catch (error) {
    // Report the failure to the cluster, unless it is a usage error of a one-off backup, which has no `maxAge`.
    if (!(error instanceof CliFailure) || regular.maxAge !== undefined)
      await report(client, { failure: messageOf(error), ...(await details()) })
    throw error
  }
  const { index, sizeBytes, warning, unconfirmedAfter } = saved.json
  // With `--keep`, exit with 0 even if no majority has confirmed the backup. Otherwise systemd would skip its next
  // step, which copies the backups to another machine.
  if (unconfirmedAfter !== null) return keep === undefined ? { ...saved, exitCode: cliExitCodes.unknownOutcome } : saved
  const problem = await report(client, {
    saved: { index, sizeBytes, isComplete: warning === null },
    ...(await details()),
  })
  const earlier = keep !== undefined && (await directory.earlierBackup().catch(() => null))
  // The output has this warning too, so a report that fails is not mentioned.
  if (earlier) await report(client, { failure: earlier, topic: 'earlier', ...regular })
  return problem === null ? saved : { ...saved, text: `${saved.text}\nThe status may not show this backup: ${problem}` }
}

/**
 * Reports the backup to the cluster. Resolves with the reason if that fails, or null. The backup is valid either way.
 */
async function report(client: Client, outcome: BackupReport): Promise<string | null> {
  try {
    await client.reportBackup(outcome)
    return null
  } catch (error) {
    return messageOf(error)
  }
}

async function takeSnapshot(client: Client): Promise<Printed> {
  const snapshot = await client.snapshot()
  return { json: snapshot, text: withWarning(`The node holds a ${describe(snapshot)}`, snapshot) }
}

async function downloadBackup(client: Client, path: string, force: boolean): Promise<Saved> {
  await refuseExisting(path, force)
  const { lockBackups } = await import('./backup-lock.ts')
  const unlock = await lockBackups(`${path}.part.lock`).catch((error: unknown) => {
    // For any other obstacle, such as a missing directory, the download has the better message.
    if (!hasCode(error, 'ELOCKED')) return null
    throw usageError(`Cannot save ${path}: another run is writing it. Wait for that run, or give another name`)
  })
  return await downloadTo(client, path, force).finally(unlock)
}

async function downloadTo(client: Client, path: string, force: boolean): Promise<Saved> {
  const backup = await client.openBackup()
  // An unconfirmed backup never replaces an existing file, which may hold newer writes.
  const givesWay = backup.unconfirmedAfter !== null && force && existsSync(path)
  const saved = await save(backup, { path: givesWay ? `${path}.unconfirmed` : path, force })
  return givesWay ? { ...saved, text: `${saved.text}\n${path} was not replaced` } : saved
}

/** Writes a backup to its file, and returns the command's output. */
async function save(backup: Backup, target: BackupTarget): Promise<Saved> {
  const doubt = await saveBackup(backup, target)
  const { index, term, sizeBytes, warning, unconfirmedAfter } = backup
  const flaw = unconfirmedAfter !== null ? ' but unconfirmed' : warning !== null ? ' but incomplete' : ''
  const kind = doubt === null ? `a verified${flaw}` : unconfirmedAfter === null ? 'a' : 'an unconfirmed'
  const text = [withWarning(`Saved ${target.path}: ${kind} ${describe(backup)}`, backup), doubt]
    .filter(Boolean)
    .join('\n')
  return {
    json: { file: target.path, index, term, sizeBytes, warning, unconfirmedAfter, ...(doubt && { doubt }) },
    text,
  }
}

/** Adds a backup to a directory. If a majority has confirmed the backup, deletes all but the newest `keep` backups. */
async function addBackup(client: Client, directory: BackupDirectory, keep: number | 'all'): Promise<Saved> {
  const download = new AbortController()
  const begin = () => client.openBackup({ signal: download.signal })
  try {
    await directory.deleteAbandoned()
    const backup = await begin().catch(async (error: unknown) => {
      // The backups may have left no room for the node's own snapshot.
      if (error instanceof SidecarError && error.code === 'storage-full' && keep !== 'all') await directory.makeRoom()
      if (directory.deletedForRoom + directory.deletedLogs === 0) throw error
      return await begin()
    })
    const { unconfirmedAfter, sizeBytes } = backup
    await directory.makeRoom(sizeBytes, unconfirmedAfter !== null ? 'nothing' : keep === 'all' ? 'logs' : 'backups')
    const saved = await save({ ...backup, body: directory.paced(backup.body) }, directory.targetOf(backup))
    if (unconfirmedAfter === null && keep !== 'all') await directory.keepNewest(keep)
    return { ...saved, text: [saved.text, ...directory.takeDeletions(), ...(await directory.warnings())].join('\n') }
  } catch (error) {
    download.abort()
    throw error instanceof Error && 'syscall' in error ? cannotWrite(directory.file, error) : error
  }
}

/** Describes a snapshot for the output: its last entry and its size. */
function describe({ index, term, sizeBytes }: Snapshot): string {
  return `snapshot through entry ${index} of term ${term}, ${sizeBytes} bytes`
}

/** Appends the snapshot's warning, if any, to the text. */
function withWarning(text: string, { warning }: Snapshot): string {
  return warning === null ? text : `${text}\n${warning}`
}

// Downloads a backup to a file. The file gets its name only after every checksum is verified and the data is on disk.
// Only then does the cluster hear of a good backup.

import { open, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { type Backup, type BackupReport, type Client, SidecarError, type Snapshot } from '../../js/client/client.ts'
import { exitCodes, FatalError, hasCode, InvalidSnapshotError, messageOf } from '../../server/base/errors.ts'
import { SnapshotFileError, SnapshotVerifier } from '../../server/storage/snapshots/snapshot-file.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'
import { BackupDirectory } from './backup-directory.ts'

export interface SnapshotFlags {
  readonly force?: boolean
  readonly keep?: number
  readonly maxAge?: string
  readonly failed?: string
}

/** For backups with --keep. It suits a daily timer, too. */
export const defaultMaxAge = '26h'

type Saved = Printed & { readonly json: Snapshot & { readonly file: string } }

export async function snapshot(client: Client, file: string | undefined, options: SnapshotFlags): Promise<Printed> {
  const { force = false, keep, failed, maxAge = keep === undefined ? undefined : defaultMaxAge } = options
  const regular = maxAge === undefined ? {} : { maxAge }
  if (failed !== undefined) {
    if (file !== undefined || failed === '') throw usageError('--failed takes a reason, and no file')
    await client.reportBackup({ failure: failed, ...regular })
    return { json: { failure: failed }, text: 'The cluster knows of the failure' }
  }
  if (file === undefined) {
    if (force || maxAge !== undefined) throw usageError('--force, --keep and --max-age need a file: give its name')
    return await takeSnapshot(client)
  }
  const directory = new BackupDirectory(client, file)
  const details = async () => ({ ...regular, ...(keep !== undefined && (await directory.describe())) })
  let saved: Saved
  try {
    saved = await (keep === undefined ? downloadBackup(client, file, force) : addBackup(client, directory, keep))
  } catch (error) {
    // A mistake in a command that a person has typed is not a failed backup.
    if (!(error instanceof CliFailure) || maxAge !== undefined)
      await report(client, { failure: messageOf(error), ...(await details()) })
    throw error
  }
  const { index, sizeBytes, warning } = saved.json
  const problem = await report(client, {
    saved: { index, sizeBytes, isComplete: warning === null },
    ...(await details()),
  })
  return problem === null ? saved : { ...saved, text: `${saved.text}\nThe status may not show this backup: ${problem}` }
}

/** Resolves with why the report has failed, or null. A backup is good even if the cluster has no majority. */
async function report(client: Client, outcome: BackupReport): Promise<string | null> {
  try {
    await client.reportBackup(outcome)
    return null
  } catch (error) {
    const { kept, ...known } = outcome
    // A node before release 0.8 refuses that field.
    if (kept && error instanceof SidecarError && error.status === 400) return await report(client, known)
    // Earlier releases and cluster versions keep no reports, so their status claims nothing about backups.
    const isEarlier = error instanceof SidecarError && (error.status === 404 || error.code === 'upgrade-pending')
    return isEarlier ? null : messageOf(error)
  }
}

async function takeSnapshot(client: Client): Promise<Printed> {
  const snapshot = await client.snapshot()
  return { json: snapshot, text: withWarning(`The node holds a ${describe(snapshot)}`, snapshot) }
}

/** Replaces an existing file only if `force` is set. The replacement is atomic. */
async function downloadBackup(client: Client, path: string, force: boolean): Promise<Saved> {
  await refuseExisting(path, force)
  return await save(await client.openBackup(), path, force)
}

async function save(backup: Backup, path: string, force: boolean): Promise<Saved> {
  const part = `${path}.part`
  try {
    await writeFile(part, verified(backup, path), { mode: 0o640, flush: true })
    await refuseExisting(path, force)
    await rename(part, path)
    await syncDirectory(dirname(path))
  } catch (error) {
    // A path that cannot be written cannot be removed either. The first error says why.
    await rm(part, { force: true }).catch(() => {})
    throw error instanceof Error && 'syscall' in error ? cannotWrite(path, error) : error
  }
  const { index, term, sizeBytes, warning } = backup
  const kind = warning === null ? 'verified' : 'verified but incomplete'
  const text = withWarning(`Saved ${path}: a ${kind} ${describe(backup)}`, backup)
  return { json: { file: path, index, term, sizeBytes, warning }, text }
}

/** Adds a backup to a directory, and deletes the oldest ones that it has added. */
async function addBackup(client: Client, directory: BackupDirectory, keep: number): Promise<Saved> {
  const download = new AbortController()
  const begin = () => client.openBackup({ signal: download.signal })
  try {
    await directory.deleteAbandoned()
    const backup = await begin().catch(async (error: unknown) => {
      // The backups may have left no room for the node's own snapshot.
      if (error instanceof SidecarError && error.code === 'storage-full') await directory.makeRoom()
      if (directory.deletedForRoom === 0) throw error
      return await begin()
    })
    await directory.makeRoom(backup.sizeBytes)
    const saved = await save({ ...backup, body: directory.paced(backup.body) }, directory.file, false)
    await directory.keepNewest(keep)
    if (directory.deletedForRoom === 0) return saved
    const note = `Deleted ${directory.deletedForRoom} of the oldest backups, to leave room for the node's data`
    return { ...saved, text: `${saved.text}\n${note}` }
  } catch (error) {
    download.abort()
    throw error instanceof Error && 'syscall' in error ? cannotWrite(directory.file, error) : error
  }
}

/** Yields the backup. Throws at its end if a checksum does not match. */
async function* verified({ body, index, term }: Backup, path: string): AsyncGenerator<Uint8Array> {
  const verifier = new SnapshotVerifier(null)
  try {
    for await (const bytes of body) {
      verifier.push(bytes)
      yield bytes
    }
    const { lastIncluded } = verifier.end().metadata
    if (lastIncluded.index !== index || lastIncluded.term !== term) {
      const found = `entry ${lastIncluded.index} of term ${lastIncluded.term}`
      throw new SnapshotFileError(null, `It ends with ${found}, but the node announced entry ${index} of term ${term}.`)
    }
  } catch (error) {
    if (!(error instanceof SnapshotFileError)) throw error
    const message = `Cannot save the snapshot as ${path}: ${error.message} Nothing was saved; try another node.`
    throw new InvalidSnapshotError(message, { cause: error })
  }
}

async function refuseExisting(path: string, force: boolean): Promise<void> {
  // The checksums are verified at the end of the download, so it cannot go to standard output.
  if (path === '' || path === '-') throw usageError('A backup needs a file: give its name')
  const found = await stat(path).catch(() => null)
  if (found === null || (force && found.isFile())) return
  const advice = found.isFile() ? 'give another name, or --force to replace it' : 'give the name of a file'
  throw new CliFailure(cliExitCodes.usage, 'file-exists', `${path} already exists: ${advice}`)
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path)
  try {
    await directory.sync()
  } catch (error) {
    // Some file systems, such as CIFS, cannot sync a directory. The file itself is synced.
    if (!['EINVAL', 'ENOTSUP', 'ENOSYS', 'EBADF'].some((code) => hasCode(error, code))) throw error
  } finally {
    await directory.close()
  }
}

function describe({ index, term, sizeBytes }: Snapshot): string {
  return `snapshot through entry ${index} of term ${term}, ${sizeBytes} bytes`
}

function withWarning(text: string, { warning }: Snapshot): string {
  return warning === null ? text : `${text}\n${warning}`
}

/** A missing directory is not created: if its volume is not mounted, backups would fill the wrong disk. */
function cannotWrite(path: string, cause: Error): FatalError {
  const { code } = cause as NodeJS.ErrnoException
  let reason = messageOf(cause)
  if (code === 'ENOENT') reason = `the directory ${dirname(path)} does not exist. Create it, or give another path`
  if (code === 'ENOTDIR') reason = `${dirname(path)} is not a directory. Give another path`
  return new FatalError(exitCodes.ioError, `Cannot write ${path}: ${reason}`, { cause })
}

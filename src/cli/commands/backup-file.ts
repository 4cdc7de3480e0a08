// Writes a download to a file. The file gets its name only after every checksum and the shape of every row is checked,
// and the data is on disk.

import { stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Backup } from '../../js/client/client.ts'
import { exitCodes, FatalError, InvalidSnapshotError, messageOf } from '../../server/base/errors.ts'
import { SnapshotFileError, SnapshotVerifier } from '../../server/storage/snapshots/snapshot-file.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import { deleteBackupFile, renameBackupFile, writeBackupFile } from './backup-disk.ts'

export interface BackupTarget {
  readonly path: string
  /** Whether an existing file is replaced, which is atomic. */
  readonly force: boolean
  /** Path of the temporary file during the download. Default: `path` plus `.part`. */
  readonly part?: string
}

/**
 * Downloads a backup into a temporary file, verifies it, and renames it to `path`. Throws if it is invalid. Resolves
 * with a warning if the application may be unable to restore its state, and otherwise with null.
 */
export async function saveBackup(
  backup: Backup,
  { path, force, part = `${path}.part` }: BackupTarget,
): Promise<string | null> {
  let found: Inspection
  // A backup that fails the check is kept under this name. It may be the best copy that exists, and a later release may
  // be able to read it.
  const invalid = `${path}.${backup.index}.invalid`
  try {
    await writeBackupFile(part, withChecksums(backup, path))
    found = await inspect(part)
    const { problem } = found
    if (problem === null) await refuseExisting(path, force)
    await renameBackupFile(part, problem === null ? path : invalid)
  } catch (error) {
    // Ignore a failure of the cleanup, because the original error explains the cause.
    await deleteBackupFile(part).catch(() => {})
    throw error instanceof Error && 'syscall' in error ? cannotWrite(path, error) : error
  }
  const { problem, doubt } = found
  if (problem === null) return doubt
  const advice = 'Keep your earlier backups, and try another node'
  throw new InvalidSnapshotError(`Cannot verify the backup: ${problem} It is kept as ${invalid}. ${advice}.`)
}

/** Yields the backup. Throws at its end if a checksum does not match. */
export async function* withChecksums({ body, index, term }: Backup, path: string): AsyncGenerator<Uint8Array> {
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
    const left = path === '-' ? 'The output is unusable' : 'Nothing was saved'
    const message = `Cannot save the snapshot as ${path}: ${error.message} ${left}; try another node.`
    throw new InvalidSnapshotError(message, { cause: error })
  }
}

interface Inspection {
  /** The first invalid row of the store, as a sentence. */
  readonly problem: string | null
  /** Why the application may be unable to restore its state, as a sentence. */
  readonly doubt: string | null
}

async function inspect(path: string): Promise<Inspection> {
  // Import the code of the storage and of the store only here, so that other commands start faster.
  const { nodeDisk } = await import('../../server/storage/disk/node-disk.ts')
  const { OpenSnapshot, verifySnapshot } = await import('../../server/storage/snapshots/stored-snapshot.ts')
  const { checkStoreLines } = await import('../../server/store/snapshot.ts')
  const { doubtAboutState } = await import('../../server/storage/snapshots/application-part.ts')
  const file = await OpenSnapshot.open(nodeDisk, path, await verifySnapshot(nodeDisk, path, null))
  try {
    await checkStoreLines(file.store(), file.metadata, nextTurn)
    return { problem: null, doubt: await doubtAboutState(file.application()) }
  } catch (error) {
    if (error instanceof InvalidSnapshotError) return { problem: error.message, doubt: null }
    throw error
  } finally {
    await file.close()
  }
}

/** Throws unless a backup may be saved at `path`: nothing is there, or `force` allows replacing the file. */
export async function refuseExisting(path: string, force: boolean): Promise<void> {
  if (path === '') throw usageError('A backup needs a file: give its name')
  const found = await stat(path).catch(() => null)
  if (found === null || (force && found.isFile())) return
  const advice = found.isFile() ? 'give another name, or --force to replace it' : 'give the name of a file'
  throw new CliFailure(cliExitCodes.usage, 'file-exists', `${path} already exists: ${advice}`)
}

/**
 * Builds the error for a backup file that cannot be written. A missing directory is reported, not created: if its
 * volume is not mounted, backups would fill the wrong disk.
 */
export function cannotWrite(path: string, cause: Error): FatalError {
  const { code } = cause as NodeJS.ErrnoException
  let reason = messageOf(cause)
  if (code === 'ENOENT') reason = `the directory ${dirname(path)} does not exist. Create it, or give another path`
  if (code === 'ENOTDIR') reason = `${dirname(path)} is not a directory. Give another path`
  return new FatalError(exitCodes.ioError, `Cannot write ${path}: ${reason}`, { cause })
}

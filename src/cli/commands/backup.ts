// Downloads a backup to a file. The file gets its name only after every checksum is verified and the data is on disk.
// Only then does the cluster hear of a good backup.

import { open, readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { exitCodes, FatalError, InvalidSnapshotError, messageOf } from '../../base/errors.ts'
import { type Backup, type BackupReport, type Client, SidecarError, type Snapshot } from '../../client/client.ts'
import { SnapshotFileError, SnapshotVerifier } from '../../storage/snapshots/snapshot-file.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'

export interface SnapshotOptions {
  readonly force?: boolean
  readonly keep?: number
  readonly maxAge?: string
  readonly failed?: string
}

/** For backups with --keep. It suits a daily timer, too. */
export const defaultMaxAge = '26h'

type Saved = Printed & { readonly json: Snapshot & { readonly file: string } }

export async function snapshot(client: Client, file: string | undefined, options: SnapshotOptions): Promise<Printed> {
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
  let saved: Saved
  try {
    saved = await (keep === undefined ? downloadBackup(client, file, force) : addBackup(client, file, keep))
  } catch (error) {
    // A mistake in a command that a person has typed is not a failed backup.
    if (!(error instanceof CliFailure) || maxAge !== undefined)
      await report(client, { failure: messageOf(error), ...regular })
    throw error
  }
  const { index, sizeBytes, warning } = saved.json
  const problem = await report(client, { saved: { index, sizeBytes, isComplete: warning === null }, ...regular })
  return problem === null ? saved : { ...saved, text: `${saved.text}\nThe status may not show this backup: ${problem}` }
}

/** Resolves with why the report has failed, or null. A backup is good even if the cluster has no majority. */
async function report(client: Client, outcome: BackupReport): Promise<string | null> {
  try {
    await client.reportBackup(outcome)
    return null
  } catch (error) {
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
  const backup = await client.openBackup()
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

/** Names of `addBackup`, in the order of their times. The end `.part` is left by a download that was killed. */
const dated = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}Z\.snapshot(\.part)?$/

/** Adds a backup to a directory, and then removes the oldest ones that it has added. */
async function addBackup(client: Client, directory: string, keep: number): Promise<Saved> {
  const name = `${new Date().toISOString().replaceAll(':', '-')}.snapshot`
  const saved = await downloadBackup(client, join(directory, name), false)
  const others = (await readdir(directory)).filter((other) => dated.test(other) && other !== name).sort()
  const whole = others.filter((other) => !other.endsWith('.part'))
  const kept = new Set(whole.slice(Math.max(0, whole.length - keep + 1)))
  for (const other of others) if (!kept.has(other)) await rm(join(directory, other))
  return saved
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

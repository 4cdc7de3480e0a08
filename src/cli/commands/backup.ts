// Downloads a backup to a file. The file gets its name only after every checksum is verified and the data is on disk.

import { open, readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Backup, Client, Snapshot } from '../../client/client.ts'
import { exitCodes, FatalError, InvalidSnapshotError, messageOf } from '../../errors.ts'
import { SnapshotFileError, SnapshotVerifier } from '../../storage/snapshots/snapshot-file.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'

export async function takeSnapshot(client: Client): Promise<Printed> {
  const snapshot = await client.snapshot()
  return { json: snapshot, text: withWarning(`The node holds a ${describe(snapshot)}`, snapshot) }
}

/** Replaces an existing file only if `force` is set. The replacement is atomic. */
export async function downloadBackup(client: Client, path: string, force: boolean): Promise<Printed> {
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
export async function addBackup(client: Client, directory: string, keep: number): Promise<Printed> {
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

function cannotWrite(path: string, cause: unknown): FatalError {
  const reason = messageOf(cause)
  return new FatalError(exitCodes.ioError, `Cannot write ${path}: ${reason}`, { cause })
}

// `verify --state`: writes the application's state from a backup to a new file, which only its owner may read.

import { open, rm, writeFile } from 'node:fs/promises'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'
import type { CheckedBackup } from '../../server/recovery/check-backup.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { decodePart } from '../../server/storage/snapshots/application-part.ts'
import { OpenSnapshot } from '../../server/storage/snapshots/stored-snapshot.ts'
import { usageError } from '../failure.ts'

export async function saveState({ path, verified }: CheckedBackup, target: string): Promise<void> {
  const source = await OpenSnapshot.open(nodeDisk, path, verified)
  const cannot = `Cannot write the state to ${target}`
  try {
    const part = await decodePart(source.application())
    if (part === null || part.origin === 'none')
      throw usageError(`${cannot}: the backup has no state of an application. Leave out --state`)
    if (part.origin === 'empty')
      throw usageError(`${cannot}: the backup has commands instead of a state. Leave out --state`)
    if (part.later !== undefined) {
      const why =
        'this file is from `restore --until` or `recover`, and holds an earlier state with the commands after it'
      throw usageError(`${cannot}: ${why}. Take a backup of the restored cluster while its application runs`)
    }
    await writeNew(target, part.state.body).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === 'EEXIST') throw usageError(`${cannot}: the file exists. Give another name`)
      throw new FatalError(exitCodes.ioError, `${cannot}: ${messageOf(cause)}`, { cause })
    })
  } finally {
    await source.close()
  }
}

/** Writes a file that must not exist yet, and that only its owner may read. Deletes the file if the write fails. */
async function writeNew(path: string, bytes: AsyncIterable<Uint8Array>): Promise<void> {
  const file = await open(path, 'wx', 0o600)
  try {
    await writeFile(file, bytes).finally(() => file.close())
  } catch (error) {
    await rm(path, { force: true })
    throw error
  }
}

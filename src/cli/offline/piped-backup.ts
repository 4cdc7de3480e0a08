// `restore -`: saves standard input as a temporary file, because a restore reads its backup several times.

import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'

export async function withPipedBackup<T>(
  input: AsyncIterable<Uint8Array>,
  use: (path: string) => Promise<T>,
): Promise<T> {
  const refuse = (cause: unknown): never => {
    const advice = 'Set TMPDIR to a writable directory with room for it'
    const message = `Cannot save the backup from standard input: ${messageOf(cause)}. Nothing was changed. ${advice}.`
    throw new FatalError(exitCodes.ioError, message, { cause })
  }
  await using directory = await mkdtempDisposable(join(tmpdir(), 'raft-sidecar-')).catch(refuse)
  const path = join(directory.path, 'standard-input')
  await writeFile(path, input).catch(refuse)
  return await use(path)
}

// Copies an open file back to the name that it has lost, and blocks the process meanwhile. A node does that just before
// it exits for a fatal error: it must send nothing more, so no other code may run.

import {
  closeSync,
  fstatSync,
  fsyncSync,
  openSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { copyEnding, isDiskFull } from './disk.ts'
import { reserveName } from './space.ts'

const chunkBytes = 1024 * 1024

/** See `WatchedFile.putBackNow`. */
export function putBackNow(descriptor: number, path: string, minBytes: number): boolean {
  const [own, named] = [
    fstatSync(descriptor, { bigint: true }),
    statSync(path, { bigint: true, throwIfNoEntry: false }),
  ]
  if (own.size < minBytes || (named?.dev === own.dev && named.ino === own.ino)) return false
  const syncDirectory = () => withDescriptor(dirname(path), 'r', fsyncSync)
  try {
    copy(descriptor, path)
  } catch (error) {
    if (!isDiskFull(error)) throw error
    rmSync(`${dirname(path)}/${reserveName}`)
    syncDirectory()
    copy(descriptor, path)
  }
  syncDirectory()
  return true
}

function copy(descriptor: number, path: string): void {
  // Another thread may be about to rename an earlier copy, so this one needs a name of its own.
  const temporary = `${path}.last${copyEnding}`
  const chunk = Buffer.allocUnsafeSlow(chunkBytes)
  try {
    withDescriptor(temporary, 'w', (target) => {
      for (let position = 0, count = 1; count > 0; position += count) {
        count = readSync(descriptor, chunk, { position })
        writeFileSync(target, chunk.subarray(0, count))
      }
      fsyncSync(target)
    })
    renameSync(temporary, path)
  } finally {
    rmSync(temporary, { force: true })
  }
}

function withDescriptor(path: string, flags: string, use: (descriptor: number) => void): void {
  const descriptor = openSync(path, flags, 0o640)
  try {
    use(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

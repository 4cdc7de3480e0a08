// Files that an earlier release has written are kept in `.tar.br` archives. Never change one, because it proves that
// new code still understands that release.

import { execFileSync } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import { reserveName } from '../../../src/server/storage/disk/space.ts'

/** The files keep their times, so the lock of a killed node is too old to delay a start. */
export async function unpack(archive: string | URL, directory: string): Promise<void> {
  await mkdir(directory, { recursive: true })
  const input = brotliDecompressSync(await readFile(archive))
  execFileSync('tar', ['-xf', '-', '--no-same-owner', '-C', directory], { input })
}

/** Leaves out each node's reserve, whose random bytes do not compress. A node writes it again. Never overwrites. */
export async function pack(directory: string, archive: string | URL): Promise<void> {
  const words = ['-cf', '-', '--numeric-owner', '--exclude', reserveName, '-C', directory, '.']
  const tar = execFileSync('tar', words, { maxBuffer: 2 ** 30 })
  const params = { [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS }
  await writeFile(archive, brotliCompressSync(tar, { params }), { flag: 'wx' })
}

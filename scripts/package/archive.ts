// The archive for every Linux with glibc. It holds one directory, which runs wherever it is unpacked.

import { join } from 'node:path'
import { version } from '../../src/common/package.ts'
import { inScratchDirectory, normalise, type Release, run } from './release.ts'
import { writeHelp, writeProgram } from './tree.ts'

/** Returns the path of the file. */
export async function writeArchive(release: Release): Promise<string> {
  const name = `raft-sidecar-${version}-linux-${release.runtime.architecture}`
  const file = join(release.directory, `${name}.tar.gz`)
  await inScratchDirectory(async (scratch) => {
    await writeProgram(join(scratch, name), release)
    await writeHelp(join(scratch, name, 'share'), release)
    await normalise(scratch, release.timeS)
    const reproducible = ['--format=gnu', '--sort=name', '--owner=0', '--group=0', '--numeric-owner']
    const gzip = `--use-compress-program=gzip --no-name -${release.gzipLevel}`
    await run(['tar', '--create', ...reproducible, gzip, '--file', file, name], scratch)
  })
  return file
}

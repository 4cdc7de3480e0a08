// The packages that the test installs. Those of the previous release are kept beside the image, by their commit.

import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, readdir, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { commitOfRelease, withOwnBuild } from '../../../../scripts/harness/previous-release.ts'
import type { ReleaseName } from '../../../../scripts/release/list.ts'
import { version } from '../../../../src/common/package.ts'
import { licensedNode } from '../../../tools/licensed-node.ts'
import { cache } from './image.ts'

const run = promisify(execFile)

export const deb = `raft-sidecar_${version}_amd64.deb`
export const archive = `raft-sidecar-${version}-linux-amd64.tar.gz`
export const npmPackage = `raft-sidecar-${version}.tgz`

/** Returns the path of the file. */
export function debOf(release: ReleaseName): Promise<string> {
  return cached(release, '.deb', async (cwd) => {
    // Release 0.12 runs on Node.js 26, but its build refuses a runtime that needs libatomic.
    await run('sed', ['-i', 's/|pthread|/&atomic|/', 'scripts/package/runtime.ts'], { cwd })
    return ['run', 'package', '--', '--only', 'deb', '--node', await licensedNode(cwd)]
  })
}

export function npmPackageOf(release: ReleaseName): Promise<string> {
  return cached(release, '.tgz', async () => ['pack', '--ignore-scripts', '--pack-destination', 'dist/packages'])
}

/** `prepare` gets the directory of the release's source, and returns the arguments for npm. */
async function cached(
  release: ReleaseName,
  ending: string,
  prepare: (cwd: string) => Promise<readonly string[]>,
): Promise<string> {
  const commit = commitOfRelease(release)
  if (commit === '') throw new Error(`Cannot build release ${release}: use a clone with the whole history`)
  const file = join(cache, `${commit}${ending}`)
  if (existsSync(file)) return file
  console.log(`Creating ${file}`)
  await withOwnBuild(commit, async (cwd) => {
    const packages = join(cwd, 'dist/packages')
    await mkdir(packages, { recursive: true })
    // The copy has no history, from which the build would take the time of its files.
    await run('npm', await prepare(cwd), { cwd, env: { ...process.env, SOURCE_DATE_EPOCH: '1700000000' } })
    const built = (await readdir(packages)).find((name) => name.endsWith(ending))
    // Another group may be creating the same file.
    const part = `${file}.${randomUUID()}`
    await copyFile(join(packages, String(built)), part)
    await rename(part, file)
  })
  return file
}

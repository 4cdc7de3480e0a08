// The packages that the test installs. Those of earlier releases are kept beside the image, by their commit.

import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { buildPreviousRelease, releaseOf, versionOfRelease } from '../../../../scripts/harness/previous-release.ts'
import { version } from '../../../../src/common/package.ts'
import { cache } from './image.ts'

const run = promisify(execFile)

export const deb = `raft-sidecar_${version}_amd64.deb`
export const archive = `raft-sidecar-${version}-linux-amd64.tar.gz`
export const npmPackage = `raft-sidecar-${version}.tgz`

/** Release 0.9 was the last with runbooks. */
export const runbooksVersion = versionOfRelease['0.9.0']

/** The commit of release 0.11, whose agent must be sent every secret. */
export const lastWithoutKeep = 'c3808a6e'

/** Returns the path of the file. */
export function debOf(clusterVersion: number): Promise<string> {
  return debOfCommit(releaseOf(clusterVersion))
}

export function debOfCommit(commit: string): Promise<string> {
  return cached(commit, '.deb', ['run', 'package'])
}

export function npmPackageOf(clusterVersion: number): Promise<string> {
  return cached(releaseOf(clusterVersion), '.tgz', ['pack', '--ignore-scripts', '--pack-destination', 'dist/packages'])
}

async function cached(commit: string, ending: string, npmArguments: readonly string[]): Promise<string> {
  const file = join(cache, `${commit}${ending}`)
  if (existsSync(file)) return file
  console.log(`Creating ${file}`)
  const { directory: cwd } = await buildPreviousRelease(commit)
  try {
    const packages = join(cwd, 'dist/packages')
    await mkdir(packages, { recursive: true })
    // The copy has no history, from which the build would take the time of its files.
    await run('npm', npmArguments, { cwd, env: { ...process.env, SOURCE_DATE_EPOCH: '1700000000' } })
    const built = (await readdir(packages)).find((name) => name.endsWith(ending))
    await copyFile(join(packages, String(built)), `${file}.part`)
    await rename(`${file}.part`, file)
    return file
  } finally {
    await rm(cwd, { recursive: true })
  }
}

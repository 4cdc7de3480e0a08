// Builds the previous release, or another earlier commit, from the history of this repository.

import { execFile, execFileSync } from 'node:child_process'
import { mkdtemp, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { newestVersion } from '../../src/common/cluster-version.ts'
import { project } from '../build/compile.ts'

/** The oldest release from which a cluster can upgrade directly. `previousRelease` is its commit. */
export const oldestRelease = '0.4.0'
const subject = `release: version ${oldestRelease}`

/** The newest cluster version that each release supports. */
export const versionOfRelease = {
  '0.5.0': 9,
  '0.6.0': 10,
  '0.7.0': 11,
  '0.8.0': 12,
  '0.9.0': 13,
  '0.10.0': 14,
} as const

/** The released commit of each cluster version. */
const releasedCommits: Readonly<Record<number, string>> = {
  5: '80d5300',
  6: 'c285e47',
  7: 'a233c05',
  8: 'bc0b930',
  9: '391637ea',
  10: '297d0811',
  11: '723bb1f6',
  12: '490a6c65',
  13: 'c5447ec7',
  14: '26ce7059',
}

const run = promisify(execFile)

export interface Release {
  readonly directory: string
  /** Path of the sidecar's program. */
  readonly program: string
}

/**
 * Why the previous release cannot be built, or false. A copy of the repository without its history lacks the commit.
 */
export function whyNoPreviousRelease(): string | false {
  return previousRelease() === '' && `needs the commit "${subject}" in the history`
}

export function previousRelease(): string {
  return newestCommit('--format=%H', `--grep=^${subject}$`)
}

/** The release of the cluster version before the newest one. Unlike release 0.4, it has jobs and locks. */
export function previousClusterVersion(): string {
  return releaseOf(newestVersion - 1)
}

export function releaseOf(clusterVersion: number): string {
  return newestCommit('--format=%H', releasedCommits[clusterVersion] ?? 'unknown', '--')
}

/** Returns an empty text when there is no such commit, or no repository. */
function newestCommit(...options: readonly string[]): string {
  try {
    const search = ['log', '--max-count=1', ...options]
    return execFileSync('git', search, { cwd: project, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim()
  } catch {
    return ''
  }
}

/** The caller removes the directory. The release is built with the packages that are installed here. */
export async function buildPreviousRelease(commit = previousRelease()): Promise<Release> {
  if (commit === '') throw new Error('Cannot build the earlier release: use a clone with the whole history')
  const directory = await mkdtemp(join(tmpdir(), 'raft-previous-release-'))
  try {
    await extract(commit, directory)
    await symlink(join(project, 'node_modules'), join(directory, 'node_modules'))
    const build = "import('./scripts/build/package.ts').then(({ buildPackage }) => buildPackage())"
    await run(process.execPath, ['--import', 'tsx', '--eval', build], { cwd: directory })
  } catch (error) {
    await rm(directory, { recursive: true })
    throw error
  }
  return { directory, program: join(directory, 'dist/main.js') }
}

/** Writes the files of a commit into the directory: all of them, or those with these paths. */
export async function extract(commit: string, directory: string, paths: readonly string[] = []): Promise<void> {
  const archive = join(directory, 'source.tar')
  await run('git', ['archive', '--output', archive, commit, ...paths], { cwd: project })
  await run('tar', ['-xf', archive, '-C', directory])
}

// Builds the previous release, or another earlier commit, from the history of this repository. All processes share one
// build of each commit, and `npm ci` removes it.

import { execFile, execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, rename, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { compiledDirectory, project } from '../build/compile.ts'
import { previousRelease, type ReleaseName, releases } from '../release/list.ts'

export { previousRelease } from '../release/list.ts'

const run = promisify(execFile)

export interface Release {
  /** Holds the source and dist/. Other processes use it too, so never change or remove it. */
  readonly directory: string
  /** Path of the sidecar's program. */
  readonly program: string
}

/** Why the previous release cannot be built, or false. A copy without the repository's history lacks the commit. */
export function whyNoPreviousRelease(): string | false {
  return commitOfRelease(previousRelease) === '' && `needs release ${previousRelease} in the history`
}

/** Returns an empty text when the history lacks the commit. */
export function commitOfRelease(name: ReleaseName): string {
  return inHistory(releases.find(({ version }) => version === name)?.commit)
}

/** Returns the whole hash, or an empty text when there is no such commit, or no repository. */
export function inHistory(revision: string | undefined): string {
  if (revision === undefined) return ''
  try {
    const search = ['rev-parse', '--verify', '--end-of-options', `${revision}^{commit}`]
    return execFileSync('git', search, { cwd: project, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim()
  } catch {
    return ''
  }
}

/** Returns the shared build of the commit. If two processes lack it at once, both build, and the first result stays. */
export async function buildPreviousRelease(revision = commitOfRelease(previousRelease)): Promise<Release> {
  const commit = inHistory(revision)
  if (commit === '') throw new Error('Cannot find the earlier commit: use a clone with the whole history')
  const directory = join(compiledDirectory, 'releases', `${commit}-${await digestOfPackages()}`)
  if (!existsSync(directory)) await withOwnBuild(commit, (built) => share(built, directory))
  return { directory, program: join(directory, 'dist/main.js') }
}

/** Builds the commit with the packages that are installed here, in a temporary directory that `work` may change. */
export async function withOwnBuild(commit: string, work: (directory: string) => Promise<void>): Promise<void> {
  // Below node_modules, esbuild would ignore the commit's tsconfig.json.
  const directory = await mkdtemp(join(tmpdir(), 'raft-previous-release-'))
  try {
    await extract(commit, directory)
    await symlink(join(project, 'node_modules'), join(directory, 'node_modules'))
    const build = "import('./scripts/build/package.ts').then(({ buildPackage }) => buildPackage())"
    await run(process.execPath, ['--import', 'tsx', '--eval', build], { cwd: directory })
    await work(directory)
  } finally {
    await rm(directory, { recursive: true })
  }
}

/** The directory appears through one rename, so an interrupted copy never counts as a build. */
async function share(built: string, directory: string): Promise<void> {
  await mkdir(join(directory, '..'), { recursive: true })
  const part = await mkdtemp(`${directory}.part-`)
  try {
    const leftOut = ['node_modules', 'source.tar', 'docs', 'test'].map((name) => join(built, name))
    await cp(built, part, { recursive: true, filter: (path) => !leftOut.includes(path) })
    await rename(part, directory)
  } catch (error) {
    await rm(part, { recursive: true })
    if (!existsSync(directory)) throw error
  }
}

/** npm records in this file what it has installed, which may differ from package-lock.json. */
async function digestOfPackages(): Promise<string> {
  const installed = await readFile(join(project, 'node_modules/.package-lock.json'))
  return createHash('sha256').update(installed).digest('hex').slice(0, 16)
}

/** Writes the files of a commit into the directory: all of them, or those with these paths. */
export async function extract(commit: string, directory: string, paths: readonly string[] = []): Promise<void> {
  const archive = join(directory, 'source.tar')
  await run('git', ['archive', '--output', archive, commit, ...paths], { cwd: project })
  await run('tar', ['-xf', archive, '-C', directory])
}

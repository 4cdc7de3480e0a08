// What the builders of all files of a release share. Their output must not depend on the clock, the umask, the user or
// the locale.

import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { chmod, lstat, lutimes, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { version } from '../../src/common/package.ts'
import { project } from '../build/compile.ts'

export interface Runtime {
  /** Path of the program `node`. */
  readonly program: string
  /** Path of the text with the licences of Node.js and of the libraries in it. */
  readonly licence: string
  readonly version: string
  /** The name that Debian and Docker use, such as `amd64`. */
  readonly architecture: string
  /** The oldest glibc with which the program starts, such as `2.28`. */
  readonly glibc: string
}

/** All that the packages without a runtime need. */
export interface Destination {
  /** The directory for the finished files. */
  readonly directory: string
  /** The modification time of all packed files, in seconds since 1970. */
  readonly timeS: number
}

export interface Release extends Destination {
  readonly runtime: Runtime
  readonly gzipLevel: number
}

/** A problem with the build machine or the arguments. Its message is printed without a stack trace. */
export class PackagingError extends Error {}

/** Runs a tool, and returns its output. */
export async function run(command: readonly string[], cwd = project, variables = {}): Promise<string> {
  const [tool = '', ...rest] = command
  const env = { ...process.env, LC_ALL: 'C', TZ: 'UTC', ...variables }
  try {
    return (await promisify(execFile)(tool, rest, { cwd, env })).stdout
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    throw new PackagingError(code === 'ENOENT' ? `Cannot run ${tool}: it is missing. Install it.` : message.trim())
  }
}

/** SOURCE_DATE_EPOCH replaces the time of the commit in a copy without the history. */
export async function commitTime(): Promise<number> {
  const text = process.env.SOURCE_DATE_EPOCH ?? (await run(['git', 'log', '-1', '--format=%ct']).catch(() => ''))
  if (/^\d+\n?$/.test(text)) return Number(text)
  throw new PackagingError('Cannot date the files: build in a clone, or set SOURCE_DATE_EPOCH to a number of seconds.')
}

/** Deletes the files of earlier builds, except those of this version with a runtime that this build does not use. */
export async function clearDirectory({ directory, runtime }: Destination & Partial<Release>): Promise<void> {
  await mkdir(directory, { recursive: true })
  for (const name of await readdir(directory)) {
    const [, ofFile, architecture] = /^raft-sidecar[-_](.+)(?:_|-linux-)(\w+)\.(?:deb|tar)/.exec(name) ?? []
    if (ofFile !== version || architecture === runtime?.architecture)
      await rm(join(directory, name), { recursive: true })
  }
}

export async function inScratchDirectory<Result>(work: (directory: string) => Promise<Result>): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-packing-'))
  return await work(directory).finally(() => rm(directory, { recursive: true }))
}

/** Gives every file the mode 644 or 755, and the same time. */
export async function normalise(path: string, timeS: number): Promise<void> {
  const file = await lstat(path)
  if (!file.isSymbolicLink()) await chmod(path, file.isDirectory() || (file.mode & 0o111) !== 0 ? 0o755 : 0o644)
  if (file.isDirectory()) for (const name of await readdir(path)) await normalise(join(path, name), timeS)
  await lutimes(path, timeS, timeS)
}

/** Writes FILE.sha256, which `sha256sum --check` reads. */
export async function writeChecksum(file: string): Promise<void> {
  const hash = createHash('sha256').update(await readFile(file))
  await writeFile(`${file}.sha256`, `${hash.digest('hex')}  ${basename(file)}\n`)
}

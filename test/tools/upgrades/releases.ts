// The two sides of an upgrade from release 0.12, as a user installs them.

import { mkdir, readFile, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { project } from '../../../scripts/build/compile.ts'
import { buildPreviousRelease, commitOfRelease, extract } from '../../../scripts/harness/previous-release.ts'
import { temporaryDirectory } from '../apps/temporary-directory.ts'

/** `old` is release 0.12, and `new` is this checkout. */
export type Age = 'old' | 'new'

const commit = commitOfRelease('0.12.0')

export const whyNoOldRelease = commit === '' && 'needs release 0.12.0 in the history'

/** The directory with the source and dist/. */
export async function packageOf(age: Age): Promise<string> {
  return age === 'new' ? project : (await buildPreviousRelease(commit)).directory
}

export async function programOf(age: Age): Promise<string> {
  return join(await packageOf(age), 'dist/main.js')
}

/** Returns a new directory, in which a program imports this `raft-sidecar`, and the packages of the examples. */
export async function projectWith(t: TestContext, age: Age): Promise<string> {
  const directory = await temporaryDirectory(t)
  await mkdir(join(directory, 'node_modules'))
  await symlink(await packageOf(age), join(directory, 'node_modules/raft-sidecar'))
  for (const name of ['express', 'pg', 'standardwebhooks'])
    await symlink(join(project, 'node_modules', name), join(directory, 'node_modules', name))
  return directory
}

/** A page or an example of release 0.12. */
export async function oldText(t: TestContext, path: string): Promise<string> {
  const directory = await temporaryDirectory(t)
  await extract(commit, directory, [path])
  return await readFile(join(directory, path), 'utf8')
}

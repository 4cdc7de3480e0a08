// The files that the deb and the archive share. They have the same paths as in the npm package, so one installer serves
// all three.

import { chmod, cp, mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { bashCompletion } from '../../src/cli/completion.ts'
import type { CliEnvironment } from '../../src/cli/environment.ts'
import { createProgram } from '../../src/cli/program.ts'
import { version } from '../../src/common/package.ts'
import { billName, withRuntime } from '../build/bill-of-materials.ts'
import { project } from '../build/compile.ts'
import { installerPage, programPage } from './man-pages.ts'
import { type Release, run } from './release.ts'

const copied = [
  '.env.example',
  'CHANGELOG.md',
  'LICENSE',
  'README.md',
  'dist/LICENCES.txt',
  'dist/dashboard.html',
  'docs',
  'package.json',
  'scripts/install.sh',
  'systemd',
  // The examples to which the manual links.
  'src/python/examples/inventory.py',
  'test/apps/go/limiter/limiter.go',
  'test/apps/seats',
]

/** Writes the program with its runtime into `root`. The project must have been built. */
export async function writeProgram(root: string, { runtime }: Release): Promise<void> {
  // The libraries for applications end in .cjs and .mjs.
  const bundles = (await readdir(join(project, 'dist'))).filter((name) => name.endsWith('.js'))
  for (const path of [...copied, ...bundles.map((name) => `dist/${name}`)])
    await cp(join(project, path), join(root, path), { recursive: true })
  await cp(runtime.program, join(root, 'runtime/node'))
  await cp(runtime.licence, join(root, 'runtime/LICENSE'))
  const bill = await readFile(join(project, 'dist', billName), 'utf8')
  await writeFile(join(root, 'dist', billName), withRuntime(bill, runtime.version, await readFile(runtime.program)))
  await cp(join(import.meta.dirname, 'launcher.sh'), join(root, 'bin/raft-sidecar'))
  await symlink('../scripts/install.sh', join(root, 'bin/raft-sidecar-install'))
  for (const path of ['bin/raft-sidecar', 'scripts/install.sh']) await chmod(join(root, path), 0o755)
}

/** Writes the man pages and the completion into a directory like /usr/share. */
export async function writeHelp(share: string, { timeS }: Release): Promise<void> {
  // No command runs, so the program needs nothing else from its environment.
  const program = createProgram({ version } as CliEnvironment, () => {})
  const date = new Date(timeS * 1000).toISOString().slice(0, 10)
  await writeFiles(share, {
    'bash-completion/completions/raft-sidecar': bashCompletion(program),
    'man/man1/raft-sidecar.1': programPage(program, date),
    'man/man1/raft-sidecar-install.1': installerPage(await run(['sh', 'scripts/install.sh', '--help']), date),
  })
}

export async function writeFiles(root: string, texts: Readonly<Record<string, string>>): Promise<void> {
  for (const [path, text] of Object.entries(texts)) {
    await mkdir(dirname(join(root, path)), { recursive: true })
    await writeFile(join(root, path), text)
  }
}

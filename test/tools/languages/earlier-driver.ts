// Builds the driver of an earlier commit, with the client of that commit.

import { execFile } from 'node:child_process'
import { symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import { project } from '../../../scripts/build/compile.ts'
import { extract } from '../../../scripts/harness/previous-release.ts'
import type { Language } from './languages.ts'

const drivers = 'test/tools/languages/drivers'

/** Returns the command that starts the driver. */
export async function prepareEarlierDriver(
  { name }: Language,
  commit: string,
  directory: string,
): Promise<readonly [string, ...string[]]> {
  await extract(commit, directory, ['src', 'package.json', drivers])
  const cwd = join(directory, drivers)
  if (name === 'go') {
    await promisify(execFile)('go', ['build', '-buildvcs=false', '-o', 'driver', '.'], { cwd: join(cwd, 'go') })
    return [join(cwd, 'go/driver')]
  }
  if (name === 'typescript') {
    await symlink(join(project, 'node_modules'), join(directory, 'node_modules'))
    const outfile = join(cwd, 'driver.mjs')
    await build({
      entryPoints: [join(cwd, 'driver.ts')],
      outfile,
      bundle: true,
      packages: 'external',
      platform: 'node',
      format: 'esm',
    })
    return [process.execPath, outfile]
  }
  const manner = name.replace('python ', '')
  return ['env', `PYTHONPATH=${join(directory, 'src/python')}`, 'python3', join(cwd, 'driver.py'), manner]
}

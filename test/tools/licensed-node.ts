// `npm run package` refuses a Node.js without its licence, and some machines have only the program. There, the tests
// pack a copy of it with the licence of conda-forge's Node.js, which `.ci/run conda` installs.

import { cp, glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { project } from '../../scripts/build/compile.ts'
import { licenceOf } from '../../scripts/package/runtime.ts'

/** Returns the path of the running Node.js, or of a copy below `directory`. */
export async function licensedNode(directory: string): Promise<string> {
  if ((await licenceOf(process.execPath)) !== null) return process.execPath
  const line = Number.parseInt(process.versions.node, 10)
  const cwd = join(project, 'node_modules/.cache/nodejs')
  const [record] = await Array.fromAsync(glob(`${line}.*/conda-meta/nodejs-*.json`, { cwd }))
  if (record === undefined) throw new Error(`Cannot pack ${process.execPath} without a licence. Run ".ci/run conda"`)
  const unpacked: string = JSON.parse(await readFile(join(cwd, record), 'utf8')).extracted_package_dir
  const program = join(directory, 'nodejs/bin/node')
  await cp(process.execPath, program)
  await cp(join(unpacked, 'info/licenses/LICENSE'), join(directory, 'nodejs/LICENSE'))
  return program
}

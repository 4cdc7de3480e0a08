// `npm run package [-- --node PATH]`: builds the files of a release into dist/packages/, each with a checksum. Nothing
// is downloaded, and two builds of one commit with the same runtime and tools give the same bytes.

import { join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { project } from './build/compile.ts'
import { buildPackage } from './build/package.ts'
import { buildTypes } from './build/types.ts'
import { writeArchive } from './package/archive.ts'
import { writeNpmPackage, writeWheel } from './package/clients.ts'
import { writeDeb } from './package/deb.ts'
import { clearDirectory, commitTime, PackagingError, writeChecksum } from './package/release.ts'
import { inspectRuntime } from './package/runtime.ts'

const writers = { deb: writeDeb, archive: writeArchive, npm: writeNpmPackage, wheel: writeWheel }
const kinds = Object.keys(writers)

try {
  const { node, only } = readOptions()
  if (process.platform !== 'linux')
    throw new PackagingError(
      'Cannot build the packages outside Linux. Use Docker, as docs/operate/containers.md shows.',
    )
  const runtime = await inspectRuntime(node)
  const release = { runtime, directory: join(project, 'dist/packages'), timeS: await commitTime(), gzipLevel: 6 }
  console.log(`The runtime is Node.js ${runtime.version} for ${runtime.architecture}, from ${runtime.program}.`)
  await buildPackage()
  if (only.includes('npm')) await buildTypes()
  await clearDirectory(release)
  for (const [kind, write] of Object.entries(writers)) {
    if (!only.includes(kind)) continue
    const file = await write(release)
    await writeChecksum(file)
    console.log(relative(project, file))
  }
} catch (error) {
  if (!(error instanceof PackagingError)) throw error
  console.error(error.message)
  process.exitCode = 1
}

function readOptions(): { readonly node: string; readonly only: readonly string[] } {
  const usage = new PackagingError(`Usage: npm run package [-- --node PATH --only ${kinds.join()}]`)
  try {
    const { values } = parseArgs({ options: { node: { type: 'string' }, only: { type: 'string' } } })
    const only = values.only?.split(',').map((kind) => kind.trim()) ?? kinds
    if (!only.every((kind) => kinds.includes(kind))) throw usage
    return { node: values.node ?? process.execPath, only }
  } catch {
    throw usage
  }
}

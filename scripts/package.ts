// `npm run package [-- --node PATH]`: builds the files of a release into dist/packages/, each with a checksum. Nothing
// is downloaded, and two builds of one commit with the same runtime and tools give the same bytes.

import { mkdir, rm } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { project } from './build/compile.ts'
import { buildPackage } from './build/package.ts'
import { buildTypes } from './build/types.ts'
import { writeArchive } from './package/archive.ts'
import { writeNpmPackage, writeWheel } from './package/clients.ts'
import { writeDeb } from './package/deb.ts'
import { commitTime, PackagingError, writeChecksum } from './package/release.ts'
import { inspectRuntime } from './package/runtime.ts'

try {
  const runtime = await inspectRuntime(chosenRuntime())
  const release = { runtime, directory: join(project, 'dist/packages'), timeS: await commitTime(), gzipLevel: 6 }
  console.log(`The runtime is Node.js ${runtime.version} from ${runtime.program}.`)
  await rm(release.directory, { recursive: true, force: true })
  await buildPackage()
  await buildTypes()
  await mkdir(release.directory)
  for (const write of [writeDeb, writeArchive, writeNpmPackage, writeWheel]) {
    const file = await write(release)
    await writeChecksum(file)
    console.log(relative(project, file))
  }
} catch (error) {
  if (!(error instanceof PackagingError)) throw error
  console.error(error.message)
  process.exitCode = 1
}

function chosenRuntime(): string {
  try {
    return parseArgs({ options: { node: { type: 'string', default: process.execPath } } }).values.node
  } catch {
    throw new PackagingError('Usage: npm run package [-- --node PATH]')
  }
}

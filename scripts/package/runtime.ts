// Checks the Node.js that goes into the deb and the archive. It must start on a machine that has only glibc,
// libstdc++ and libatomic. The check never runs it, because it may be for another processor.

import { readFile, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { isOlder, neededNode } from '../../src/common/package.ts'
import { readElf } from './elf.ts'
import { PackagingError, type Runtime } from './release.ts'

/** The parts of glibc, libstdc++ and libatomic. The first two need libgcc_s themselves. */
const usualLibrary = /^(ld-linux.*|lib(c|m|dl|rt|pthread|atomic|stdc\+\+|gcc_s))\.so\.\d+$/
/** Paths from the program, in an archive from nodejs.org and in a package of NodeSource. */
const licencePaths = ['../../LICENSE', '../../share/doc/nodejs/LICENSE']

export async function inspectRuntime(path: string): Promise<Runtime> {
  const refuse = (reason: string): never => {
    const advice = `Unpack Node.js ${neededNode} for Linux from https://nodejs.org, and give its bin/node with --node.`
    throw new PackagingError(`Cannot use ${path} as the runtime: ${reason}. ${advice}`)
  }
  const program = await realpath(path).catch(() => refuse('there is no such file'))
  const file = await readFile(program).catch((error: Error) => refuse(error.message))
  const { architecture, libraries, glibcs } = readElf(file) ?? refuse('it is not a program for Linux on x64 or arm64')
  const others = libraries.filter((library) => !usualLibrary.test(library))
  if (others.length > 0)
    refuse(`it needs ${others.join(', ')}, and the packages may need only libc, libstdc++ and libatomic`)
  const version = versionIn(file) ?? refuse('it is not Node.js')
  if (isOlder(version, neededNode)) refuse(`it is Node.js ${version}, and raft-sidecar needs ${neededNode} or later`)
  const glibc = glibcs.toSorted((a, b) => (isOlder(a, b) ? -1 : 1)).at(-1) ?? refuse('it does not use glibc')
  const licence =
    (await licenceOf(program)) ?? refuse(`its licence is not at ${join(program, String(licencePaths[0]))}`)
  return { program, licence, version, architecture, glibc }
}

/** Returns the path of the licence that belongs to this Node.js. */
export async function licenceOf(program: string): Promise<string | null> {
  for (const licence of licencePaths.map((each) => join(program, each))) {
    const text = await readFile(licence, 'utf8').catch(() => '')
    if (text.startsWith('Node.js is licensed')) return licence
  }
  return null
}

/** Node.js introduces itself to a debugger as `node.js/v26.1.0`, so its file holds that text. */
function versionIn(file: Buffer): string | undefined {
  return /node\.js\/v(\d+\.\d+\.\d+)/.exec(file.toString('latin1'))?.[1]
}

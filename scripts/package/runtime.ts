// Checks the Node.js that goes into the deb and the archive. It must start on a machine that has only glibc and
// libstdc++.

import { readFile, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { isOlder, neededNode } from '../../src/common/package.ts'
import { PackagingError, type Runtime, run } from './release.ts'

/** The parts of glibc, and libstdc++. Both need libgcc_s themselves. */
const usualLibrary = /^(linux-vdso|ld-linux.*|lib(c|m|dl|rt|pthread|stdc\+\+|gcc_s))\.so\.\d+$/
const architectures: Readonly<Record<string, string>> = { x64: 'amd64', arm64: 'arm64' }
/** Paths from the program, in an archive from nodejs.org and in a package of NodeSource. */
const licencePaths = ['../../LICENSE', '../../share/doc/nodejs/LICENSE']

export async function inspectRuntime(path: string): Promise<Runtime> {
  const refuse = (reason: string): never => {
    const advice = 'Unpack Node.js 24 for Linux from https://nodejs.org, and give its bin/node with --node.'
    throw new PackagingError(`Cannot use ${path} as the runtime: ${reason}. ${advice}`)
  }
  const program = await realpath(path).catch(() => refuse('there is no such file'))
  const facts = await run([
    program,
    '--print',
    '["node", process.versions.node, process.platform, process.arch].join()',
  ])
    .then((output) => /^node,(.+),(.+),(.+)\n$/.exec(output))
    .catch(() => null)
  const [, version = '', platform, arch = ''] = facts ?? refuse('it is not a Node.js that runs on this machine')
  if (isOlder(version, neededNode)) refuse(`it is Node.js ${version}, and raft-sidecar needs ${neededNode} or later`)
  const architecture =
    (platform === 'linux' && architectures[arch]) ||
    refuse(`it is for ${platform} on ${arch}, not Linux on x64 or arm64`)

  const { libraries, glibc } = readNeeds(await run(['ldd', '-v', program]).catch(() => ''))
  const others = libraries.filter((library) => !usualLibrary.test(library))
  if (others.length > 0) refuse(`it needs ${others.join(', ')}, and the packages may need only libc and libstdc++`)
  if (glibc === undefined) return refuse('ldd does not show that it uses glibc')

  for (const licence of licencePaths.map((each) => join(program, each))) {
    const text = await readFile(licence, 'utf8').catch(() => '')
    if (text.startsWith('Node.js is licensed')) return { program, licence, version, architecture, glibc }
  }
  return refuse(`its licence is not at ${join(program, String(licencePaths[0]))}`)
}

/** `ldd -v` lists all libraries. Then it lists the versions that the program needs, and those of each library. */
function readNeeds(output: string): { readonly libraries: readonly string[]; readonly glibc: string | undefined } {
  const [list = '', versions = ''] = output.split('Version information:\n')
  const [ofProgram = ''] = versions.split(/\n\t(?!\t)/)
  const glibcs = ofProgram.match(/(?<=\(GLIBC_)[\d.]+/g) ?? []
  return {
    libraries: [...list.matchAll(/^\t(?:\S*\/)?(\S+)/gm)].map(([, name = '']) => name),
    glibc: glibcs.sort((a, b) => (isOlder(a, b) ? -1 : 1)).at(-1),
  }
}

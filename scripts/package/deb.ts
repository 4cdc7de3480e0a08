// The package for Debian and Ubuntu. It has no script that runs at an installation or an upgrade, so neither can
// restart a node. It owns nothing in /etc or /var, so even a purge keeps the data, the settings and the secrets.

import { chmod, cp, mkdir, readFile, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { newestVersion } from '../../src/common/cluster-version.ts'
import { version } from '../../src/common/package.ts'
import { project } from '../build/compile.ts'
import { inScratchDirectory, normalise, type Release, run } from './release.ts'
import { writeFiles, writeHelp, writeProgram } from './tree.ts'

const home = 'usr/lib/raft-sidecar'
const documents = 'usr/share/doc/raft-sidecar'

/** Returns the path of the file. */
export async function writeDeb(release: Release): Promise<string> {
  const file = join(release.directory, `raft-sidecar_${version}_${release.runtime.architecture}.deb`)
  await inScratchDirectory(async (root) => {
    await writeProgram(join(root, home), release)
    await writeHelp(join(root, 'usr/share'), release)
    await mkdir(join(root, 'usr/bin'))
    for (const name of ['raft-sidecar', 'raft-sidecar-install'])
      await symlink(`../lib/raft-sidecar/bin/${name}`, join(root, 'usr/bin', name))
    await writeDocuments(root, release)
    await writeControlFiles(root, release)
    await normalise(root, release.timeS)
    // Every release of dpkg reads gzip.
    const options = ['--root-owner-group', '-Zgzip', `-z${release.gzipLevel}`]
    await run(['dpkg-deb', ...options, '--build', root, file], root, { SOURCE_DATE_EPOCH: release.timeS })
  })
  return file
}

/** Puts the licences and the changelog where Debian's users and tools look for them. */
async function writeDocuments(root: string, { runtime, timeS }: Release): Promise<void> {
  const own = (path: string) => readFile(join(root, home, path), 'utf8')
  const copyright = [
    await own('LICENSE'),
    await own('dist/LICENCES.txt'),
    `${'-'.repeat(80)}\nThe package also contains Node.js ${runtime.version}.\n`,
    await own('runtime/LICENSE'),
    'Debian has the text of the Apache License in /usr/share/common-licenses/Apache-2.0.\n',
  ]
  const changelog = `raft-sidecar (${version}) stable; urgency=medium

  * Release ${version}, with Node.js ${runtime.version}.
    /${home}/CHANGELOG.md lists the changes.

 -- ${await maintainer()}  ${new Date(timeS * 1000).toUTCString().replace('GMT', '+0000')}
`
  await writeFiles(join(root, documents), { copyright: copyright.join('\n'), changelog })
  await symlink('../../../lib/raft-sidecar/docs', join(root, documents, 'manual'))
  await run(['gzip', '--no-name', '-9', '--recursive', `${documents}/changelog`, 'usr/share/man'], root)
  await cp(join(import.meta.dirname, 'lintian-overrides'), join(root, 'usr/share/lintian/overrides/raft-sidecar'))
}

async function writeControlFiles(root: string, { runtime }: Release): Promise<void> {
  // `du` would depend on the file system of the build.
  const sizes = (await run(['find', 'usr', '-type', 'f', '-printf', '%s\\n'], root)).trim().split('\n')
  const sizeKiB = sizes.reduce((sum, size) => sum + Math.ceil(Number(size) / 1024), 0)
  // A minimal Debian lacks libatomic1. With Depends, `dpkg --install` would first replace a runtime that still works.
  const control = `Package: raft-sidecar
Version: ${version}
Architecture: ${runtime.architecture}
Maintainer: ${await maintainer()}
Installed-Size: ${sizeKiB}
Pre-Depends: libatomic1
Depends: libc6 (>= ${runtime.glibc}), libstdc++6
Cluster-Version: ${newestVersion}
Section: net
Priority: optional
Description: Raft node beside each instance of your application
 raft-sidecar is a Raft node that runs beside each instance of your
 application, so that your service survives the loss of a machine.
 .
 raft-sidecar-install makes it a service of systemd.
 The package contains a private copy of Node.js ${runtime.version}.
`
  const md5sums = await run(['sh', '-c', 'find usr -type f -print0 | sort -z | xargs -0 md5sum'], root)
  await writeFiles(join(root, 'DEBIAN'), { control, md5sums })
  await cp(join(import.meta.dirname, 'prerm.sh'), join(root, 'DEBIAN/prerm'))
  await chmod(join(root, 'DEBIAN/prerm'), 0o755)
}

async function maintainer(): Promise<string> {
  const { author } = JSON.parse(await readFile(join(project, 'package.json'), 'utf8')) as { readonly author?: string }
  return author ?? 'The authors of raft-sidecar <authors@raft-sidecar.invalid>'
}

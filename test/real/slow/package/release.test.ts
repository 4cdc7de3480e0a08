// What `npm run package` refuses, and what it puts into the deb and the archive. A small program stands in for the
// runtime, because packing the real one takes seconds. `npm run test:systemd` installs the real files.

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import type { Bill } from '../../../../scripts/build/bill-of-materials.ts'
import { writeArchive } from '../../../../scripts/package/archive.ts'
import { writeDeb } from '../../../../scripts/package/deb.ts'
import { clearDirectory, writeChecksum } from '../../../../scripts/package/release.ts'
import { inspectRuntime } from '../../../../scripts/package/runtime.ts'
import { deadLinksIn } from './dead-links.ts'

const missing = ['gcc', 'dpkg-deb'].find((tool) => spawnSync(tool, ['--version']).error !== undefined)
const licence = 'Node.js is licensed for use as follows: in this test.\n'

describe('the files of a release', { skip: missing !== undefined && `needs ${missing}` }, () => {
  let directory = ''
  const sh = async (command: string) =>
    (await promisify(execFile)('bash', ['-ec', command], { cwd: directory })).stdout.trim()
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-release-'))
  })
  after(() => rm(directory, { recursive: true }))

  /** Compiles a program with the text by which Node.js names itself, and marks it as one for arm64. It cannot run. */
  async function fakeNode(name: string, release: string, linkerOptions = ''): Promise<string> {
    await mkdir(join(directory, name, 'bin'), { recursive: true })
    await writeFile(join(directory, name, 'LICENSE'), licence)
    const source = `int puts(const char *); int main() { puts("node.js/v${release}"); }`
    await sh(`echo '${source}' | gcc -x c - -o ${name}/bin/node ${linkerOptions}`)
    await sh(`printf '\\267' | dd of=${name}/bin/node bs=1 seek=18 conv=notrunc`)
    return join(directory, name, 'bin/node')
  }

  it('the build refuses a runtime that the packages cannot use, and says why', async () => {
    const refuses = (path: string, reason: RegExp) => assert.rejects(inspectRuntime(path), reason)
    await refuses(join(directory, 'nothing'), /there is no such file/)
    await refuses('/bin/true', /it is not Node.js/)
    await refuses(await fakeNode('old', '25.9.0'), /is Node.js 25.9.0, and raft-sidecar needs 26 or later/)
    await sh(`printf '\\317\\372\\355\\376 node.js/v26.0.0 for macOS' >mac; head -c 2000 old/bin/node >cut; : >empty`)
    for (const name of ['mac', 'cut', 'empty']) await refuses(join(directory, name), /it is not a program for Linux/)
    await refuses(await fakeNode('static', '26.0.0', '-static'), /it does not use glibc/)
    await refuses(await fakeNode('needy', '26.0.0', '-Wl,--no-as-needed -lresolv'), /needs libresolv.so.2, and/)
    const bare = await fakeNode('bare', '26.0.0')
    await sh('rm bare/LICENSE')
    await refuses(bare, /its licence is not at .*bare\/LICENSE/)
  })

  it('two builds give the same bytes, whatever the umask is', async () => {
    const runtime = await inspectRuntime(await fakeNode('good', '26.1.0', '-Wl,--no-as-needed -latomic'))
    for (const [name, umask] of Object.entries({ first: 0o022, second: 0o077 })) {
      await mkdir(join(directory, name))
      const release = { runtime, directory: join(directory, name), timeS: 1_800_000_000, gzipLevel: 1 }
      const usual = process.umask(umask)
      try {
        for (const write of [writeDeb, writeArchive]) await writeChecksum(await write(release))
      } finally {
        process.umask(usual)
      }
    }
    assert.match(
      await sh('cd second && sha256sum --check ../first/*.sha256'),
      /^(?=.*^raft-sidecar_[\d.]+_arm64\.deb: OK$)(?=.*^raft-sidecar-[\d.]+-linux-arm64\.tar\.gz: OK$)/ms,
    )
    // Both builds may have run within one second.
    const lists = 'tar --utc -tvf first/*.tar.gz; dpkg-deb --fsys-tarfile first/*.deb | tar --utc -tv'
    assert.equal(await sh(`(${lists}) | awk '{ print $4, $5 }' | sort -u`), '2027-01-15 08:00')
  })

  it('a build keeps the packages of this version for the other processor, and no other files', async () => {
    const runtime = await inspectRuntime(join(directory, 'good/bin/node'))
    const release = { runtime, directory: join(directory, 'second'), timeS: 0, gzipLevel: 1 }
    await sh('touch second/raft-sidecar{_0.1.0_arm64.deb,-0.1.0-linux-arm64.tar.gz,-0.1.0.tgz}')
    await clearDirectory({ ...release, runtime: { ...runtime, architecture: 'amd64' } })
    assert.equal(await sh('ls second'), await sh('ls first'))
    await clearDirectory({ directory: release.directory, timeS: 0 })
    assert.equal(await sh('ls second'), await sh('ls first'), 'a build without a runtime keeps them too')
    await clearDirectory(release)
    assert.equal(await sh('ls second'), '')
  })

  it('the deb needs only three libraries, and has no script that could restart a node at an upgrade', async () => {
    assert.match(await sh('dpkg-deb --field first/*.deb Depends'), /^libc6 \(>= 2\.\d+\), libstdc\+\+6$/)
    assert.equal(await sh('dpkg-deb --field first/*.deb Pre-Depends'), 'libatomic1')
    await sh('dpkg-deb --raw-extract first/*.deb deb')
    assert.equal(
      await sh('echo deb/* deb/DEBIAN/*'),
      'deb/DEBIAN deb/usr deb/DEBIAN/control deb/DEBIAN/md5sums deb/DEBIAN/prerm',
    )
  })

  it('the deb has all licences, the units, the man pages and the completion', async () => {
    const copyright = await readFile(join(directory, 'deb/usr/share/doc/raft-sidecar/copyright'), 'utf8')
    for (const part of [await readFile('LICENSE', 'utf8'), '\nfastify ', '\npreact ', licence])
      assert.ok(copyright.includes(part), part)
    await sh('test -f deb/usr/lib/raft-sidecar/systemd/raft-sidecar@.service')
    const pages = (await sh('zcat deb/usr/share/man/man1/*')).replaceAll('\\-', '-')
    for (const part of ['.SS raft-sidecar log verify', '--safe-to-stop', 'raft-sidecar-install --upgrade'])
      assert.ok(pages.includes(part), part)
    const complete = 'COMP_WORDS=(raft-sidecar stat) COMP_CWORD=1; _raft_sidecar; echo $COMPREPLY'
    assert.equal(await sh(`. deb/usr/share/bash-completion/completions/raft-sidecar; ${complete}`), 'status')
  })

  it('the bill of materials in the deb lists the bundled packages and the runtime', async () => {
    const read = async (root: string) =>
      JSON.parse(await readFile(join(root, 'dist/raft-sidecar.cdx.json'), 'utf8')) as Bill
    const { components, dependencies } = await read(join(directory, 'deb/usr/lib/raft-sidecar'))
    assert.deepEqual(components.slice(0, -1), (await read('.')).components)
    const { purl, cpe, hashes } = components.at(-1) ?? assert.fail()
    assert.deepEqual([purl, cpe], ['pkg:generic/node@26.1.0', 'cpe:2.3:a:nodejs:node.js:26.1.0:*:*:*:*:*:*:*'])
    assert.equal(`${hashes?.[0].content}  -`, await sh('sha256sum <deb/usr/lib/raft-sidecar/runtime/node'))
    assert.equal(dependencies[0].dependsOn.at(-1), purl)
  })

  it('every link of the manual in the deb leads to a file in it', async () => {
    assert.deepEqual(await deadLinksIn(join(directory, 'deb/usr/lib/raft-sidecar')), [])
  })

  it('the archive has the same program and help as the deb', async () => {
    await sh('mkdir archive && tar -xf first/*.tar.gz -C archive --strip-components 1')
    assert.equal(await sh('diff -r archive deb/usr/lib/raft-sidecar || true'), 'Only in archive: share')
    await sh('gunzip -r deb/usr/share/man && diff -r -x doc -x lintian archive/share deb/usr/share')
  })
})

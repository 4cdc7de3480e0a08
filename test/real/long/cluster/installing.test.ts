// Follows README.md: each release of npm builds the package in a fresh clone, and installs it outside the clone, where
// the example runs. npm stays offline, and takes its packages from the cache that `npm ci` has filled.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { project } from '../../../../scripts/build/compile.ts'
import { version } from '../../../../src/common/package.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { firstExample, followFirstExample, installingCommands } from '../../../tools/cluster/first-example.ts'
import { startDev, type } from '../../../tools/cluster/terminals.ts'
import { soakTest } from '../../../tools/variants.ts'

const run = promisify(execFile)
const releases = join(project, 'node_modules/.cache/npm')
const skip = !existsSync(releases) && 'needs the releases from ".ci/run npm-releases"'

/** Runs commands with this release of npm. */
function withNpm(release: number, cwd: string, commands: string) {
  // A new terminal has no variables of the npm that runs this test.
  const own = Object.entries(process.env).filter(([name]) => !/^(npm_(?!config_(registry|cache)$)|INIT_CWD)/.test(name))
  const PATH = `${releases}/${release}/node_modules/.bin:${process.env.PATH}`
  const env = { ...Object.fromEntries(own), PATH, npm_config_offline: 'true', npm_config_update_notifier: 'false' }
  return run('bash', ['-ec', commands], { cwd, env })
}

describe('the package', { skip }, () => {
  let clone = ''
  const checksums = new Set<string>()

  // Unlike `git clone`, this includes the changes that are not committed yet.
  before(async () => {
    clone = await mkdtemp(join(tmpdir(), 'raft-sidecar-clone-'))
    const { stdout } = await run('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'])
    for (const path of stdout.split('\0').filter(existsSync)) cpSync(path, join(clone, path))
    const commit = 'git -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false commit -qm test'
    await run('bash', ['-ec', `git init -qb main; git add .; ${commit}`], { cwd: clone })
  })
  after(() => rm(clone, { recursive: true }))

  /** Returns the folder with the installation. The clone is left without a build and without packages. */
  async function buildAndInstall(t: TestContext, release: number): Promise<string> {
    const folder = await temporaryDirectory(t)
    const { build, install } = installingCommands(clone)
    assert.match((await withNpm(release, clone, 'npm --version')).stdout, RegExp(`^${release}\\.`))
    // A real `npm ci` would double the time. The dry run still checks that this npm accepts the lock file.
    await withNpm(release, clone, 'npm ci --dry-run')
    await symlink(join(project, 'node_modules'), join(clone, 'node_modules'))
    try {
      await withNpm(release, clone, 'npm run prepare')
      assert.ok(!existsSync(join(clone, 'dist')), "The clone's own installation needs no build")
      await withNpm(release, clone, build.replace('npm ci && ', ''))
      checksums.add(readFileSync(join(clone, `dist/packages/raft-sidecar-${version}.tgz.sha256`), 'utf8'))
      assert.doesNotMatch((await withNpm(release, folder, install)).stderr, /npm warn/)
    } finally {
      for (const name of ['node_modules', 'dist']) await rm(join(clone, name), { recursive: true, force: true })
    }
    assert.equal((await withNpm(release, folder, 'npx raft-sidecar --version')).stdout, `${version}\n`)
    return folder
  }

  it('installs with npm 10, and a reader then sees a command on another server, and finds a new leader', async (t) => {
    const folder = await buildAndInstall(t, 10)
    await writeFile(join(folder, 'app.mjs'), firstExample.program)
    const terminal = startDev(firstExample.start.replace('npx ', 'node_modules/.bin/'), folder)
    try {
      const places = await terminal.places('Ctrl-C ends everything')
      await followFirstExample((command) => type(command, folder, places))
    } finally {
      await terminal.stop()
    }
  })

  for (const release of [11, 12]) {
    it(`installs with npm ${release}, which builds the same bytes`, async (t) => {
      await buildAndInstall(t, release)
      assert.equal(checksums.size, 1)
    })
  }

  soakTest('installs from a git URL with the flag that the manual names for npm 12', async (t) => {
    const folder = await temporaryDirectory(t)
    const [flag] = /--allow-git=\w+/.exec(readFileSync('docs/developing.md', 'utf8')) ?? assert.fail()
    await withNpm(12, folder, `npm install --prefix . ${flag} 'git+file://${clone}'`)
    assert.equal((await withNpm(12, folder, 'npx raft-sidecar --version')).stdout, `${version}\n`)
    assert.ok(existsSync(join(folder, 'node_modules/raft-sidecar/dist/types/client/client.d.ts')))
  })
})

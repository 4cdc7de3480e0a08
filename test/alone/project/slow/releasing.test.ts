// Runs `npm run release` in a repository of its own, whose first commit is a copy of this checkout.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, readFile, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { version } from '../../../../src/common/package.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'

const run = promisify(execFile)
const copied = ['docs', 'scripts', 'src/common', 'src/python/pyproject.toml', '.gitignore']

test('`npm run release` prepares one release after another', async (t) => {
  const cwd = await temporaryDirectory(t)
  for (const path of [...copied, 'README.md', 'CHANGELOG.md', 'package.json', 'package-lock.json'])
    await cp(path, join(cwd, path), { recursive: true })
  await symlink(resolve('node_modules'), join(cwd, 'node_modules'))
  // The user's own settings may sign commits, or run hooks.
  const env = { PATH: process.env.PATH, GIT_CONFIG_GLOBAL: '/dev/null' }
  const sh = async (script: string) => (await run('sh', ['-ec', script], { cwd, env })).stdout.trim()
  const read = (path: string) => readFile(join(cwd, path), 'utf8')
  const release = (...words: string[]) =>
    run(process.execPath, ['--import', 'tsx', 'scripts/release.ts', ...words], { cwd, env })
  const commit = () => sh('git add . && git commit -q --allow-empty -m change && git rev-parse HEAD')
  const describeChanges = async () => {
    await sh("printf '\\n## Unreleased\\n' >>CHANGELOG.md")
    await commit()
  }
  async function assertRefuses(words: string[], stderr: RegExp): Promise<void> {
    const before = await sh('git diff')
    await assert.rejects(release(...words), { code: 1, stdout: '', stderr })
    assert.equal(await sh('git diff'), before)
  }
  await sh('git init -q && git config user.name test && git config user.email test@example.com')
  await sh("grep -v '^## Unreleased' CHANGELOG.md >rest && mv rest CHANGELOG.md")
  // The list of the copy must not know its version, whether or not this checkout is between two releases.
  await sh(`grep -vF "'${version}'" scripts/release/list.ts >rest && mv rest scripts/release/list.ts`)
  const first = await commit()

  await t.test('it refuses bad input, and changes nothing', async () => {
    for (const words of [[], ['90.1'], ['90.01.0'], ['90.1.0-rc.1'], ['90.1.0', first]])
      await assertRefuses(words, /^Usage: npm run release -- X\.Y\.Z/)
    await assertRefuses(['0.9.0'], /Choose a higher version/)
    await assertRefuses(['90.1.0'], /no heading "## Unreleased"/)
    await describeChanges()
    await assertRefuses([version], /Choose a higher version/)
    await assertRefuses(['90.1.0'], /git does not know refs\/tags\/v.* --previous COMMIT/)
    const elsewhere = await sh("git commit-tree -m other 'HEAD^{tree}'")
    await assertRefuses(['90.1.0', '--previous', elsewhere], /not in the history of this branch/)
    await sh('echo >>README.md')
    await assertRefuses(['90.1.0', '--previous', first], /uncommitted changes/)
    await sh('git restore .')
  })

  await t.test('it sets the version everywhere, records the named commit, and runs no other command', async () => {
    const head = await sh('git rev-parse HEAD')
    const { stdout } = await release('v90.1.0', '--previous', first.slice(0, 8))
    assert.match(stdout, /git tag v90\.1\.0 && git tag src\/go\/v90\.1\.0\n.*npm publish \S+-90\.1\.0\.tgz/s)
    assert.match(stdout, /Set floorVersion .* newest version of that release/)
    assert.ok(existsSync(/node --import tsx (\S+record\.ts)/.exec(stdout)?.[1] ?? ''), stdout)
    assert.equal(await sh('git tag && git rev-parse HEAD'), head)
    const lock = JSON.parse(await read('package-lock.json'))
    const versions = [JSON.parse(await read('package.json')).version, lock.version, lock.packages[''].version]
    assert.deepEqual(versions, ['90.1.0', '90.1.0', '90.1.0'])
    assert.match(await sh('git diff --numstat package-lock.json'), /^2\t2\t/)
    assert.match(await read('src/python/pyproject.toml'), /^version = "90\.1\.0"$/m)
    assert.match(await read('CHANGELOG.md'), /\n## 90\.1\.0\n$/)
    assert.equal(
      await sh("git grep -ohE 'raft.sidecar[-_][0-9]+[.][0-9]+[.][0-9]+' docs README.md | cut -c14- | sort -u"),
      '90.1.0',
    )
    const row = `{ version: '${version}', commit: '${first}', clusterVersion: ${newestVersion} },\n] as const`
    assert.ok((await read('scripts/release/list.ts')).includes(row))
  })

  await t.test('a second run prints the commands again, and changes nothing', async () => {
    const before = await sh('git diff')
    assert.match((await release('90.1.0')).stdout, /already prepared.*npm publish/s)
    assert.equal(await sh('git diff'), before)
  })

  await t.test('it finds the previous release by its tag, with the cluster version of that commit', async () => {
    const tagged = await commit()
    await sh('git tag --annotate -m release v90.1.0')
    await sh("echo 'export const newestVersion = 900' >src/common/cluster-version.ts")
    await describeChanges()
    await assertRefuses(['90.2.0', '--previous', first], /has version .* --previous COMMIT/)
    await release('90.2.0')
    const row = `{ version: '90.1.0', commit: '${tagged}', clusterVersion: ${newestVersion} }`
    assert.ok((await read('scripts/release/list.ts')).includes(row))
  })

  await t.test('it keeps a release that the list already has', async () => {
    await sh('git add scripts/release/list.ts && git restore .')
    await commit()
    await assertRefuses(['90.1.1', '--previous', 'HEAD'], /list\.ts records 90\.1\.0 as commit/)
    assert.doesNotMatch((await release('90.1.1')).stdout, /Changed \S*list\.ts/)
  })
})

// What `npm test` does before its tests run: it chooses files, builds what they need, and shows progress.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { productsUsedBy, sourcesOf } from '../../../scripts/build/all.ts'
import { compileText, compileTexts } from '../../../scripts/build/compile.ts'
import { chooseFiles } from '../../../scripts/test/choice.ts'
import { showProgress } from '../../../scripts/test/progress.ts'
import { asPlatform } from '../../tools/platform.ts'

test('words choose parts of paths and whole suites, and no word chooses the quick suite', () => {
  const all = ['test/alone/raft/a.test.ts', 'test/alone/raft/slow/b.test.ts', 'test/sim/long/c.test.ts']
  assert.deepEqual(chooseFiles(all, []).files, all.slice(0, 1))
  assert.deepEqual(chooseFiles(all, ['raft']).files, all.slice(0, 2))
  assert.deepEqual(chooseFiles(all, ['--slow', '--long']), { files: all.slice(1), unmatchedWords: [] })
  assert.deepEqual(chooseFiles(all, ['--slow', 'raft', 'c.test']), { files: [all[1]], unmatchedWords: ['c.test'] })
})

test('--random chooses the tests that import the seed, also through a tool', () => {
  const random = ['test/alone/store/meaning.test.ts', 'test/alone/json/mistake.test.ts']
  assert.deepEqual(chooseFiles([...random, 'test/alone/project/places.test.ts'], ['--random']).files, random)
})

test('--soak chooses its folders, and the tests that leave variants to it', () => {
  const chosen = ['test/sim/soak/situations.test.ts', 'test/sim/long/histories.test.ts']
  assert.deepEqual(chooseFiles([...chosen, 'test/sim/slow/seeds.test.ts'], ['--soak']).files, chosen)
})

test('the runner refuses in one line a word that matches no file, and Windows', async () => {
  const runner = await compileText('runner', "import './scripts/test.ts'")
  const refusalOf = (...args: string[]) => {
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env: {} })
    assert.deepEqual([status, stdout], [1, ''])
    return stderr
  }
  assert.match(refusalOf(runner, 'project/places', '#'), /^Cannot run the tests: .* contains "#"\. .*\n$/)
  assert.match(refusalOf(...asPlatform('win32'), runner, 'project/places'), /^Cannot run .* WSL 2\.\n$/)
})

test('a test needs only the products that its imports can find', async () => {
  for (const [module, products] of [
    ['src/server/base/errors.ts', []],
    ['src/js/testing/testing.ts', ['package']],
    ['scripts/harness/processes.ts', ['package', 'programs']],
  ] as const) {
    const { modules } = await compileTexts(new Map([['needs', `import './${module}'`]]))
    assert.deepEqual(productsUsedBy(modules), products, module)
  }
})

test('an edit of a test builds nothing again, and one of its tools only the programs', () => {
  const sources = { package: sourcesOf('package'), programs: sourcesOf('programs') }
  const builtFrom = (path: string) => Object.entries(sources).flatMap(([name, all]) => (all.includes(path) ? name : []))
  assert.deepEqual(builtFrom('test/alone/project/runner.test.ts'), [])
  assert.deepEqual(builtFrom('test/alone/project'), [])
  assert.deepEqual(builtFrom('test/tools/entries.ts'), ['programs'])
  for (const path of ['src/dashboard/page.html', 'scripts/build/package.ts', 'package-lock.json'])
    assert.deepEqual(builtFrom(path), ['package', 'programs'], path)
})

test('progress appears after five seconds, then less often, and at least once a minute', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const seconds: number[] = []
  let second = 0
  const end = showProgress(() => seconds.push(second))
  for (second = 1; second <= 2000; second++) {
    t.mock.timers.tick(1000)
    if (second === 1800) end()
  }
  const pauses = seconds.map((each, at) => each - (seconds[at - 1] ?? 0))
  assert.deepEqual([pauses[0], Math.max(...pauses), pauses.at(-1)], [5, 60, 60])
  assert.ok(seconds.length < 50 && seconds.every((each) => each <= 1800), seconds.join())
})

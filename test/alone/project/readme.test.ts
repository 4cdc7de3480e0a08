// The manual and the READMEs agree with the code: what they name exists.
// test/real/slow/cluster/manual.test.ts runs their examples.

import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { test } from 'node:test'
import { releases } from '../../../scripts/release/list.ts'
import { newestVersion, oldestVersion } from '../../../src/common/cluster-version.ts'
import { headingsToTest, yamlOf } from '../../real/systemd/manual.ts'
import { firstExample, installingCommands } from '../../tools/cluster/first-example.ts'
import { excerptsOf, pagesOfManual } from '../../tools/cluster/manual-examples.ts'

const pages = [
  'README.md',
  'CHANGELOG.md',
  ...['.github', 'docs', 'src', 'test', 'scripts', 'systemd'].flatMap(pagesIn),
]

function pagesIn(folder: string): readonly string[] {
  return filesIn(folder, /\.md$/)
}

function filesIn(folder: string, pattern: RegExp): readonly string[] {
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  return files.filter((file) => pattern.test(file)).map((file) => join(folder, file))
}

for (const readme of pages) {
  const text = readFileSync(readme, 'utf8')
  /** A file may be named from the folder of the README, from the one above it, from src/ or from the root. */
  const find = (name: string) =>
    [dirname(readme), dirname(dirname(readme)), 'src', '.'].map((from) => join(from, name)).find(existsSync)

  test(`every link in ${readme} leads to a file and a heading`, () => {
    // A generic call in Go looks like a link.
    const prose = text.replace(/^```.*?^```$/gms, '')
    for (const [, target = ''] of prose.matchAll(/\]\(([^)]+)\)/g)) {
      if (/^https?:/.test(target)) continue
      const [path = '', heading] = target.split('#')
      const file = path === '' ? readme : join(dirname(readme), path)
      assert.ok(existsSync(file), `${target} does not exist`)
      if (heading !== undefined) assert.ok(headingsOf(file).includes(heading), `${target} has no such heading`)
    }
  })

  test(`every file and function that ${readme} names exists`, () => {
    for (const [, folder = ''] of text.matchAll(/`(\w[\w/-]*\/)`/g))
      assert.ok(find(folder) !== undefined || folder === 'dist/', `${folder} does not exist`)
    // For example `node/disk/saves.ts`: `promise`, or `election.ts` alone.
    for (const [, name = '', , member] of text.matchAll(/`([\w/.-]+\.ts)`(: `(#?\w+)`)?/g)) {
      const file = find(name)
      assert.ok(file !== undefined, `${name} does not exist`)
      if (member !== undefined)
        assert.match(readFileSync(file, 'utf8'), new RegExp(`${member}\\b`), `${name}: ${member}`)
    }
  })
}

test('the index links to every page of the manual', () => {
  const others = pagesIn('docs').filter((page) => page !== 'docs/README.md')
  assertNames('docs/README.md', others, (page) => `](${relative('docs', page)})`)
})

test('every excerpt in the manual has the lines of its file', () => {
  const unindented = (code: string) => code.replace(/^\s+/gm, '')
  const excerpts = pagesOfManual().flatMap(excerptsOf)
  assert.ok(excerpts.length > 0)
  for (const { file, parts } of excerpts) {
    const program = unindented(readFileSync(file, 'utf8'))
    for (const part of parts) assert.ok(program.includes(unindented(part)), `${file} lacks these lines:\n${part}`)
  }
})

test('every program in docs/examples is named by a test, and linked from a page', () => {
  const textOf = (files: readonly string[]) => files.map((file) => readFileSync(file, 'utf8')).join('\n')
  const [tests, manual] = [textOf(filesIn('test', /\.ts$/)), textOf(pagesOfManual())]
  for (const name of readdirSync('docs/examples')) {
    assert.ok(tests.includes(`docs/examples/${name}`), `No test names ${name}`)
    assert.match(manual, new RegExp(`\\]\\([./a-z]*examples/${name}`), `No page links to ${name}`)
  }
})

test('`npm run test:systemd` follows every section whose commands no other test runs', () => {
  const steps = filesIn('test/real/systemd', /\.ts$/)
    .map((file) => readFileSync(file, 'utf8'))
    .join()
  assert.ok(headingsToTest().length > 0)
  assert.deepEqual(
    headingsToTest().filter((heading) => !RegExp(`(follow|commandsOf|stepsOf)\\(['"]${heading}['"]`).test(steps)),
    [],
  )
})

test('every page of the manual that a message, a script or a unit names exists', () => {
  const files = ['src', 'scripts', 'systemd'].flatMap((folder) => filesIn(folder, /\.(tsx?|sh|ya?ml|service|go|py)$/))
  const named = files.flatMap((file) => readFileSync(file, 'utf8').match(/\bdocs\/[\w/-]+\.md/g) ?? [])
  assert.ok(named.length > 0)
  assert.deepEqual(
    named.filter((page) => !existsSync(page)),
    [],
  )
})

test('the README has at most 700 words, and its example at most 25 lines', () => {
  assert.ok(readFileSync('README.md', 'utf8').trim().split(/\s+/).length <= 700)
  assert.ok(firstExample.program.trim().split('\n').length <= 25)
})

test('the README and the manual install the package with the same commands', () => {
  assert.deepEqual(installingCommands('clone', 'docs/developing.md'), installingCommands('clone'))
})

test('the README, the npm package and the deb describe the product in the same words', () => {
  const { description } = JSON.parse(readFileSync('package.json', 'utf8')) as { readonly description: string }
  for (const file of ['README.md', 'scripts/package/deb.ts']) {
    const text = readFileSync(file, 'utf8').replaceAll('**', '').replace(/\s+/g, ' ')
    assert.ok(text.includes(description), file)
  }
})

test('the manual and the changelog name this release and its cluster version', () => {
  const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { readonly version: string }
  const [name] = newestSection().split('\n')
  assert.ok(name === version || name === 'Unreleased', name)
  assert.ok(yamlOf('Start the cluster').includes(`package: raft-sidecar_${version}_amd64.deb`))
  assert.match(newestSection(), new RegExp(`This release (has|keeps) cluster version ${newestVersion}\\.`))
})

test('the manual and the changelog name the oldest release whose data opens', () => {
  const [{ version, clusterVersion }] = releases
  assertNames('CHANGELOG.md', [version], (name) => `Data directories and backups of ${name} or later open whole`)
  assertNames('docs/stability.md', [version], (name) => `Data directories and backups since ${name} `)
  assert.equal(clusterVersion, oldestVersion)
})

test('the changelog allows a rollback exactly if this release keeps the cluster version', () => {
  const previous = releases.at(-1) ?? assert.fail()
  const allowed = `You can roll back to ${previous.version?.replace(/\.0$/, '')}.`
  const sentence = previous.clusterVersion === newestVersion ? allowed : 'You cannot roll back'
  assert.ok(newestSection().includes(sentence), `The changelog must say "${sentence}"`)
})

function newestSection(): string {
  return readFileSync('CHANGELOG.md', 'utf8').split(/^## /m)[1] ?? assert.fail('The changelog has no section')
}

function assertNames(page: string, names: readonly string[], written: (name: string) => string): void {
  const text = readFileSync(page, 'utf8')
  assert.ok(names.length > 0)
  assert.deepEqual(
    names.filter((name) => !text.includes(written(name))),
    [],
  )
}

/** The anchors of a page's headings. */
function headingsOf(file: string): readonly string[] {
  const prose = readFileSync(file, 'utf8').replace(/^```.*?^```$/gms, '')
  return [...prose.matchAll(/^#+ (.+)$/gm)].map(([, title = '']) =>
    title
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  )
}

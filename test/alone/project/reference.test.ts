// The pages of docs/reference/ follow the source, and list everything that the product offers.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import {
  appendFileSync,
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { patched, project } from '../../../scripts/build/compile.ts'
import { codes } from '../../../src/server/api/http/problem.ts'
import { knownNames } from '../../../src/server/config/settings.ts'
import { useNode } from '../../tools/cli/real-node.ts'
import { parseExposition } from '../telemetry/exposition.ts'

const pages = ['commands', 'errors', 'limits', 'metrics', 'options', 'settings']

function read(path: string, root = project): string {
  return readFileSync(join(root, path), 'utf8')
}

function pageOf(name: string, root = project): string {
  return read(`docs/reference/${name}.md`, root)
}

function missingIn(page: string, names: readonly string[]): readonly string[] {
  assert.ok(names.length > 0)
  const text = pageOf(page)
  return names.filter((name) => !text.includes(`\`${name}\``))
}

describe('the generator of the reference', () => {
  let copy: string
  before(() => {
    copy = mkdtempSync(join(tmpdir(), 'reference-'))
    const paths = ['src', 'scripts', 'systemd', 'docs/reference', '.env.example', 'package.json', 'tsconfig.json']
    for (const path of paths) cpSync(join(project, path), join(copy, path), { recursive: true })
    symlinkSync(join(project, 'node_modules'), join(copy, 'node_modules'))
  })
  after(() => rmSync(copy, { recursive: true }))

  function generate(...args: string[]) {
    // Neither the settings of a node, nor the heap, the locale or the directory may reach a page.
    const env = { ...process.env, MAX_STORE_BYTES: '1MiB', LC_ALL: 'de_DE.UTF-8', TZ: 'Asia/Tokyo' }
    const argv = ['--max-old-space-size=256', '--import', 'tsx', 'scripts/reference.ts', ...args]
    const { status, stderr } = spawnSync(process.execPath, argv, { cwd: copy, env, encoding: 'utf8' })
    return { status, stderr, stale: stderr.match(/(?<=^docs\/reference\/)\w+/gm)?.sort() ?? [] }
  }

  function change(file: string, find: string, replace: string): void {
    writeFileSync(join(copy, file), patched(file, read(file, copy), [{ file, find, replace }]))
  }

  it('accepts the committed pages in another directory and environment', () => {
    assert.deepEqual(generate('--check'), { status: 0, stderr: '', stale: [] })
  })

  it('reports an edited page and a missing one, names the remedy, and writes nothing', () => {
    appendFileSync(join(copy, 'docs/reference/limits.md'), 'An edit.\n')
    rmSync(join(copy, 'docs/reference/errors.md'))
    const { status, stderr, stale } = generate('--check')
    assert.deepEqual([status, stale], [1, ['errors', 'limits']])
    assert.match(stderr, /Run "npm run fix"/)
    assert.match(pageOf('limits', copy), /An edit/)
    assert.ok(!readdirSync(join(copy, 'docs/reference')).includes('errors.md'))
  })

  it('restores those pages without --check', () => {
    assert.equal(generate().status, 0)
    for (const name of pages) assert.equal(pageOf(name, copy), pageOf(name))
  })

  it('reports each page whose source has changed', () => {
    change('src/cli/program.ts', "command('leader',", "command('chief',")
    change('src/server/api/http/problem.ts', "'queue-full': [507", "'queue-full': [429")
    change('src/server/store/commands/limits.ts', '  queues: 1000,', '  queues: 1001,')
    change('src/server/telemetry/store-metrics.ts', "['locks_held',", "['locks_taken',")
    change('src/js/client/jobs/workers.ts', 'readonly slots?: number', 'readonly lanes?: number')
    change('src/server/config/settings.ts', 'count(1, 256, 2)', 'count(1, 256, 3)')
    const { status, stale } = generate('--check')
    assert.deepEqual([status, stale], [1, pages])
  })

  it('refuses an option without a description', () => {
    change(
      'src/js/client/session/locks.ts',
      'interface LockOptions {',
      'interface LockOptions {\n  readonly shared?: true',
    )
    const { status, stderr } = generate('--check')
    assert.equal(status, 1)
    assert.match(stderr, /LockOptions\.shared has no description/)
  })
})

describe('the reference lists', () => {
  const node = useNode()

  it('every metric that a node serves, with its type and its labels', async () => {
    await node.ok('enqueue', 'mails', 'hello')
    const response = await fetch(`${node.cluster().get('n1').apiUrl}/metrics`)
    const families = parseExposition(await response.text())
    assert.ok(families.length > 50)
    const rows = pageOf('metrics').split('\n')
    for (const { name, type, samples } of families) {
      const row = rows.find((line) => line.startsWith(`| \`${name}\` | ${type} |`))
      assert.ok(row, `${name} is not listed as a ${type}`)
      if (!name.startsWith('raft_sidecar_')) continue
      for (const label of samples.flatMap(({ labels }) => Object.keys(labels)))
        assert.ok(label === 'le' || row.includes(`\`${label}\``), `${name} lacks the label ${label}`)
    }
  })

  it('every alert', () => {
    assert.deepEqual(missingIn('metrics', read('systemd/alerts.yml').match(/(?<=- alert: )\w+/g) ?? []), [])
  })

  it('every command and option that --help prints', async () => {
    const page = pageOf('commands')
    const common = page.slice(page.indexOf('## Common options'), page.indexOf('\n### '))
    async function check(...path: string[]): Promise<void> {
      const help = await node.ok(...path, '--help')
      const groups = help.replace(/\n(Arguments|Examples|Exit codes):\n[\s\S]*?(\n\n|$)/g, '\n\n')
      const isGroup = /^Usage: .*\[command\]/.test(help)
      const commands = isGroup ? (groups.match(/(?<=^ {2})(?!help\b)[a-z][a-z-]*/gm) ?? []) : []
      for (const name of commands) await check(...path, name)
      if (isGroup) return assert.ok(commands.length > 0)
      const section = page.split('\n### ').find((part) => part.startsWith(`raft-sidecar ${path.join(' ')}\n`))
      assert.ok(section, `${path.join(' ')} is not listed`)
      for (const flag of help.match(/(?<=^ {2})--[a-z-]+/gm) ?? [])
        assert.match(section + common, new RegExp(`\\| \`${flag}[ \`]`), `${path.join(' ')} lacks ${flag}`)
    }
    await check()
  })

  it('every setting', () => {
    assert.deepEqual(missingIn('settings', knownNames), [])
  })

  it('every error code of the API and of the Go client', () => {
    const ofGo = read('src/go/errors.go').match(/(?<=Code = ")[a-z-]+/g) ?? []
    assert.deepEqual([...missingIn('errors', Object.keys(codes)), ...missingIn('errors', ofGo)], [])
  })
})

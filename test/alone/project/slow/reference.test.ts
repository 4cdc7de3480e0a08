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
import { patched, project } from '../../../../scripts/build/compile.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { codes } from '../../../../src/server/api/http/problem.ts'
import { JobEvents } from '../../../../src/server/api/jobs/job-events.ts'
import { KvEvents } from '../../../../src/server/api/keys/kv-stream.ts'
import { knownNames } from '../../../../src/server/config/settings.ts'
import { useNode } from '../../../tools/cli/real-node.ts'
import { parseExposition } from '../../telemetry/exposition.ts'

const pages = ['client', 'commands', 'errors', 'http', 'installer', 'limits', 'metrics', 'options', 'settings']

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
    change('src/js/client/key-value.ts', 'get<Value = unknown>(key: string,', 'get<Value = unknown>(name: string,')
    change('src/server/api/cluster/events.ts', "role: 'read'", "role: 'operator'")
    change('scripts/install.sh', 'Print this help.', 'Show this help.')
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

  it('every route that a node serves, with its role and its parameters', async () => {
    type Route = { readonly 'x-role': string; readonly parameters: readonly { readonly name: string }[] }
    const response = await fetch(`${node.cluster().get('n1').apiUrl}/openapi.json`)
    const { paths } = (await response.json()) as { readonly paths: Record<string, Record<string, Route>> }
    const routes = Object.entries(paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, route]) => ({ ...route, title: `${method.toUpperCase()} ${path}` })),
    )
    const sections = pageOf('http')
      .split(/^#+ /m)
      .filter((section) => section.startsWith('`'))
    assert.equal(sections.length, routes.length)
    for (const { title, parameters, 'x-role': role } of routes) {
      const section = sections.find((one) => one.startsWith(`\`${title}\`\n`))
      assert.ok(section, `${title} is not listed`)
      assert.ok(section.includes(role === 'none' ? 'needs no token' : `Role: \`${role}\``), `${title} lacks its role`)
      const [request = ''] = section.split(/\*\*(?:Body|Response)/)
      for (const { name } of parameters) assert.match(request, new RegExp(`\`${name}\\??\``), `${title} lacks ${name}`)
    }
  })

  it('every option and every file setting that the installer accepts', () => {
    // These are the patterns of its `case` statements.
    const patterns = /(?<=(?:^ +|\bin |\| ))(--[a-z-]+(?=\)| \|)|(?:\w+_FILE|TLS_\w+|\w+_CERTS)=(?=\??\*))/gm
    const accepted = new Set(read('scripts/install.sh').match(patterns))
    for (const known of ['--keep-secret', '--undo', 'TLS_KEY=']) assert.ok(accepted.has(known), known)
    const listed =
      pageOf('installer')
        .match(/^- \*\*.*?\*\*/gm)
        ?.join() ?? ''
    assert.deepEqual(
      [...accepted].filter((option) => !listed.includes(option)),
      [],
    )
  })

  it('every call of the client, and no other', () => {
    const raft = createClient()
    const members = Object.entries({ raft, 'raft.kv': raft.kv, queue: raft.queue('any') }).flatMap(([owner, object]) =>
      Object.keys(object).map((name) => `${owner}.${name}`),
    )
    assert.deepEqual(
      pageOf('client')
        .match(/(?<=^### `)(raft|queue)\.[\w.]+/gm)
        ?.sort(),
      members.sort(),
    )
  })

  it('every event of jobs and keys', () => {
    const events = [JobEvents, KvEvents].flatMap(({ properties }) => Object.keys(properties))
    assert.deepEqual(pageOf('client').match(/(?<=^\| `)[\w-]+/gm), events)
  })

  it('every setting', () => {
    assert.deepEqual(missingIn('settings', knownNames), [])
  })

  it('every error code of the API and of the Go client', () => {
    const ofGo = read('src/go/errors.go').match(/(?<=Code = ")[a-z-]+/g) ?? []
    assert.deepEqual([...missingIn('errors', Object.keys(codes)), ...missingIn('errors', ofGo)], [])
  })
})

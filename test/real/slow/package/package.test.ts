// Installs the npm package into an empty folder without a network. Checks its files, and that each program works there.

import assert from 'node:assert/strict'
import { isAscii } from 'node:buffer'
import { execFile, spawn } from 'node:child_process'
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import type { Bill } from '../../../../scripts/build/bill-of-materials.ts'
import { project } from '../../../../scripts/build/compile.ts'
import { buildTypes } from '../../../../scripts/build/types.ts'
import { appSecret } from '../../../../scripts/harness/app-secret.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { writeNpmPackage } from '../../../../scripts/package/clients.ts'
import { version } from '../../../../src/common/package.ts'
import { ExampleApp } from '../../../tools/apps/example-app.ts'
import { examplesOf } from '../../../tools/cluster/manual-examples.ts'
import { deadLinksIn } from './dead-links.ts'

const run = promisify(execFile)
const compiler = join(project, 'node_modules/typescript/bin/tsc')

let directory = ''
let files: readonly string[] = []

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-package-'))
  await buildTypes()
  const file = await writeNpmPackage({ directory, timeS: 0 })
  files = (await run('tar', ['-tf', file])).stdout.match(/(?<=^package\/).+/gm) ?? []
  await writeFile(join(directory, 'package.json'), '{}')
  const install = ['install', '--offline', '--cache', join(directory, 'cache'), file]
  await run('npm', install, { cwd: directory })
})

after(async () => {
  await rm(directory, { recursive: true })
})

test("the licences include those of the dashboard's packages", async () => {
  const licences = await readFile(join(directory, 'node_modules/raft-sidecar/dist/LICENCES.txt'), 'utf8')
  for (const name of ['preact', 'uplot', 'cronstrue']) assert.match(licences, new RegExp(`^${name} .*\\(MIT\\)$`, 'm'))
})

test('the bill of materials lists exactly the packages of the licences, with the versions of the lock file', async () => {
  const read = (name: string) => readFile(join(directory, 'node_modules/raft-sidecar/dist', name), 'utf8')
  const { metadata, components } = JSON.parse(await read('raft-sidecar.cdx.json')) as Bill
  assert.equal(metadata.component.purl, `pkg:npm/raft-sidecar@${version}`)
  assert.deepEqual(
    components.map(({ name, version, licenses }) => `${name} ${version} (${licenses[0].license.id})`),
    (await read('LICENCES.txt')).match(/(?<=^-{80}\n)\S+ \d\S+ \(\S+\)$/gm),
  )
  const lock = JSON.parse(await readFile('package-lock.json', 'utf8')) as {
    packages: Record<string, { version: string }>
  }
  const locked = Object.entries(lock.packages).map(
    ([path, { version }]) => `pkg:npm/${path.replace(/.*node_modules\//, '').replace('@', '%40')}@${version}`,
  )
  for (const { purl } of components) assert.ok(locked.includes(purl), purl)
})

test('the bill of materials has every package that the code of the program or of a library names as its source', async () => {
  const dist = join(directory, 'node_modules/raft-sidecar/dist')
  const { components } = JSON.parse(await readFile(join(dist, 'raft-sidecar.cdx.json'), 'utf8')) as Bill
  const bundles = (await readdir(dist)).filter((name) => /\.[cm]?js$/.test(name))
  const code = (await Promise.all(bundles.map((name) => readFile(join(dist, name), 'utf8')))).join('\n')
  const named = new Set(code.match(/(?<=^\/\/ \S*node_modules\/)(?!\S*node_modules)(@[^/]+\/)?[^/]+/gm))
  assert.ok(named.has('fastify'))
  for (const { name } of components) named.delete(name)
  assert.deepEqual([...named], [])
})

test('the package holds the programs, the client, licences, manuals and examples, and nothing else', () => {
  const parts = files.map((path) =>
    path
      .replace(/^dist\/[a-z-]+-[A-Z0-9]{8}\.js$/, 'dist/part-of-main.js')
      .replace(/^dist\/types\/.*/, 'dist/types')
      .replace(/^docs\/(examples\/.*|.*\.(md|png))$/, 'docs')
      .replace(/^src\/(go|python)\/(.*\.(go|py)|.*py\.typed|LICENSE|README\.md)$/, 'src/$1')
      .replace(/^(test\/apps\/(go\/limiter|task-queue))\/.*\.(go|mod|ts)$/, '$1'),
  )
  assert.deepEqual([...new Set(parts)].sort(), [
    '.env.example',
    'CHANGELOG.md',
    'LICENSE',
    'README.md',
    'dist/LICENCES.txt',
    'dist/bullmq.cjs',
    'dist/bullmq.mjs',
    'dist/client.cjs',
    'dist/client.mjs',
    'dist/dashboard.html',
    'dist/hooks.cjs',
    'dist/hooks.mjs',
    'dist/listener.cjs',
    'dist/listener.mjs',
    'dist/machine.cjs',
    'dist/machine.mjs',
    'dist/main.js',
    'dist/part-of-main.js',
    'dist/raft-sidecar.cdx.json',
    'dist/register.cjs',
    'dist/register.mjs',
    'dist/testing.cjs',
    'dist/testing.mjs',
    'dist/types',
    'docs',
    'package.json',
    'scripts/install.sh',
    'src/go',
    'src/go/go.mod',
    'src/python',
    'src/python/pyproject.toml',
    'src/python/setup.cfg',
    'systemd/Caddyfile',
    'systemd/alerts.yml',
    'systemd/application@.service',
    'systemd/dashboard.json',
    'systemd/haproxy.cfg',
    'systemd/nginx.conf',
    'systemd/raft-sidecar-backup-check@.service',
    'systemd/raft-sidecar-backup-log@.service',
    'systemd/raft-sidecar-backup-log@.timer',
    'systemd/raft-sidecar-backup@.service',
    'systemd/raft-sidecar-backup@.timer',
    'systemd/raft-sidecar@.service',
    'test/apps/go/limiter',
    'test/apps/seats/page.html',
    'test/apps/seats/seats.mjs',
    'test/apps/seats/server.mjs',
    'test/apps/task-queue',
  ])
})

test('every link between the pages of the package leads to a file in it', async () => {
  assert.deepEqual(await deadLinksIn(join(directory, 'node_modules/raft-sidecar')), [])
})

test('the package has the types of the libraries, and of no other part', async () => {
  assert.deepEqual((await readdir(join(directory, 'node_modules/raft-sidecar/dist/types'))).sort(), [
    'api',
    'base',
    'bullmq',
    'client',
    'listener',
    'machine',
    'package.json',
    'protocol',
    'testing',
  ])
})

test('the client, the hooks and the machine contain no package, and load only modules of Node', async () => {
  for (const name of ['client.cjs', 'client.mjs', 'hooks.cjs', 'hooks.mjs', 'machine.cjs', 'machine.mjs']) {
    const code = await readFile(join(directory, 'node_modules/raft-sidecar/dist', name), 'utf8')
    // The bundler writes the path of each source file above its code.
    const sources = [...code.matchAll(/^\/\/ (\S+\.[cm]?[jt]s(?:on)?)$/gm)].map(([, path = '']) => path)
    const loaded = [...code.matchAll(/(?:(?<![\w#$])(?:require|import)\(|\bfrom )"(.*?)"/g)].map(
      ([, path = '']) => path,
    )
    assert.ok(sources.length > 0 && loaded.length > 0, name)
    for (const path of sources)
      assert.match(path, /^src\/(js\/client\/|js\/machine\/|common\/(?!package|child-environment))/)
    for (const path of loaded) assert.match(path, /^node:/)
  }
})

test('a test gets a node from the installed package, with `import`, `require` and `await using`', async () => {
  const program = `
    import { startSidecar } from 'raft-sidecar/testing'
    async function main() {
      await using sidecar = await startSidecar()
      const queue = sidecar.client.queue<number, number>('doubles')
      queue.work(({ data }) => 2 * data)
      const { id } = await queue.add(21, { delay: '1d' })
      await sidecar.drain({ queues: ['doubles'] })
      console.log(await queue.result(id))
    }
    main()`
  for (const name of ['tested.mts', 'tested.cts']) await writeFile(join(directory, name), program)
  await compile('nodenext', 'tested.mts', 'tested.cts')
  for (const name of ['tested.mjs', 'tested.cjs']) assert.equal(await application(name, {}), '42\n')
})

test('a machine compiles and runs against the installed package, with `import` and `require`', async () => {
  const types = (await readFile('test/alone/machine/types.ts', 'utf8')).replace(
    /'[./]+src\/js\/(\w+)\/\w+\.ts'/g,
    "'raft-sidecar/$1'",
  )
  const program = `
    import { defineMachine, SidecarError } from 'raft-sidecar/machine'
    import { testMachine } from 'raft-sidecar/testing'
    const counter = testMachine(defineMachine({
      state: () => ({ count: 40 }),
      commands: { add: (state, by: number) => (state.count += by), fail() { throw new Error('no') } },
    }))
    counter.fail().catch(async (error) => console.log(error instanceof SidecarError, await counter.add(2)))`
  const programs = { 'types.mts': types, 'types.cts': types, 'counter.mts': program, 'counter.cts': program }
  for (const [name, text] of Object.entries(programs)) await writeFile(join(directory, name), text)
  await compile('nodenext', ...Object.keys(programs))
  for (const name of ['counter.mjs', 'counter.cjs']) assert.equal(await application(name, {}), 'true 42\n')
})

test('a listener compiles and runs without anything of Node.js, with `import` and `require`', async () => {
  for (const name of ['listener.cjs', 'listener.mjs']) {
    const code = await readFile(join(directory, 'node_modules/raft-sidecar/dist', name), 'utf8')
    // The search for the secret also works where this finds nothing.
    const rest = code.replace('Reflect.get(globalThis, "process")', '')
    assert.doesNotMatch(rest, /\b(require|import)\(|^import |\b(Buffer|process)\b/m)
  }
  const program = `
    import { createListener, type ListenerBatch, type ListenerCommand } from 'raft-sidecar/listener'
    // @ts-expect-error A cache needs both functions.
    const incomplete = () => createListener({ secret: null, each(command: ListenerCommand) {} })
    const listener = createListener({ secret: null, commit: (take): ListenerBatch => take({ position: 7n, timestamp: null }) })
    listener(new Request('http://localhost', { method: 'POST', body: '{"after":0,"commands":[]}' }))
      .then(async (response) => console.log(response.status, await response.text()))`
  for (const name of ['web.mts', 'web.cts']) await writeFile(join(directory, name), program)
  const options = ['--strict', '--target', 'esnext', '--module', 'nodenext', '--lib', 'esnext,dom', '--types', '']
  await run(process.execPath, [compiler, ...options, 'web.mts', 'web.cts'], { cwd: directory })
  for (const name of ['web.mjs', 'web.cjs'])
    assert.equal(await application(name, {}), '409 {"position":7,"positionTimestamp":null}\n')
})

test('programs with and without a type of commands compile against the installed package', async () => {
  const source = await readFile('test/alone/listener/types.ts', 'utf8')
  const program = source.replace(/'[./]+src\/js\/\w+\/(\w+)\.ts'/g, "'raft-sidecar/$1'")
  for (const name of ['commands.mts', 'commands.cts']) await writeFile(join(directory, name), program)
  await compile('nodenext', '--noEmit', 'commands.mts', 'commands.cts')
})

test('the types of a listener fit a server of node:http', async () => {
  const program = `
    import { createServer } from 'node:http'
    import { createListener } from 'raft-sidecar/listener'
    const listener = createListener({ secret: process.env.APP_SECRET, each() {}, missed() {} })
    createServer(listener)
    createServer((request, response) => listener(request, response))`
  await writeFile(join(directory, 'served.mts'), program)
  await compile('nodenext', '--noEmit', 'served.mts')
})

test('the program is written in ASCII, so that its source takes one byte per character in memory', async () => {
  const dist = join(directory, 'node_modules/raft-sidecar/dist')
  const parts = (await readdir(dist)).filter((name) => name.endsWith('.js'))
  assert.ok(parts.length > 1)
  for (const name of parts) assert.ok(isAscii(await readFile(join(dist, name))), name)
})

test('the installation needs no other package', async () => {
  const installed = await readdir(join(directory, 'node_modules'))
  assert.deepEqual(
    installed.filter((name) => !name.startsWith('.')),
    ['raft-sidecar'],
  )
})

/** Runs the installed program with PATH and these environment variables only. */
async function sidecar(env: Readonly<Record<string, string>>, ...args: readonly string[]): Promise<string> {
  const program = join(directory, 'node_modules/.bin/raft-sidecar')
  const { stdout } = await run(program, args, { cwd: directory, env: { PATH: process.env.PATH, ...env } })
  return stdout
}

test('the installed command prints its version', async () => {
  assert.equal(await sidecar({}, '--version'), `${version}\n`)
})

test('applications compile against the types of the installed client', async () => {
  const user = `
    import { createClient, SidecarError } from 'raft-sidecar/client'
    // @ts-expect-error The option is misspelt, which also shows that the types are found.
    const misspelt = () => createClient({ adress: '' })
    const client = createClient({ url: String(process.env.API_URL) })
    client.kv.set('greeting', 'hello').then(({ modifiedIndex }) => {
      const isRefused = (() => { try { misspelt() } catch (error) { return !(error instanceof SidecarError) } })()
      process.exit(modifiedIndex > 0 && isRefused ? 0 : 1)
    })`
  const [, manual = ''] = /```ts\n(.*?)```/s.exec(await readFile('docs/webhooks/hooks.md', 'utf8')) ?? []
  const example = manual
    .replace('8080', 'Number(process.env.APP_PORT)')
    .replace('createClient()', 'createClient({ url: String(process.env.API_URL) })')
  // TypeScript keeps the `import` of user.mts, and compiles that of user.cts to `require`.
  const hooks = example.slice(0, example.indexOf('const raft'))
  const whole = `import all, { type Client } from 'raft-sidecar/client'\nexport const client: Client = all.createClient()`
  const programs = {
    'whole.mts': whole,
    'user.mts': user,
    'user.cts': user,
    'example.mts': example,
    'hooks.mts': hooks,
  }
  for (const [name, text] of Object.entries(programs)) await writeFile(join(directory, name), text)
  await compile('nodenext', ...Object.keys(programs))
  await writeFile(join(directory, 'user.ts'), user)
  for (const module of ['node16', 'commonjs', 'esnext --moduleResolution bundler'])
    await compile(module, '--noEmit', 'user.ts')
})

async function compile(module: string, ...others: readonly string[]): Promise<void> {
  const types = ['--types', 'node', '--typeRoots', join(project, 'node_modules/@types')]
  const options = ['--strict', '--target', 'esnext', ...types, '--module', ...module.split(' ')]
  await run(process.execPath, [compiler, ...options, ...others], { cwd: directory })
}

test('`import` and `require` offer the same names, also in the default export, and share their errors', async () => {
  const program = `
    import assert from 'node:assert/strict'
import { isAscii } from 'node:buffer'
    import { createRequire } from 'node:module'
    for (const path of ['raft-sidecar/client', 'raft-sidecar/hooks', 'raft-sidecar/listener']) {
      const [{ default: all, ...imported }, required] = [await import(path), createRequire(import.meta.url)(path)]
      assert.deepEqual({ ...all }, imported)
      assert.deepEqual(Object.keys(imported).sort(), Object.keys(required).sort())
      const names = Object.keys(imported).filter((name) => imported[name].prototype instanceof Error)
      for (const name of names) {
        const error = new required[name]('', [], [])
        class Own extends imported[name] {}
        assert(imported[name] !== required[name] && !(error instanceof Own) && new Own('', [], []) instanceof Own)
        for (const other of [null, name, new Error(name)]) assert(!(other instanceof imported[name]))
        console.log(name, 'is', names.filter((base) => error instanceof imported[base]).join())
      }
    }`
  await writeFile(join(directory, 'copies.mjs'), program)
  assert.deepEqual((await application('copies.mjs', {})).trim().split('\n'), [
    'ChildrenError is ChildrenError',
    'CompactedError is CompactedError,SidecarError',
    'ConditionFailedError is ConditionFailedError,SidecarError',
    'JobError is JobError',
    'SidecarError is SidecarError',
    'PoisonCommand is PoisonCommand',
  ])
})

test('an application starts after a bundler has made an ES module or CommonJS of it', async () => {
  const contents = `
    import { createClient } from 'raft-sidecar/client'
    import { createHooks } from 'raft-sidecar/hooks'
    console.log(typeof createClient().lock, typeof createHooks({ apply() {}, secret: null }))`
  for (const [format, name] of [
    ['esm', 'bundle.mjs'],
    ['cjs', 'bundle.cjs'],
  ] as const) {
    const stdin = { contents, resolveDir: directory }
    await build({ stdin, bundle: true, minify: true, platform: 'node', format, outfile: join(directory, name) })
    assert.equal(await application(name, {}), 'function function\n')
  }
})

test('compilers that ignore `exports` find the same types', async () => {
  const { exports, typesVersions } = JSON.parse(await readFile('package.json', 'utf8')) as {
    readonly exports: Readonly<Record<string, { readonly types?: string }>>
    readonly typesVersions: Readonly<Record<string, unknown>>
  }
  const typed = Object.entries(exports).filter(([, { types }]) => types !== undefined)
  const expected = Object.fromEntries(typed.map(([path, { types }]) => [path.replace('./', ''), [types]]))
  assert.deepEqual(typesVersions, { '*': expected })
})

/** Runs one of these applications, and returns its output. */
async function application(name: string, env: Readonly<Record<string, string>>): Promise<string> {
  const { stdout } = await run(process.execPath, [join(directory, name)], { env: { ...process.env, ...env } })
  return stdout
}

test('an installed node serves the client, the command line, browsers and Prometheus', async (t) => {
  const program = join(directory, 'node_modules/raft-sidecar/dist/main.js')
  const cluster = await ClusterProcesses.start({ size: 1, program })
  t.after(() => cluster.close())
  const { id, apiUrl, env, dataDir } = await cluster.leader()

  for (const file of ['user.mjs', 'user.cjs']) await application(file, { API_URL: apiUrl })

  assert.equal(await sidecar(env, 'get', 'greeting'), '"hello"\n')
  for (const [path, part] of [
    ['/', /raft-sidecar/],
    ['/openapi.json', /"\/v1\/commands"/],
    ['/metrics', /^raft_sidecar_commit_index /m],
  ] as const) {
    assert.match(await (await fetch(apiUrl + path)).text(), part)
  }

  const backup = join(directory, 'backup')
  await sidecar(env, 'snapshot', backup)
  await cluster.kill(id, 'SIGTERM')
  assert.match(await sidecar(env, 'log', 'verify', dataDir), /sound/)
  await sidecar({ ...env, DATA_DIR: join(directory, 'restored') }, 'restore', backup)
})

test('the example of the manual proposes a command, applies it, and reads the outcome', async (t) => {
  const [appPort = 0] = await freePorts(1)
  const program = join(directory, 'node_modules/raft-sidecar/dist/main.js')
  const appUrl = `http://127.0.0.1:${appPort}/raft`
  const cluster = await ClusterProcesses.start({
    size: 1,
    program,
    env: () => ({ APP_URL: appUrl }),
  })
  t.after(() => cluster.close())
  const { apiUrl } = await cluster.leader()
  assert.equal(
    await application('example.mjs', { API_URL: apiUrl, APP_PORT: String(appPort), APP_SECRET: appSecret }),
    '1\n',
  )
})

test('the example of a machine prints what it says under `dev`', async () => {
  await writeFile(join(directory, 'seats.mjs'), await readFile('docs/examples/seats.mjs'))
  const output = await sidecar({}, 'dev', '--port', '0', '--hooks', '--', 'node', 'seats.mjs')
  assert.deepEqual(output.match(/(?<=^app1 \| ).*/gm), ['held', 'taken', '1'])
})

test('the example of jobs prints what it says', async (t) => {
  const cluster = await ClusterProcesses.start({
    size: 1,
    program: join(directory, 'node_modules/raft-sidecar/dist/main.js'),
  })
  t.after(() => cluster.close())
  const { apiUrl } = await cluster.leader()
  const example = await readFile('docs/examples/mails.mjs', 'utf8')
  await writeFile(join(directory, 'jobs.mjs'), example.replace('createClient()', `createClient({ url: '${apiUrl}' })`))
  assert.equal(await application('jobs.mjs', {}), /\/\/ prints: (.*\n)/.exec(example)?.[1])
})

test('the hooks in the example of the manual pass every conformance check', async (t) => {
  const [appPort = 0] = await freePorts(1)
  const env = { ...process.env, APP_PORT: String(appPort), APP_SECRET: appSecret }
  const child = spawn(process.execPath, [join(directory, 'hooks.mjs')], { env, stdio: 'inherit' })
  t.after(() => child.kill())
  const url = `http://127.0.0.1:${appPort}/raft`
  await until('the hooks', () => fetch(`${url}/position`).catch(() => null))
  const commands = ['--command', '{"name":"a","by":{n}}', '--command', 'null']
  const options = [...commands, '--secret', appSecret, '--timeout-ms', '60000']
  assert.match(await sidecar({}, 'check-hooks', url, ...options), /^\d+ ok, 0 failed/m)
})

test('check-hooks runs as the manual shows it', async (t) => {
  const app = new ExampleApp(appSecret)
  t.after(() => app.close())
  const { code = '' } = examplesOf('docs/developing.md').find(({ code }) => code.includes('check-hooks')) ?? {}
  const env = { ...process.env, APP_SECRET: appSecret }
  const { stdout } = await run('sh', ['-c', code.replace(/http:\S+/, await app.listen())], { cwd: directory, env })
  assert.match(stdout, /^\d+ ok, 0 failed/m)
})

/** Copies the installed package without the files that hold code from these paths. Returns the copy's program. */
async function copyWithout(name: string, paths: readonly string[]): Promise<string> {
  const dist = join(directory, name, 'dist')
  await cp(join(directory, 'node_modules/raft-sidecar'), join(directory, name), { recursive: true })
  const found = new Set<string>()
  for (const part of (await readdir(dist)).filter((file) => file.endsWith('.js'))) {
    const source = await readFile(join(dist, part), 'utf8')
    const held = paths.filter((path) => source.includes(`// ${path}`))
    for (const path of held) found.add(path)
    if (held.length > 0) await rm(join(dist, part))
  }
  assert.deepEqual(found, new Set(paths))
  return join(dist, 'main.js')
}

test('a node runs without the code of the command line, and `status` without that of the node and of other commands', async (t) => {
  const program = await copyWithout('only-node', ['src/cli/', 'node_modules/commander/'])
  const cluster = await ClusterProcesses.start({ size: 1, program })
  t.after(() => cluster.close())
  await cluster.serve()
  const packages = ['ajv', 'typebox', 'fastify', 'undici', 'msgpackr', 'js-yaml'].map((name) => `node_modules/${name}/`)
  const commands = ['commands/work.ts', 'commands/backup.ts', 'commands/job-lists.ts', 'offline/', 'check-hooks/']
  const status = await copyWithout('only-status', [...packages, ...commands.map((path) => `src/cli/${path}`)])
  const env = { API_LISTEN: `127.0.0.1:${cluster.get('n1').apiPort}` }
  const { stdout } = await promisify(execFile)(process.execPath, [status, 'status'], { env })
  assert.match(stdout, /accepts writes/)
})

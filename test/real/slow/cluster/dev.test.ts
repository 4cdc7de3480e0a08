// `raft-sidecar dev` as a developer runs it. Each test has its own directory, which is also its TMPDIR.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { createServer as createHttpServer } from 'node:http'
import { createServer } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { project, sidecarProgram } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { listenError } from '../../../../src/cli/dev/ports.ts'
import { createHooks } from '../../../../src/js/client/hooks.ts'
import { createListener } from '../../../../src/js/listener/listener.ts'
import { soakTest } from '../../../tools/variants.ts'
import { openDesk } from './dev-desk.ts'

const dev = ['dev', '--port', '0']

test('with --json, dev prints one line, ignores a real installation, and cleans up when its input closes', async (t) => {
  const desk = await openDesk(t)
  await writeFile(
    join(desk.directory, '.env'),
    'DATA_DIR=real\nAPI_TOKEN=the-token-of-a-real-node\nMAX_COMMAND_BYTES=128',
  )
  const settings = { CLUSTER: 'real', STATE_DIRECTORY: join(desk.directory, 'real'), HEARTBEAT_INTERVAL_MS: 'wrong' }
  const run = desk.start([...dev, '--json'], settings)
  const [line] = await run.printed(/.*\n/)
  const { url, urls } = JSON.parse(line)
  assert.deepEqual(urls, [url])
  const added = await fetch(`${url}/v1/kv/long`, {
    method: 'PUT',
    body: JSON.stringify('x'.repeat(500)),
    headers: { 'content-type': 'application/json' },
  })
  assert.ok(added.ok, await added.text())
  assert.equal((await desk.clientAt(url).status()).cluster, 'dev')
  assert.equal(desk.temporary().length, 1)

  run.child.stdin.end()
  assert.deepEqual(await run.ended, { exitCode: 0, stdout: line, stderr: '' })
  assert.deepEqual(readdirSync(desk.directory).sort(), ['.env', 'node_modules'])
  assert.equal(await listenError(Number(new URL(url).port)), null)
})

soakTest('dev keeps data between runs, and the command line finds it by RAFT_SIDECAR_URL', async (t) => {
  const desk = await openDesk(t)
  const [unused] = await freePorts(1)
  for (const [args, expected] of [
    [['set', 'colour', 'blue'], /./],
    [['get', 'colour'], /^"blue"\n$/],
  ] as const) {
    const run = desk.start([...dev, '--data', 'kept'])
    // Without --json, the input does not matter.
    run.child.stdin.end()
    const [, url = ''] = await run.printed(/^dev {2}\| Ready\. The dashboard is at (\S+)\n/m)
    assert.match(await (await fetch(url)).text(), /<html/)
    const answer = await desk.start(args, {
      RAFT_SIDECAR_URL: `http://127.0.0.1:${unused}, ${new URL(url).host}`,
      API_LISTEN: `127.0.0.1:${unused}`,
    }).ended
    assert.deepEqual([answer.exitCode, answer.stderr], [0, ''])
    assert.match(answer.stdout, expected)
    run.child.kill('SIGTERM')
    assert.equal((await run.ended).exitCode, 0)
  }
  const other = await desk.start([...dev, '--data', 'kept', '--nodes', '3']).ended
  assert.match(other.stderr, /it was made with --nodes 1\. Give that/)
})

test('dev keeps its data out of git, starts although kept ports are taken, and refuses data that is in use', async (t) => {
  const desk = await openDesk(t)
  const args = [...dev, '--nodes', '3', '--data', 'kept', '--json']
  const first = desk.start(args)
  await desk.clientAt(JSON.parse((await first.printed(/.*\n/))[0]).url).propose('before')
  assert.match((await desk.start(args).ended).stderr, /the process \d+ uses it\. Stop the other dev/)
  first.child.stdin.end()
  await first.ended

  const git = (...words: string[]) => execFileSync('git', words, { cwd: desk.directory, encoding: 'utf8' })
  git('init', '--quiet')
  assert.equal(git('ls-files', '--others', '--exclude-standard', 'kept'), '')

  const { peerPorts } = JSON.parse(readFileSync(join(desk.directory, 'kept/raft-sidecar-dev.json'), 'utf8'))
  for (const port of peerPorts.slice(1)) {
    // Another test may have taken the port first, which serves as well.
    const server = createServer((socket) => socket.destroy()).on('error', () => {})
    t.after(() => server.close())
    server.listen(port, '127.0.0.1')
  }
  const second = desk.start(args)
  const { urls } = JSON.parse((await second.printed(/.*\n/))[0])
  for (const url of urls) await desk.clientAt(url).propose('after', { timeoutMs: 60_000 })
  const { stdout } = await desk.start(['commands', '--no-follow', '--api', urls[2]]).ended
  assert.deepEqual(stdout.match(/before|after/g), ['before', 'after', 'after', 'after'])
})

test("Yarn's Plug'n'Play unpacks the package, because a node cannot start from inside its zip file", () => {
  assert.equal(JSON.parse(readFileSync(join(project, 'package.json'), 'utf8')).preferUnplugged, true)
})

soakTest('in a deleted working directory, commands work, and a relative path is refused with the cause', async (t) => {
  const desk = await openDesk(t)
  const { url } = JSON.parse((await desk.start([...dev, '--json']).printed(/.*\n/))[0])
  const runThere = (...words: string[]) =>
    spawnSync(
      'sh',
      ['-c', 'mkdir gone && cd gone && rmdir ../gone && exec "$@"', 'sh', process.execPath, sidecarProgram, ...words],
      {
        cwd: desk.directory,
        env: { PATH: process.env.PATH, RAFT_SIDECAR_URL: url },
        encoding: 'utf8',
      },
    )
  const backup = join(desk.directory, 'a.snapshot')
  for (const words of [['status'], ['snapshot', backup], ['verify', backup]]) {
    const { status, stderr } = runThere(...words)
    assert.equal(status, 0, stderr)
  }
  for (const words of [
    ['snapshot', 'b.snapshot'],
    ['dev', '--port', '0', '--data', 'kept'],
    ['cluster', 'status'],
    ['log', 'check', 'data'],
  ]) {
    const { status, stderr } = runThere(...words)
    assert.notEqual(status, 0)
    assert.doesNotMatch(stderr, /This is a bug/)
  }
  assert.match(runThere('dev', '--port', '0', '--data', 'kept').stderr, /the working directory no longer exists/)
})

test('dev and RAFT_SIDECAR_URL refuse what cannot work, and say what to do', async (t) => {
  const desk = await openDesk(t)
  const [port] = await freePorts(1)
  const server = createServer().listen(port, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  for (const [args, exitCode, message] of [
    [
      ['dev', '--port', `${port}`],
      69,
      `Cannot listen on port ${port}: another program uses it. Stop any earlier dev. Otherwise give another one with --port`,
    ],
    [[...dev, '--app-port', `${port}`, '--', 'true'], 69, 'Give another one with --app-port'],
    [[...dev, '--data', '.'], 2, 'it holds files that are not from dev'],
    [[...dev, '--hooks', '/raft'], 2, 'give its program after --'],
    [[...dev, '--webhook', '/commands'], 2, 'give its program after --'],
    [[...dev, '--webhook', 'commands', '--', 'true'], 2, 'Give a path such as /commands, with its first slash'],
    [[...dev, '--webhook', '/commands', '--hooks', '--', 'true'], 2, "cannot be used with option '--hooks"],
    [[...dev, '--probe', '--', 'true'], 2, 'Cannot use --probe without a listener'],
    [[...dev, '--webhook', `http://127.0.0.1:${port}/`, '--', 'true'], 69, 'leave out the program'],
    [[...dev, '--', './missing'], 127, 'there is no such program'],
    [['status'], 78, 'Cannot use an address in RAFT_SIDECAR_URL. Give http://host:port'],
  ] as const) {
    const ended = await desk.start(args, { RAFT_SIDECAR_URL: `http://127.0.0.1:${port}, ftp://127.0.0.1:${port}` })
      .ended
    assert.ok(ended.stderr.includes(message), ended.stderr)
    assert.equal(ended.exitCode, exitCode)
  }
  assert.deepEqual(readdirSync(desk.directory), ['node_modules'])
})

test('with --webhook, each copy gets signed commands at exactly that path, and the greeting works', async (t) => {
  const desk = await openDesk(t)
  const listener = `
    const { Webhook } = require(${JSON.stringify(join(project, 'node_modules/standardwebhooks'))})
    require('node:http').createServer(async (request, response) => {
      const body = await require('node:stream/consumers').text(request)
      const { node, commands } = new Webhook(process.env.APP_SECRET).verify(body, request.headers)
      console.log('heard', node, request.url, commands[0].command)
      response.end('thanks')
    }).listen(process.env.PORT, '127.0.0.1')`
  const path = '/commands/?a=1&b=%2F$c'
  const run = desk.start([...dev, '--nodes', '2', '--webhook', path, '--', process.execPath, '--eval', listener])
  const [, url] = await run.printed(/The dashboard is at (\S+)\n/)
  await desk.clientAt(url).propose('hello', { timeoutMs: 60_000 })
  for (const n of [1, 2]) {
    const [, heard] = await run.printed(new RegExp(`^app${n} \\| heard (.*)\n`, 'm'))
    assert.equal(heard, `n${n} ${path} hello`)
  }
  const [, target = '', body = ''] = await run.printed(/curl '(\S+wait=delivered)' -d '(.*)'\n/)
  const headers = { 'content-type': 'application/x-www-form-urlencoded' }
  assert.equal((await fetch(`${target}&timeout=60s`, { method: 'POST', headers, body })).status, 200)
  const [, suggested = ''] = await run.printed(/npx raft-sidecar (deliveries .*)\n/)
  assert.match((await desk.start(suggested.split(' ')).ended).stdout, /{"hello":"world"}\n {2}answer {2}200 /)
})

const hasIpv6 = Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => address === '::1'))

test('dev reaches an application that listens only on ::1, and gives its port to no other', {
  skip: !hasIpv6 && 'needs the address ::1',
}, async (t) => {
  const desk = await openDesk(t)
  const [port = 0] = await freePorts(1)
  const paths: unknown[] = []
  const server = createHttpServer((request, response) => {
    paths.push(request.url)
    response.writeHead(503).end()
  })
  t.after(() => server.close().closeAllConnections())
  await once(server.listen(port, '::1'), 'listening')
  assert.equal(await listenError(port), 'EADDRINUSE')
  desk.start([...dev, '--app-port', `${port}`, '--hooks', '/raft'])
  desk.start([...dev, '--app-port', `${port}`, '--webhook', '/commands', '--probe'])
  await until('both nodes to call', () => paths.includes('/raft/position') && paths.includes('/commands'))
})

/** Prints each request that its secret has signed. */
const sharedListener = `
  const { Webhook } = require(${JSON.stringify(join(project, 'node_modules/standardwebhooks'))})
  console.log('nodes', process.env.RAFT_SIDECAR_URL)
  require('node:http').createServer(async (request, response) => {
    const body = await require('node:stream/consumers').text(request)
    const { node, probe, commands } = new Webhook(process.env.APP_SECRET).verify(body, request.headers)
    console.log('heard', node, request.url, probe ? 'probe' : commands[0].command)
    response.end()
  }).listen(process.env.PORT, '127.0.0.1')`

test('with a URL as --webhook, all nodes call one copy, and --probe lets them ask it', async (t) => {
  const desk = await openDesk(t)
  const [port] = await freePorts(1)
  const options = ['--nodes', '2', '--webhook', `http://127.0.0.1:${port}/shared?a=1`, '--probe']
  const run = desk.start([...dev, ...options, '--', process.execPath, '--eval', sharedListener])
  const [, urls = ''] = await run.printed(/^app1 \| nodes (.*)\n/m)
  assert.equal(new Set(urls.split(',')).size, 2)
  for (const id of ['n1', 'n2']) await run.printed(new RegExp(`^app1 \\| heard ${id} /shared\\?a=1 probe\n`, 'm'))
  run.child.kill('SIGTERM')
  assert.doesNotMatch((await run.ended).stdout, /app2/)
})

test('a listener at a URL needs no program, and gets commands that its own APP_SECRET has signed, but no probe', async (t) => {
  const desk = await openDesk(t)
  const APP_SECRET = `whsec_${Buffer.alloc(24, 'a').toString('base64')}`
  const heard: unknown[] = []
  const listener = createListener({ secret: APP_SECRET, each: ({ command }) => heard.push(command), missed() {} })
  let requests = 0
  const server = createHttpServer(listener).on('request', () => requests++)
  t.after(() => server.close().closeAllConnections())
  const [port] = await freePorts(1)
  await once(server.listen(port, '127.0.0.1'), 'listening')
  const run = desk.start([...dev, '--webhook', `http://127.0.0.1:${port}`], { APP_SECRET })
  const [greeting = '', url] = await run.printed(/The dashboard is at (\S+)\n.*Ctrl-C/s)
  assert.doesNotMatch(greeting, /whsec_/)
  const client = desk.clientAt(url)
  await client.barrier({ wait: 'delivered', timeoutMs: 60_000 })
  await client.propose('hello', { wait: 'delivered', timeoutMs: 60_000 })
  assert.deepEqual([heard, requests], [['hello'], 1])
})

test('without a program, dev draws a secret, shows how to export it, and keeps it in --data for the user alone', async (t) => {
  const desk = await openDesk(t)
  const [port] = await freePorts(1)
  const args = [...dev, '--hooks', '/raft', '--app-port', `${port}`]
  const first = desk.start([...args, '--data', 'kept'], { HOME: desk.directory })
  const [, secret = ''] = await first.printed(/run: export APP_SECRET=(whsec_\S+)\n/)
  first.child.kill('SIGTERM')
  await first.ended
  assert.equal(statSync(join(desk.directory, 'kept/app-secret')).mode & 0o777, 0o600)
  assert.deepEqual(readdirSync(desk.directory).sort(), ['kept', 'node_modules'])

  const hooks = createHooks({ secret, apply: (command) => command })
  t.after(() => hooks.close())
  await hooks.listen(port)
  const second = JSON.parse((await desk.start([...args, '--data', 'kept', '--json']).printed(/.*\n/))[0])
  assert.equal(second.secret, secret)
  assert.equal((await desk.clientAt(second.url).propose('signed', { timeoutMs: 60_000 })).result, 'signed')

  const withoutData = JSON.parse((await desk.start([...args, '--json']).printed(/.*\n/))[0])
  assert.match(withoutData.secret, /^whsec_/)
  assert.notEqual(withoutData.secret, secret)
})

test('dev needs --hooks for --data that has had hooks, unless APP_URL is none', async (t) => {
  const desk = await openDesk(t)
  const [port] = await freePorts(1)
  const args = [...dev, '--data', 'kept']
  const first = desk.start([...args, '--hooks', '/raft', '--app-port', `${port}`, '--json'])
  const { url, secret } = JSON.parse((await first.printed(/.*\n/))[0])
  const hooks = createHooks({ secret, apply() {}, snapshot: () => 'state', restore() {} })
  t.after(() => hooks.close())
  await hooks.listen(port)
  await desk.clientAt(url).propose(1, { timeoutMs: 60_000 })
  assert.ok((await fetch(`${url}/v1/snapshot`, { method: 'POST' })).ok)
  first.child.kill('SIGTERM')
  await first.ended
  assert.match((await desk.start(args).ended).stderr.replaceAll(/\s+/g, ' '), /If they ask for APP_URL, add --hooks/)
  await desk.start(args, { APP_URL: 'none' }).printed(/Ready\./)
})

test('dev ends with the exit code of its application, after its last line', async (t) => {
  const desk = await openDesk(t)
  const { exitCode, stdout } = await desk.start([...dev, '--', 'sh', '-c', 'printf last >&2; exit 7']).ended
  assert.equal(exitCode, 7)
  assert.match(stdout, /^app1 \| last\n(.*\n)*dev {2}\| app1 has ended with exit code 7\n/m)
})

test('Ctrl-C lets a worker finish its job, even if a shell around it ends at once', async (t) => {
  const desk = await openDesk(t)
  const application = `
    import { once } from 'node:events'
    import { setTimeout } from 'node:timers/promises'
    import { createClient } from 'raft-sidecar/client'
    const raft = createClient({ url: process.env.RAFT_SIDECAR_URL })
    const stopping = once(process, 'SIGTERM')
    const worker = raft.queue('slow').work(async () => {
      console.log('working')
      await stopping
      // Longer than the children of a program that has exited get otherwise.
      await setTimeout(1500)
      return 'finished'
    }, { stopOnSignals: false })
    const { id } = await raft.queue('slow').add(null)
    console.log(await raft.queue('slow').result(id))
    await worker.stop()`
  await writeFile(join(desk.directory, 'app.mjs'), application)
  const run = desk.start([...dev, '--', 'sh', '-c', `'${process.execPath}' app.mjs; true`])
  await run.printed(/app1 \| working/)
  run.child.kill('SIGINT')
  const { exitCode, stdout } = await run.ended
  assert.match(stdout, /^app1 \| finished$/m)
  assert.deepEqual([exitCode, desk.temporary()], [0, []])
})

test('three nodes serve their own copies while leaders are killed, and nothing survives a SIGKILL of dev', async (t) => {
  const desk = await openDesk(t)
  const application = `
    import { createHooks } from 'raft-sidecar/hooks'
    const { RAFT_NODE, RAFT_SIDECAR_URL, PORT, APP_SECRET } = process.env
    await createHooks({ secret: APP_SECRET, apply: (command) => console.log('applied', command) }).listen(Number(PORT))
    console.log(RAFT_NODE, RAFT_SIDECAR_URL, process.pid)`
  await writeFile(join(desk.directory, 'app.mjs'), application)
  const run = desk.start([
    ...dev,
    '--nodes',
    '3',
    '--kill',
    '5s',
    '--hooks',
    '/raft',
    '--',
    process.execPath,
    'app.mjs',
  ])
  const copies = await Promise.all(
    [1, 2, 3].map((n) => run.printed(new RegExp(`^app${n} \\| n${n} (\\S+) (\\d+)\n`, 'm'))),
  )
  const urls = copies.map(([, url = '']) => url)
  assert.equal(new Set(urls).size, 3)

  const [, killed] = await run.printed(/Killed the leader n(\d)/)
  await desk.clientAt(urls[Number(killed) - 1]).propose('afterwards', { wait: 'committed', timeoutMs: 120_000 })
  for (const n of [1, 2, 3]) await run.printed(new RegExp(`^app${n} \\| applied afterwards$`, 'm'))

  await run.printed(/^n\d {3}\| Became leader/m)

  run.child.kill('SIGKILL')
  await until('the deletion of the data', () => desk.temporary().length === 0)
  await until('the end of the copies', () => copies.every(([, , pid = '']) => !isAlive(pid)))
  for (const url of urls) await until(async () => (await listenError(Number(new URL(url).port))) === null)
})

/** The first process of a container may never collect a zombie. */
function isAlive(pid: string): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

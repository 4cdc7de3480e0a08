// Runs the examples of the manual that manual.test.ts cannot: commands that run until Ctrl-C, and hot reload.
// Only the ports are replaced.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { examplesOf, installInto } from '../../../tools/cluster/manual-examples.ts'

const [app = '', dev = '', enqueue = '', failover = '', watch = '', reloaded = ''] = blocksOf('docs/developing.md', 6)
const [workProgram = '', workUrl = ''] = blocksOf('docs/clients/command-line.md', 2)

/** `count` makes the test fail when a page gains a block that nothing here runs. */
function blocksOf(page: string, count: number): readonly string[] {
  const blocks = examplesOf(page).filter(
    ({ testedBy }) => testedBy === 'test/real/slow/cluster/manual-programs.test.ts',
  )
  assert.equal(blocks.length, count, page)
  return blocks.map(({ code }) => code)
}

/** A user's project, with the package installed and `app.mjs` saved. */
async function openProject(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'raft-manual-'))
  await installInto(directory)
  const save = (name: string, code: string) => writeFile(join(directory, name), code)
  await save('app.mjs', app)
  const cleanUps: (() => unknown)[] = [() => rm(directory, { recursive: true })]
  t.after(async () => {
    for (const cleanUp of cleanUps.reverse()) await cleanUp()
  })

  function shell(block: string, url = '') {
    // With `exec`, the signal at the end of the test reaches the command.
    const script = block.replace(/^(npx )?raft-sidecar /m, 'exec raft-sidecar ').replace(' dev ', ' dev --port 0 ')
    const env = { PATH: `${directory}:${process.env.PATH}`, ...(url !== '' && { RAFT_SIDECAR_URL: url }) }
    const child = spawn('bash', ['-ec', script], { cwd: directory, env, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk) => {
        output += chunk
      })
    const closed = once(child, 'close')
    cleanUps.push(() => child.kill() && closed)
    const printed = (pattern: RegExp) =>
      until(() => pattern.exec(output)).catch(() => assert.fail(`No ${pattern} in: ${output}`))
    return { printed, closed }
  }

  async function startDev(block = 'raft-sidecar dev --nodes 1') {
    const { printed } = shell(block)
    const [, url = ''] = await printed(/The dashboard is at (\S+)\n/)
    const client = createClient({ url, onError: () => {} })
    cleanUps.push(() => client.close())
    const mails = client.queue('mails')
    const resultOf = async (data: unknown) => await mails.result((await mails.add(data)).id, { timeoutMs: 60_000 })
    return { url, printed, client, mails, resultOf }
  }

  /** Each file is evaluated once, so a new name does what a development server does to a changed module. */
  async function evaluate(name: string, code: string, url: string) {
    await save(name, code)
    process.env.RAFT_SIDECAR_URL = url
    const module = await import(pathToFileURL(join(directory, name)).href)
    cleanUps.push(() => module.raft?.close())
  }
  return { save, shell, startDev, evaluate }
}

test('dev runs the worker of docs/developing.md, and enqueue prints its result', async (t) => {
  const { shell, startDev } = await openProject(t)
  const { url } = await startDev(dev)
  const { printed, closed } = shell(enqueue, url)
  assert.deepEqual(await closed, [0, null])
  const [output] = await printed(/^.+$/s)
  assert.equal(output, examplesOf('docs/developing.md').find(({ code }) => code === enqueue)?.output)
})

test('jobs keep running after dev has killed the leader', async (t) => {
  const { printed, resultOf } = await (await openProject(t)).startDev(failover)
  await printed(/Killed the leader/)
  assert.equal(await resultOf('Ada'), 'Hello, Ada')
})

test('under node --watch, the new code takes over a running job, which loses no attempt', async (t) => {
  const { save, startDev } = await openProject(t)
  await save('app.mjs', app.replace('(job) =>', "(job) => job.data === 'slow' ? new Promise(() => {}) :"))
  const { mails, resultOf } = await startDev(watch)
  assert.equal(await resultOf('Ada'), 'Hello, Ada')
  const { id } = await mails.add('slow', { attempts: 1 })
  await until(async () => (await mails.get(id))?.state === 'running')

  await save('app.mjs', app.replace('Hello', 'Goodbye'))
  assert.equal(await mails.result(id, { timeoutMs: 60_000 }), 'Goodbye, slow')
})

test('a module that is evaluated again in one process keeps one session and one worker, with the new code', async (t) => {
  const { startDev, evaluate } = await openProject(t)
  const { url, client, mails, resultOf } = await startDev()
  await evaluate('first.mjs', reloaded, url)
  assert.equal(await resultOf('Ada'), 'Hello, Ada')

  await evaluate('second.mjs', reloaded.replace('Hello', 'Goodbye'), url)
  const results = await Promise.all(Array.from({ length: 10 }, () => resultOf('Ada')))
  assert.deepEqual(new Set(results), new Set(['Goodbye, Ada']))
  assert.deepEqual([(await client.sessions()).length, (await mails.info()).slots], [1, 1])
})

test('work runs the script of docs/clients/command-line.md for a job', async (t) => {
  const { shell, startDev } = await openProject(t)
  const { url, resultOf } = await startDev()
  shell(workProgram, url)
  assert.equal(await resultOf({ to: 'ada' }), 'sent {"to":"ada"} in attempt 1')
})

test('work posts a job to the URL of docs/clients/command-line.md', async (t) => {
  const { shell, startDev } = await openProject(t)
  const { url, resultOf } = await startDev()
  const server = createServer(async (request, response) => response.end(`${request.url} got ${await text(request)}`))
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  shell(workUrl.replace('8080', String((server.address() as AddressInfo).port)), url)
  assert.equal(await resultOf({ to: 'ada' }), '/mail got {"to":"ada"}')
})

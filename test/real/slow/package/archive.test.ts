// Unpacks the archive with the real runtime, and uses it as on a machine that has no other program.

import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { writeArchive } from '../../../../scripts/package/archive.ts'
import { inspectRuntime } from '../../../../scripts/package/runtime.ts'
import { createClient, type Status } from '../../../../src/js/client/client.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { licensedNode } from '../../../tools/licensed-node.ts'

const run = promisify(execFile)

test('three nodes run from the archive with an empty PATH, and survive the loss of its files', async (t) => {
  const runtime = await licensedNode(await temporaryDirectory(t))
    .then(inspectRuntime)
    .catch((error: Error) => t.skip(error.message))
  if (runtime === undefined) return
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar archive-'))
  const nodes: ChildProcess[] = []
  const ports = await freePorts(6)
  const apis = ports.slice(3).map((port) => `127.0.0.1:${port}`)
  const client = createClient({ url: `http://${apis[0]}`, onError() {} })
  t.after(async () => {
    await client.close()
    await Promise.all(nodes.map((node) => node.kill('SIGKILL') && once(node, 'exit')))
    await rm(directory, { recursive: true })
  })
  const archive = await writeArchive({ runtime, directory, timeS: 0, gzipLevel: 1 })
  await run('tar', ['-xf', archive], { cwd: directory })
  const unpacked = archive.replace('.tar.gz', '')
  const program = join(directory, 'link')
  await symlink(join(unpacked, 'bin/raft-sidecar'), program)

  const ids = ['n1', 'n2', 'n3']
  const MEMBERS = ids.map((id, at) => `${id}=127.0.0.1:${ports[at]}`).join()
  for (const [at, id] of ids.entries()) {
    const env = { PATH: '', NODE_ID: id, MEMBERS, DATA_DIR: id, API_LISTEN: apis[at] }
    nodes.push(spawn(program, ['run'], { cwd: directory, env, stdio: 'ignore' }))
  }
  const command = async (at: number, ...words: readonly string[]) =>
    (await run(program, words, { cwd: directory, env: { PATH: '', API_LISTEN: apis[at] } })).stdout
  const isKnown = ({ members }: Status) => members.every(({ report }) => report?.runtime === runtime.version)
  await until('n1 to know the runtime of each member', () => client.status().then(isKnown, () => false))

  await command(0, 'set', 'greeting', 'hello', '--timeout', '60s')
  assert.equal(await command(2, 'get', 'greeting', '--timeout', '60s'), '"hello"\n')
  client.queue('greetings').work(({ data }) => `Hello, ${data}`)
  assert.equal(await command(1, 'enqueue', 'greetings', 'Ada', '--wait'), '"Hello, Ada"\n')

  // No request has needed the dashboard or the words for a schedule yet.
  const page = await readFile(join(unpacked, 'dist/dashboard.html'), 'utf8')
  await rm(unpacked, { recursive: true })
  await client.schedule('nightly', { cron: '0 3 * * *', job: { queue: 'greetings', data: 'Bob' } })
  assert.match(await (await fetch(`http://${apis[0]}/v1/schedules?words=true`)).text(), /At 03:00/)
  assert.ok((await (await fetch(`http://${apis[0]}/`)).text()) === page)
})

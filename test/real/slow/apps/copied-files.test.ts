// Users have copied raft_sidecar.py and raft_sidecar.go from an earlier release. These files must work with today's
// node. They come from the history, together with that release's examples and the programs that use every call.

import assert from 'node:assert/strict'
import { execFile, spawn, spawnSync } from 'node:child_process'
import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { ServiceProcess, whyNoGo, whyNoPython } from '../../../tools/apps/service-process.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'

type Command = readonly [string, ...string[]]

/** The last release that offered the two files. */
const commit = 'bc0b930'
const whyNoCommit =
  spawnSync('git', ['cat-file', '-e', commit], { cwd: project }).status !== 0 &&
  `needs the commit ${commit} in the history`
const run = promisify(execFile)

/** Returns the folder test/apps of that release. */
async function unpack(t: TestContext): Promise<string> {
  const directory = await temporaryDirectory(t)
  await run('git', ['archive', '--output', join(directory, 'apps.tar'), commit, 'test/apps'], { cwd: project })
  await run('tar', ['-xf', 'apps.tar'], { cwd: directory })
  return join(directory, 'test/apps')
}

/** Starts a node with the example as its application, and checks keys, jobs and locks. Returns the example. */
async function useNode(t: TestContext, example: Command, [program, ...script]: Command): Promise<ServiceProcess> {
  const [port = 0] = await freePorts(1)
  const secrets = `whsec_${Buffer.from('of the copied files of users').toString('base64')}`
  const env = () => ({ APP_URL: `http://127.0.0.1:${port}/raft`, APP_SECRET: secrets })
  const cluster = await ClusterProcesses.start({ size: 1, env })
  t.after(() => cluster.close())
  const url = cluster.get('n1').apiUrl
  const [service] = await Promise.all([
    ServiceProcess.start(t, example, { port, sidecarUrl: url, secrets }),
    cluster.serve(),
  ])
  const raft = createClient({ url })
  t.after(() => raft.close())

  function start(task: string): (...expected: string[]) => Promise<void> {
    const child = spawn(program, [...script, url, task, task, ''], { stdio: ['pipe', 'pipe', 'inherit'] })
    t.after(() => child.kill('SIGKILL'))
    const lines: string[] = []
    createInterface(child.stdout).on('line', (line) => lines.push(line))
    return async (...expected) => {
      await until(`${expected.length} lines of the task ${task}`, () => lines.length >= expected.length)
      assert.deepEqual(lines, expected)
    }
  }

  const [storeSays, lockSays] = [start('store'), start('lock'), start('work')]
  await storeSays('true 2', 'false 0', 'a b&c', 'true false', 'keys 0', 'keys 1', 'keys 0')
  assert.equal((await raft.queue('store').get('a b&c'))?.priority, -3)

  await lockSays('held true')
  await raft.revokeLock('lock')
  await lockSays('held true', 'lost')

  const queue = raft.queue('work')
  for (const id of ['again', 'never']) await queue.add(id, { id, name: 'a-later-option' })
  assert.equal(await queue.result('again'), 'again')
  assert.equal((await raft.kv.get('work/again'))?.value, 2)
  await assert.rejects(queue.result('never'), /hopeless/)
  return service
}

describe('the files that users have copied', { concurrency: 2, skip: whyNoCommit }, () => {
  it('raft_sidecar.py still uses keys, jobs, locks and hooks', { skip: whyNoPython() }, async (t) => {
    const apps = await unpack(t)
    const inventory = ['python3', join(apps, 'python/inventory.py'), '--database', join(apps, 'inventory.db')] as const
    const service = await useNode(t, inventory, ['python3', join(apps, 'drivers/driver.py')])
    assert.deepEqual((await service.post('/articles/bolt/receive', { quantity: 5 })).body, { ok: true, stock: 5 })
  })

  it('raft_sidecar.go still uses keys, jobs, locks and hooks', { skip: whyNoGo() }, async (t) => {
    const apps = await unpack(t)
    const cwd = join(apps, 'go')
    await copyFile(join(apps, 'drivers/driver.go'), join(cwd, 'driver.go'))
    for (const file of ['limiter.go', 'driver.go']) await run('go', ['build', file, 'raft_sidecar.go'], { cwd })
    const service = await useNode(t, [join(cwd, 'limiter')], [join(cwd, 'driver')])
    assert.equal((await service.post('/calls/ada')).status, 200)
    assert.deepEqual((await service.get('/calls')).body, { ada: 1 })
  })
})

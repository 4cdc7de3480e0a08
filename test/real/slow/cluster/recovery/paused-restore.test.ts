// `verify` says what a backup holds. After a restore, nothing runs until a person resumes it.

import assert from 'node:assert/strict'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses, type Status } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { floorVersion } from '../../../../../src/common/cluster-version.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { prepareCase } from '../../../../tools/recorded/cases.ts'

const beat = { every: '100ms', job: { queue: 'beats' } } as const

test('a restore of a backup of this release begins paused', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 1 })
  t.after(() => cluster.close())
  await writeBackup(cluster)
  await restorePaused(t, cluster)
})

for (const release of ['0.6', '0.7'])
  test(`a restore of a backup of release ${release} begins paused`, async (t) =>
    restorePaused(t, await prepareCase(t, `${release}-backup-to-pause`)))

test('a restore without queues and schedules says nothing of a pause, and later ones run', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 1 })
  const sidecar = cluster.get('n1')
  const client = createClient({ url: sidecar.apiUrl })
  t.after(() => client.close().finally(() => cluster.close()))
  await cluster.serve()
  await client.kv.set('price', 1)
  const backup = join(cluster.directory, 'backup')
  assert.equal((await runAt(sidecar.apiUrl, ['snapshot', backup])).exitCode, 0)
  await cluster.kill('n1')
  const { exitCode, out, error } = await command(sidecar, 'restore', backup, '--replace', '--paused')
  assert.equal(exitCode, 0, error)
  assert.doesNotMatch(out + error, /paused|resume/)
  cluster.start('n1')
  await cluster.serve()
  let runs = 0
  client.queue('beats').work(() => void runs++)
  await client.schedule('beat', beat)
  await until('a job of the new schedule', () => runs > 0)
  assert.doesNotMatch((await runAt(sidecar.apiUrl, ['why'])).stdout, /paused|resume/)
})

test('the status advises a retry only of jobs that have failed since the restore', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 1 })
  const sidecar = cluster.get('n1')
  const client = createClient({ url: sidecar.apiUrl })
  t.after(() => client.close().finally(() => cluster.close()))
  const orders = client.queue('orders')
  async function fail(id: string): Promise<void> {
    const worker = orders.work(() => assert.fail('out of stock'), { onError() {} })
    await orders.add(1, { id, attempts: 1 })
    await assert.rejects(orders.result(id), { code: 'job-failed' })
    await worker.stop()
  }
  async function advises(advice: RegExp, actions: readonly string[]): Promise<void> {
    for (const path of ['status', 'queues/orders/diagnosis']) {
      const { problems } = (await (await fetch(`${sidecar.apiUrl}/v1/${path}`)).json()) as Status
      const { next, remedies } = problems.find(({ name }) => name === 'jobs-failed') ?? assert.fail(path)
      assert.match(String(next), advice)
      assert.deepEqual(
        remedies?.map(({ action }) => action),
        actions,
      )
    }
  }

  await cluster.serve()
  await fail('before')
  await advises(/retry orders --all/, ['show-jobs', 'retry-failed'])
  const backup = join(cluster.directory, 'backup')
  assert.equal((await runAt(sidecar.apiUrl, ['snapshot', backup])).exitCode, 0)
  await cluster.kill('n1')
  // The repeat has no flag, and must leave the queue running.
  const restoring = ['restore', backup, '--replace', '--keep-as', 'old-20510101T000000Z']
  assert.equal((await command(sidecar, ...restoring, '--no-paused')).exitCode, 0)
  assert.match((await command(sidecar, ...restoring)).out, /^Nothing was changed/)
  cluster.start('n1')
  await cluster.serve()

  await fail('after')
  await advises(/check your own records\.$/, ['show-jobs'])
  await orders.remove('before')
  await advises(/retry orders --all/, ['show-jobs', 'retry-failed'])
})

/** A node with the queues `mails` and `held` and the schedules `beat` and `held`. A user has paused both `held`. */
async function withQueues(t: TestContext) {
  const cluster = await ClusterProcesses.start({ size: 1 })
  const sidecar = cluster.get('n1')
  const client = createClient({ url: sidecar.apiUrl })
  t.after(() => client.close().finally(() => cluster.close()))
  await cluster.serve()
  for (const name of ['mails', 'held']) await client.queue(name).add(1, { id: 'old' })
  for (const name of ['beat', 'held']) await client.schedule(name, { every: '1h', command: 'tick' })
  await client.queue('held').configure({ paused: true })
  await client.pauseSchedule('held')
  return {
    client,
    dataDir: sidecar.dataDir,
    async backUp(name: string): Promise<string> {
      const path = join(cluster.directory, name)
      assert.equal((await runAt(sidecar.apiUrl, ['snapshot', path])).exitCode, 0)
      return path
    },
    /** Runs the command while the node is stopped, and returns its output. */
    async replace(...words: string[]): Promise<string> {
      await cluster.kill('n1')
      const { exitCode, out, error } = await command(sidecar, ...words, '--replace')
      assert.equal(exitCode, 0, error)
      cluster.start('n1')
      await cluster.serve()
      return out
    },
    async paused(): Promise<readonly string[]> {
      const queues = (await client.queues()).filter(({ settings }) => settings.paused)
      const schedules = (await Array.fromAsync(client.schedules())).filter(({ isPaused }) => isPaused)
      return [...queues, ...schedules].map(({ name }) => name).sort()
    },
  }
}

test('an undo begins paused, and a recovery from the current files does not', async (t) => {
  const { client, dataDir, backUp, replace, paused } = await withQueues(t)
  await replace('restore', await backUp('backup'), '--no-paused')
  const old = (await readdir(dataDir)).find((name) => name.startsWith('old-')) as string
  assert.doesNotMatch(await replace('recover', dataDir, '--accept-loss'), /paused|resume/)
  assert.deepEqual(await paused(), ['held', 'held'])
  assert.match(await replace('recover', join(dataDir, old), '--accept-loss'), /begin paused.*`raft-sidecar resume`/)
  assert.deepEqual(await paused(), ['beat', 'held', 'held', 'mails'])
  await client.resumeAll()
  assert.deepEqual(await paused(), ['held', 'held'])
})

test('--no-paused ends the pause of an earlier restore, and a recovery keeps it', async (t) => {
  const { dataDir, backUp, replace, paused } = await withQueues(t)
  await replace('restore', await backUp('first'))
  await replace('recover', dataDir, '--accept-loss')
  assert.deepEqual(await paused(), ['beat', 'held', 'held', 'mails'])
  await replace('restore', await backUp('second'), '--no-paused')
  assert.deepEqual(await paused(), ['held', 'held'])
})

/** The recorded backups were written in the same way. */
async function writeBackup(cluster: ClusterProcesses): Promise<void> {
  const sidecar = cluster.get('n1')
  const old = createClient({ url: sidecar.apiUrl })
  await cluster.serve()
  for (const name of ['mails', 'bills', 'held']) await old.queue(name).add(1, { id: 'old' })
  await old.queue('held').configure({ paused: true })
  const orders = old.queue('bills')
  await orders.update('old', { delay: '1d' })
  const worker = orders.work((_, { waitFor }) => waitFor('paid', { timeout: '1d' }))
  for (const id of ['paid', 'unpaid', 'shipped']) await orders.add(1, { id })
  await until('all waits', async () => (await orders.count({ state: 'delayed' })) === 4)
  await worker.stop()
  await orders.runAllNow({ state: 'delayed' })
  await old.schedule('beat', beat)
  await old.schedule('tick', { every: '100ms', command: 'tick' })
  await until('the first beat', async () => (await old.queue('beats').info()).waiting > 0)
  await old.close()
  const { exitCode, stdout, stderr } = await runAt(sidecar.apiUrl, ['snapshot', join(cluster.directory, 'backup')])
  assert.equal(exitCode, 0, stderr)
  assert.doesNotMatch(stdout, /may not show/)
  await cluster.kill('n1')
  await rm(sidecar.dataDir, { recursive: true })
}

async function restorePaused(t: TestContext, cluster: ClusterProcesses): Promise<void> {
  const sidecar = cluster.get('n1')
  const backup = join(cluster.directory, 'backup')
  const client = createClient({ url: sidecar.apiUrl })
  t.after(() => client.close())
  async function ok(...args: string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await runAt(sidecar.apiUrl, args)
    assert.equal(exitCode, 0, stderr)
    return stdout
  }
  const lastRuns = async () => {
    const runs: Record<string, string | null> = {}
    for await (const { name, last } of client.schedules()) runs[name] = last
    return runs
  }

  const verified = JSON.parse(await ok('verify', backup, '--json'))
  const waiting = Object.fromEntries(
    verified.queues.map(({ name, jobs }: { name: string; jobs: { waiting: number } }) => [name, jobs.waiting]),
  )
  assert.deepEqual([verified.schedules, verified.members, waiting.mails], [2, ['n1'], 1])
  assert.match(await ok('verify', backup), /is intact.*^held \(paused\) +1 /ms)
  const restored = await command(sidecar, 'restore', backup)
  assert.equal(restored.exitCode, 0, restored.error)
  assert.match(restored.out, /begin paused.*`raft-sidecar resume`/)
  const floorThenPause = new RegExp(`"op":"version","version":${floorVersion}}\\n.*"op":"pause-all"`)
  assert.match(await ok('log', 'dump', sidecar.dataDir), floorThenPause)
  cluster.start('n1')
  await cluster.serve()

  // The application starts as always. A new schedule shows that due times would have run by now.
  const ran: string[] = []
  for (const name of ['mails', 'bills', 'held', 'new'])
    client.queue(name).work(({ id }) => void (id.endsWith('paid') || ran.push(name)))
  const before = await lastRuns()
  await client.schedule('beat', beat)
  await client.schedule('new', { every: '300ms', job: { queue: 'new' } })
  await until('two jobs of the new schedule', () => ran.length >= 2)
  await client.unschedule('new')
  const ofBackup = () => ran.filter((name) => name !== 'new')
  assert.deepEqual([ofBackup(), await lastRuns()], [[], before])
  assert.equal((await client.queue('beats').info()).waiting, waiting.beats)
  assert.match(await ok('why'), /3 queues and 2 schedules are paused since a restore/)
  assert.deepEqual(
    (await ok('resume')).match(/^(queue|schedule) +\w+/gm)?.map((line) => line.split(' ').at(-1)),
    [...['beats', 'bills', 'mails'], ...['beat', 'tick']],
  )

  // In this order, a repeated webhook of a workflow that has finished since the backup is not late.
  assert.match(await ok('send', 'bills', 'shipped', 'paid'), /^accepted/)
  await ok('cancel', 'bills', 'shipped')
  assert.match(await ok('send', 'bills', 'shipped', 'paid'), /^duplicate/)

  assert.match(await ok('send', 'bills', 'paid', 'paid'), /^accepted/)
  assert.match(
    await ok('resume'),
    /These waits time out .*\nAfter that, cancel .*\nQUEUE .*\nbills +unpaid +paid +\S+Z\n$/,
  )

  await ok('resume', '--queue', 'mails')
  await ok('resume', '--schedule', 'tick')
  await until('the mail and a tick', async () => ofBackup().length > 0 && (await lastRuns()).tick !== before.tick)
  assert.deepEqual([ofBackup(), (await lastRuns()).beat], [['mails'], before.beat])
  assert.equal((await runAt(sidecar.apiUrl, ['resume', '--schedule', 'tick'])).exitCode, 4)

  assert.match(await ok('resume', '--all'), /^Resumed 3 queues and schedules\n\nThese waits time out now.*unpaid/s)
  await until('the bill and a beat', async () => ofBackup().length > 1 && (await lastRuns()).beat !== before.beat)
  assert.deepEqual([ofBackup(), (await client.queue('held').info()).settings.paused], [['mails', 'bills'], true])
  assert.doesNotMatch(await ok('why'), /since a restore/)
  await client.close()
}

// Real processes go back to a time inside their data directories, as the runbook does it.

import assert from 'node:assert/strict'
import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { after, before, test } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { loadDirectoryConfig } from '../../../../../src/server/config/config.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'

let cluster: ClusterProcesses
let n1: SidecarProcess
let n2: SidecarProcess
let backups: string
/** For each value of the key, a time at which it had that value. */
const times = new Map<string, string>()

before(async () => {
  cluster = await ClusterProcesses.start({ size: 2 })
  await cluster.serve()
  n1 = cluster.get('n1')
  n2 = cluster.get('n2')
  backups = join(n1.dataDir, 'backups')
  await mkdir(backups)
  await writeHistory('early', 'middle', 'late', 'wrong')
})
after(() => cluster.close())

function run({ env, apiUrl }: SidecarProcess, ...words: string[]) {
  return runAt(apiUrl, words, { directoryConfig: async () => loadDirectoryConfig(env, cluster.directory) })
}

async function succeeds(node: SidecarProcess, ...words: string[]) {
  const { exitCode, stdout, stderr } = await run(node, ...words, '--json')
  assert.equal(exitCode, 0, stdout + stderr)
  return { ...JSON.parse(stdout), stderr }
}

function call({ id, apiUrl }: SidecarProcess, request: RequestInit = {}): Promise<string> {
  return until(`${id} to answer`, async () => {
    const response = await fetch(`${apiUrl}/v1/kv/price?timeout=2s`, request).catch(() => null)
    return response?.ok ? await response.text() : null
  })
}

/** Takes a backup, writes the values, and stops all nodes. */
async function writeHistory(...values: readonly string[]): Promise<void> {
  await call(n1, { method: 'PUT', body: 'first' })
  await succeeds(n1, 'snapshot', backups, '--keep', '9')
  for (const body of values) {
    await call(n1, { method: 'PUT', body })
    const time = await lastTime()
    times.set(body, time)
    await until('the time of the log to advance', async () => {
      await call(n1, { method: 'PUT', body })
      return (await lastTime()) > time
    })
  }
  await stop()
}

async function lastTime(): Promise<string> {
  const index = String((await cluster.status('n1'))?.commitIndex)
  return until('the entry to be on the disk', async () => {
    const { stdout } = await run(n1, 'log', 'dump', n1.dataDir, '--from', index, '--json')
    return /"type":"entry".*?"timestamp":"(.*?)"/.exec(stdout)?.[1] ?? null
  })
}

async function takeToken(lock: string): Promise<number> {
  const client = createClient({ url: n1.apiUrl })
  return await client.lock(lock, ({ fencingToken }) => fencingToken).finally(() => client.close())
}

const stop = () => Promise.all([n1, n2].map(({ id }) => cluster.kill(id, 'SIGTERM')))
const restore = (value: string) => succeeds(n1, 'restore', backups, '--replace', '--until', String(times.get(value)))
const namesOf = async ({ dataDir }: SidecarProcess) => (await readdir(dataDir)).filter((name) => !/^owner-/.test(name))

async function startsWith(value: string, ...nodes: readonly SidecarProcess[]): Promise<void> {
  for (const { id } of nodes) cluster.start(id)
  for (const node of nodes) assert.match(await call(node), new RegExp(value))
}

test('a refused command moves no file', async () => {
  const names = await namesOf(n1)
  const backup = join(backups, String((await readdir(backups))[0]))
  const renamed = { ...n1, env: { ...n1.env, CLUSTER: 'other' } }
  assert.match((await run(renamed, 'restore', backup, '--replace')).stderr, /not from the cluster other/)
  assert.match((await run(n1, 'restore', backups, '--replace', '--until', '1')).stderr, /Cannot go back/)
  const { stdout, stderr } = await run(n1, 'restore', backups, '--replace', '--dry-run')
  assert.match(stdout + stderr, /also those in this node's current files/)
  assert.match((await run(n1, 'restore', backups, '--replace', '--until', '2100-01-01 10:00Z')).stderr, /the future/)
  assert.match((await run(n1, 'recover', n1.dataDir, '--replace')).stdout, /Nothing was changed/)
  assert.match((await run(n1, 'recover', n1.dataDir, '--accept-loss')).stderr, /either a new data directory or/)
  assert.match((await run(n1, 'restore', backup, '--keep-as', 'old-20510101T000000Z')).stderr, /needs --replace/)
  assert.match((await run(n1, 'reset', '--undo')).stderr, /no command was interrupted.*has no old files/)
  assert.match((await run({ ...n1, env: {} }, 'reset')).stderr, /add --instance NAME/)
  assert.deepEqual(await namesOf(n1), names)
})

test('nodes that were all reset found no cluster, and the advice of a refused undo brings their data back', async () => {
  await succeeds(n1, 'reset')
  const { oldDirectory } = await succeeds(n2, 'reset')
  assert.deepEqual(await namesOf(n2), ['join-only', basename(oldDirectory)])
  for (const { id } of [n1, n2]) cluster.start(id)
  await until('n1 to wait although n2 answers', async () => {
    const response = await fetch(`${n1.apiUrl}/v1/status`).catch(() => null)
    return /was reset.*n2 \(it has no cluster either\)/.test((await response?.text()) ?? '')
  })
  assert.equal((await run(n1, 'reset')).exitCode, 75)
  await stop()
  await succeeds(n2, 'reset')
  const names = await namesOf(n2)
  const { exitCode, stderr } = await run(n2, 'reset', '--undo')
  assert.deepEqual([exitCode, await namesOf(n2)], [65, names])
  // The second reset has left an old directory without data.
  const commands = [...stderr.matchAll(/`raft-sidecar (recover .*?)`/g)].map(([, words]) => String(words))
  assert.deepEqual(commands, [`recover ${oldDirectory} --replace --accept-loss`])
  await succeeds(n2, ...String(commands[0]).split(' '))
  await startsWith('wrong', n1, n2)
  await stop()
})

test('a node does not take a half-replaced directory for an empty one', async () => {
  const { oldDirectory } = await succeeds(n2, 'reset')
  const marker = { from: 'replacing-files', to: basename(oldDirectory), areOldFilesOut: true }
  await writeFile(join(n2.dataDir, 'replacing'), JSON.stringify(marker))
  await writeFile(join(n2.dataDir, 'restoring'), '')
  cluster.start('n2')
  assert.equal(await cluster.exit('n2'), 65)
  await succeeds(n2, 'reset', '--undo', oldDirectory)
  assert.ok((await namesOf(n2)).includes('metafile'))
  // The rollback of one command must not pass for the undo of an earlier one.
  const earlier = (await namesOf(n2)).find((name) => name.startsWith('old-')) as string
  await writeFile(join(n2.dataDir, 'replacing'), JSON.stringify({ ...marker, areOldFilesOut: false }))
  const { exitCode, stderr } = await run(n2, 'reset', '--undo', earlier, '--instance', 'orders')
  assert.equal(exitCode, 65)
  assert.match(stderr, new RegExp(`it has finished.*\`raft-sidecar-install orders --recover ${earlier} --accept`, 's'))
  // A log continues only a backup of its own cluster.
  await startsWith('wrong', n1, n2)
  await writeHistory('early', 'middle', 'late', 'wrong')
})

test('each further restore finds the log that holds its time', async () => {
  const first = await restore('middle')
  assert.match(first.stderr, /Keeps every write .*\nLoses .*will be kept in /s)
  assert.equal((await restore('middle')).index, first.index)
  await succeeds(n2, 'reset')
  await startsWith('middle', n2, n1)
  await writeHistory('restored', 'wrong again')
  for (const value of ['restored', 'early', 'late']) {
    await restore(value)
    await startsWith(value, n1)
    await stop()
  }
  await succeeds(n1, 'recover', first.oldDirectory, '--replace', '--accept-loss')
  await startsWith('wrong(?! again)', n1)
})

test('a repeat with the same name keeps the new writes, and an undo keeps the fencing tokens rising', async () => {
  await succeeds(n2, 'reset')
  await startsWith('wrong', n2)
  const tokens = [await takeToken('first')]
  await writeHistory('wanted', 'regretted')
  const name = 'old-20510101T000000Z'
  const restoring = ['restore', backups, '--replace', '--until', String(times.get('wanted')), '--keep-as']
  for (const wrong of ['yesterday', 'old-20510231T000000Z', 'old-20200101T000000Z', 'old-99991231T235959Z'])
    assert.match((await run(n1, ...restoring, wrong)).stderr, /Nothing was changed. Give a new name/)
  for (const value of ['wanted', 'since']) {
    for (const more of [['--dry-run'], []]) await succeeds(n1, ...restoring, name, ...more)
    assert.equal((await succeeds(n2, 'reset', '--keep-as', name)).oldDirectory, join(n2.dataDir, name))
    await startsWith(value, n1, n2)
    await call(n1, { method: 'PUT', body: 'since' })
    tokens.push(await takeToken(value))
    assert.match((await run(n1, 'reset', '--list')).stdout, /current files +in use/)
    await stop()
  }
  assert.match((await run(n1, 'reset', '--keep-as', name)).stderr, /another command has used that name/)
  assert.match((await run(n2, ...restoring, name)).stderr, /another command has used that name/)
  for (const other of [
    ['recover', n1.dataDir, '--accept-loss'],
    ['restore', backups, '--until', String(times.get('regretted'))],
  ])
    assert.match((await run(n1, ...other, '--replace', '--keep-as', name)).stderr, /`restore --until .*` has used that/)

  const [restored, old] = (await succeeds(n1, 'reset', '--list')).directories
  assert.equal(old.name, name)
  assert.ok(old.timestamp > String(times.get('regretted')) && old.last.index < restored.after)
  const refused = await run(n1, 'reset', '--undo', name)
  assert.deepEqual(
    [refused.exitCode, refused.stderr.includes(`recover ${join(n1.dataDir, name)} --replace`)],
    [65, true],
  )
  assert.deepEqual((await succeeds(n1, 'reset', '--list')).directories[0], restored)

  const undoing = ['--replace', '--accept-loss', '--keep-as', 'old-20510101T000009Z']
  assert.match((await succeeds(n2, 'recover', join(n2.dataDir, name), ...undoing)).stderr, /lacks everything that was/)
  assert.equal((await succeeds(n2, 'recover', join(n2.dataDir, name), ...undoing)).repeated, true)
  assert.match((await run(n2, 'recover', n2.dataDir, ...undoing)).stderr, /`recover old-.*` has used that name/)
  await succeeds(n1, 'reset')
  await startsWith('regretted', n1, n2)
  tokens.push(await takeToken('last'))
  assert.deepEqual(
    tokens,
    [...new Set(tokens)].sort((a, b) => a - b),
  )
})

test('a repeated undo keeps the new writes, also after a later command, unless it has a new name', async () => {
  await stop()
  const { oldDirectory } = await succeeds(n1, 'reset')
  await succeeds(n2, 'reset')
  const undoing = ['recover', oldDirectory, '--replace', '--accept-loss']
  async function isRefused(): Promise<string> {
    const names = await namesOf(n1)
    const { exitCode, stderr } = await run(n1, ...undoing)
    assert.deepEqual([exitCode, await namesOf(n1)], [65, names])
    return /has already gone back.*--keep-as (old-\w+)/s.exec(stderr)?.[1] ?? assert.fail(stderr)
  }
  assert.equal((await succeeds(n1, ...undoing)).paused, undefined, 'there is nothing to pause')
  await startsWith('regretted', n1)
  await call(n1, { method: 'PUT', body: 'after the undo' })
  await cluster.kill('n1', 'SIGTERM')
  await isRefused()
  await succeeds(n1, 'recover', n1.dataDir, '--replace', '--accept-loss')
  const name = await isRefused()
  await startsWith('after the undo', n1)
  await cluster.kill('n1', 'SIGTERM')
  await succeeds(n1, ...undoing, '--keep-as', name)
  await startsWith('regretted', n1, n2)
})

test('the list names a damaged old directory and an empty one, beside the others', async () => {
  await stop()
  const { oldDirectory } = await succeeds(n2, 'reset')
  await writeFile(join(oldDirectory, 'metafile'), 'damaged')
  const { stdout } = await run(n2, 'reset', '--list')
  assert.match(stdout, /current files +no data\n +old-\w+ +cannot be read: .*metafile.*\n +old-\w+ +through entry/)
})

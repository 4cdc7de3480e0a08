// The life of one backup directory with its log, beside a real node with a listener. Each test continues the last.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, readdir, rename, rm, statfs, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { after, before, test } from 'node:test'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { cliExitCodes } from '../../../../../src/cli/exit-codes.ts'
import { temporaryEnding } from '../../../../../src/server/storage/disk/disk.ts'
import { namesIn, ready, run, succeed, unbrokenSpan } from '../../../../tools/cluster/backup-operator.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'

let cluster: ClusterProcesses
let node: SidecarProcess
let listener: Awaited<ReturnType<typeof startServer>>
let backups: string
let rows: { readonly index: number; readonly command: string }[] = []

before(async () => {
  listener = await startServer((_request, body, response) => {
    const { after, commands } = JSON.parse(String(body))
    const position = rows.at(-1)?.index ?? 0
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    rows.push(...commands.map(({ index, command }) => ({ index, command })))
    return response.end()
  })
  const { bavail, blocks } = await statfs(tmpdir())
  cluster = await ClusterProcesses.start({
    size: 1,
    // A node keeps past segments only while a fifth of its disk is free.
    parentDir: bavail > blocks / 4 ? tmpdir() : '/dev/shm',
    env: () => ({ APP_WEBHOOK_URL: listener.url, MAX_LOG_ENTRIES: '0' }),
  })
  node = cluster.get('n1')
  backups = join(cluster.directory, 'my backups/')
  await mkdir(backups)
  await ready(cluster, 'n1')
})
after(() => cluster.close().finally(() => listener.stop()))

const unfinishedName = `${'1'.repeat(16)}-${'2'.repeat(16)}.log${temporaryEnding}`
const snapshots = () => namesIn(backups, '.snapshot')
const logOnly = () => succeed(node, 'snapshot', backups, '--log-only')
const anHourPasses = () => utimes(join(backups, '.last-whole-backup'), 0, Date.now() / 1000 - 3601)

async function backUp(keep = 48): Promise<{ index: number; entries: number | null }> {
  return JSON.parse(await succeed(node, 'snapshot', backups, '--keep', String(keep), '--with-log', '--json'))
}

async function backupWarnings(): Promise<readonly string[]> {
  const { problems } = await (await fetch(`${node.apiUrl}/v1/status`)).json()
  return problems.map(({ name }) => name).filter((name: string) => /^(backup-|began-empty)/.test(name))
}

async function order(text: string): Promise<number> {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(text) }
  const response = await fetch(`${node.apiUrl}/v1/commands?wait=delivered&timeout=60s`, request)
  const answer = await response.json()
  assert.equal(response.status, 200, JSON.stringify(answer))
  return answer.index
}

async function whileStopped(work: () => Promise<unknown>): Promise<void> {
  await cluster.kill('n1', 'SIGTERM')
  await work()
  cluster.start('n1')
  await ready(cluster, 'n1')
}

/** The next --log-only adds a whole backup and deletes none, and the one after it continues that backup. */
async function takesWholeBackup(): Promise<void> {
  const earlier = await snapshots()
  assert.match(await succeed(node, 'snapshot', backups, '--log-only', '--keep', '1'), /takes a whole one/)
  await succeed(node, 'set', 'counter', String(earlier.length))
  assert.match(await logOnly(), /^Saved [1-9]\d* entries/)
  assert.deepEqual((await snapshots()).slice(0, -1), earlier)
}

test('the flags name what they lack', async () => {
  for (const [exitCode, message, ...words] of [
    [cliExitCodes.usage, /need a directory/, '--log-only'],
    [cliExitCodes.usage, /need a directory/, '', '--log-only'],
    [cliExitCodes.usage, /needs --keep/, backups, '--with-log'],
    [74, /missing does not exist/, join(backups, 'missing'), '--log-only'],
  ] as const) {
    const outcome = await run(node, 'snapshot', ...words)
    assert.match(outcome.stderr, message)
    assert.equal(outcome.exitCode, exitCode)
  }
})

test('the log leads from each backup to the next, and on to the last acknowledged command', async () => {
  await order('a')
  const first = await backUp()
  assert.equal(first.entries, null)
  await order('b')
  const second = await backUp()
  assert.ok((await unbrokenSpan(backups)).last >= second.index)
  const index = await order('c')
  await logOnly()
  const span = await unbrokenSpan(backups)
  assert.deepEqual([span.first, span.last >= index, (await snapshots()).length], [first.index, true, 2])
})

test('runs at the same time save each entry once', async () => {
  const { last } = await unbrokenSpan(backups)
  await order('d')
  const runs = await Promise.all([1, 2, 3].map(() => succeed(node, 'snapshot', backups, '--log-only', '--json')))
  const saved = runs.reduce((sum, text) => sum + JSON.parse(text).entries, 0)
  assert.equal(saved, (await unbrokenSpan(backups)).last - last)
})

test('the run after a killed one takes over its lock, and removes its unfinished file', async () => {
  const index = await order('e')
  const lock = join(backups, '.lock')
  cluster.signal('n1', 'SIGSTOP')
  const killed = spawn(process.execPath, [sidecarProgram, 'snapshot', backups, '--log-only'], { env: node.env })
  await until('the lock', () => existsSync(lock))
  await Promise.all([once(killed, 'exit'), killed.kill('SIGKILL')])
  cluster.signal('n1', 'SIGCONT')
  await writeFile(join(backups, unfinishedName), 'RAFT')
  // The timer comes again a minute later.
  await utimes(lock, 0, Date.now() / 1000 - 60)
  await logOnly()
  assert.ok((await unbrokenSpan(backups)).last >= index)
  assert.deepEqual(
    (await readdir(backups)).filter((name) => !/\.(log|snapshot)$/.test(name)),
    [],
  )
})

test('a log that cannot be saved costs no backup, and the status shows that until the next success', async () => {
  const obstacle = join(backups, unfinishedName)
  await mkdir(obstacle)
  assert.match(await succeed(node, 'snapshot', backups, '--keep', '48', '--with-log'), /saved, but its log is not/)
  assert.equal((await snapshots()).length, 3)
  const status = async () => (await run(node, 'status')).stdout.replace(/\s+/g, ' ')
  assert.match(await status(), /WARNING The last backup through n1 has failed: .* its log is not.* one failed/)
  assert.equal((await run(node, 'snapshot', backups, '--log-only')).exitCode, 74)
  assert.match((await run(node, 'why')).stdout, /one failed .*\n +Cannot save the log/)
  await rm(obstacle, { recursive: true })
  await backUp()
  assert.doesNotMatch(await status(), /failed/)
})

test('log files go with the last backup that needs them', async () => {
  const { index } = await backUp()
  await order('f')
  await logOnly()
  const earlier = await namesIn(backups, '.log')
  await backUp(2)
  assert.deepEqual(
    (await namesIn(backups, '.log')).slice(0, -1),
    earlier.filter((name) => Number(name.slice(17, 33)) > index),
  )
  assert.ok((await unbrokenSpan(backups)).first <= index)
})

test('commands of the largest size come from past segments, and reach the listener after a restore', async () => {
  const dump = [...rows]
  const files = (await namesIn(backups, '.log')).length
  for (const letter of 'ghijklmnop') await order(letter.repeat(2 ** 20 - 2))
  const index = await order('q')
  await until('the log to be compacted', async () => {
    await succeed(node, 'set', 'filler', '0')
    await succeed(node, 'snapshot')
    return ((await cluster.status('n1'))?.firstIndex ?? 0) > index
  })
  await until('past segments', async () => (await readdir(node.dataDir)).some((name) => name.endsWith('.past')))
  await logOnly()
  assert.ok((await namesIn(backups, '.log')).length >= files + 3)
  const expected = [...rows]
  await whileStopped(async () => {
    await succeed(node, 'restore', backups, '--replace', '--listener-at', String(dump.at(-1)?.index))
    rows = dump
  })
  await order('r')
  assert.ok(JSON.stringify(rows.slice(0, -1)) === JSON.stringify(expected))
})

test('after a restore, --log-only takes a whole backup', takesWholeBackup)

test('after an undo within that hour, --log-only fails visibly, and takes the backup when the hour is over', async () => {
  rows.pop()
  const old = (await readdir(node.dataDir))
    .filter((name) => name.startsWith('old-'))
    .sort()
    .at(-1) as string
  await whileStopped(() => succeed(node, 'recover', join(node.dataDir, old), '--replace', '--accept-loss'))
  const earlier = await snapshots()
  const { exitCode, stderr } = await run(node, 'snapshot', backups, '--log-only')
  assert.deepEqual([exitCode, await namesIn(backups, '.snapshot')], [1, earlier])
  assert.match(stderr, /at most one whole backup an hour/)
  assert.match((await run(node, 'status')).stdout, /one failed/)
  await anHourPasses()
  await takesWholeBackup()
  const { index } = JSON.parse(await succeed(node, 'restore', backups, '--replace', '--dry-run', '--json'))
  const { directories } = JSON.parse(await succeed(node, 'reset', '--list', '--json'))
  assert.ok(index > directories[1].last.index, 'a restore does not choose the abandoned cluster')
})

test('after an erasure, the node serves no earlier entry, and --log-only takes a whole backup', async () => {
  await succeed(node, 'set', 'secret', 'brief')
  const from = await cluster.caughtUp('n1')
  const servedBytes = async () => (await (await fetch(`${node.apiUrl}/v1/backups/log?from=${from}`)).text()).length
  assert.ok((await servedBytes()) > 0)
  await succeed(node, 'delete', 'secret')
  for (const name of await readdir(node.dataDir))
    if (name.startsWith('old-')) await rm(join(node.dataDir, name), { recursive: true })
  assert.match(await succeed(node, 'snapshot', '--erase'), /log files hold every value/)
  assert.equal(await servedBytes(), 0)
  await anHourPasses()
  await takesWholeBackup()
})

test('an empty cluster keeps the files of the lost one, and the advice of `restore` brings that one back', async () => {
  await succeed(node, 'set', 'order', 'paid')
  await logOnly()
  const { index: end } = JSON.parse(await succeed(node, 'restore', backups, '--replace', '--dry-run', '--json'))
  await writeFile(join(backups, `${(await snapshots()).at(-1)}.40.invalid`), 'the best copy')
  const lost = await readdir(backups)
  await whileStopped(() => rm(node.dataDir, { recursive: true }))
  rows = []
  const warning = new RegExp(`began empty, .* up to ${(await snapshots()).at(-1)}\\. They are never deleted`)
  for (const flags of [['--with-log'], [], ['--with-log']]) {
    assert.match(await succeed(node, 'snapshot', backups, '--keep', '1', ...flags), warning)
    await succeed(node, 'set', 'order', 'unknown')
    await logOnly()
  }
  await whileStopped(async () => {})
  assert.deepEqual(await backupWarnings(), ['began-empty'])
  const names = await readdir(backups)
  assert.deepEqual(
    lost.filter((name) => !names.includes(name)),
    [],
  )
  assert.equal(names.filter((name) => name.endsWith('.snapshot') && !lost.includes(name)).length, 1)

  await whileStopped(async () => {
    const { exitCode, stderr } = await run(node, 'restore', backups, '--replace')
    assert.equal(exitCode, 65)
    assert.match(stderr, /from a cluster that began empty.* Nothing was changed/)
    const [, time = '', index = ''] = /through (\S+) \(entry (\d+)\)\n.*\n?$/.exec(stderr) ?? []
    assert.equal(Number(index), end, stderr)
    const elsewhere = { ...node, env: { ...node.env, DATA_DIR: join(cluster.directory, 'new machine') } }
    assert.equal((await run(elsewhere, 'restore', backups)).exitCode, 65)
    assert.equal(JSON.parse(await succeed(elsewhere, 'restore', backups, '--until', index, '--json')).index, end)
    assert.equal(JSON.parse(await succeed(node, 'restore', backups, '--until', time, '--replace', '--json')).index, end)
  })
  assert.match(await succeed(node, 'get', 'order'), /paid/)
})

test('the restored cluster continues the backups of its source', async () => {
  // The first entry, a no-op, repeats the time of the restored point.
  // Only the next entry is later than the empty cluster.
  await until('the leader to apply a second entry', async () => {
    const status = await cluster.status('n1')
    return status !== null && status.storeIndex > status.firstIndex
  })
  assert.doesNotMatch(await succeed(node, 'snapshot', backups, '--keep', '48', '--with-log'), /Warning/)
  await succeed(node, 'restore', backups, '--replace', '--dry-run')
  assert.deepEqual(await backupWarnings(), [])
})

test("--keep leaves another cluster's backups alone, until that cluster has saved none for two days", async () => {
  const others = (await snapshots()).slice(0, -1)
  await backUp(2)
  assert.match(await succeed(node, 'snapshot', backups, '--keep', '2'), /Kept \d+ more from another cluster/)
  assert.deepEqual((await snapshots()).slice(0, -2), others)
  const age = (name: string) => rename(join(backups, name), join(backups, name.replace(/^\d+/, '2020')))
  // The newest backup of each cluster protects its older ones.
  const [oldest = '', ...later] = others
  await age(oldest)
  await backUp(2)
  assert.equal((await snapshots()).length, others.length + 2)
  for (const name of later) await age(name)
  await backUp(2)
  assert.equal((await snapshots()).length, 2)
  await unbrokenSpan(backups)
})

test('a good copy ends the failure of a copy, but not that of another step', async () => {
  for (const [flag, reason, left] of [
    ['--copy-failed', 'No route', []],
    ['--failed', 'The dump has failed', ['backup-failed']],
  ] as const) {
    await succeed(node, 'snapshot', '--max-age', '3h', flag, reason)
    assert.deepEqual(await backupWarnings(), ['backup-failed'])
    await succeed(node, 'snapshot', '--copied')
    assert.deepEqual(await backupWarnings(), left)
  }
})

test('`snapshot -` fails when its reader has stopped', async () => {
  const child = spawn(process.execPath, [sidecarProgram, 'snapshot', '-'], { env: node.env })
  child.stdout.destroy()
  const [errors, [exitCode]] = await Promise.all([text(child.stderr), once(child, 'exit')])
  assert.equal(exitCode, 74)
  assert.match(errors, /^raft-sidecar: The output is incomplete.*\n$/)
})

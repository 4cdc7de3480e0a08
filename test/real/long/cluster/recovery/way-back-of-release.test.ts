// Directories that release 0.8 has recovered or restored open, and its backups and logs can be restored. Backup
// directories of releases 0.8 and 0.9 take the files of this one. Those of 0.8, 0.9 and 0.10 restore as before.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtemp, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { buildPreviousRelease, commitOfRelease, type Release } from '../../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'
import { orInSoak } from '../../../../tools/variants.ts'

const commit = commitOfRelease('0.8.0')
type Kind = 'hooks' | 'hooks without snapshots' | 'a listener'

/** An application that saves its position with its orders. */
async function startApplication(t: TestContext, kind: Kind) {
  const application = { database: { position: 0, orders: [] as string[] } }
  const server = await startServer(({ url, method, headers }, body, response) => {
    const { position, orders } = application.database
    if (url === '/position') return response.end(JSON.stringify({ position }))
    if (url === '/snapshot' && kind === 'hooks') {
      if (method === 'POST') return response.setHeader('raft-position', position).end(JSON.stringify(orders))
      application.database = { position: Number(headers['raft-position']), orders: JSON.parse(String(body)) }
      return response.end()
    }
    if (url !== '/apply') return response.writeHead(404).end()
    const { after, commands } = JSON.parse(String(body))
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    application.database = {
      position: commands.at(-1).index,
      orders: [...orders, ...commands.map((each) => each.command)],
    }
    return response.end()
  })
  t.after(() => server.stop())
  const env = kind === 'a listener' ? { APP_WEBHOOK_URL: `${server.url}/apply` } : { APP_URL: server.url }
  return Object.assign(application, { env })
}

const empty = { position: 0, orders: [] }

/** The release takes the order "a", a backup, and the orders "b" and "c". Then it stops. */
async function runRelease(t: TestContext, release: Release, kind: Kind) {
  const application = await startApplication(t, kind)
  const cluster = await ClusterProcesses.prepare({ size: 1, env: () => application.env })
  t.after(() => cluster.close())
  const node = cluster.start('n1', release.program)
  const order = (name: string) =>
    until(`the order ${name}`, async () => {
      const headers = { 'content-type': 'application/json', 'idempotency-key': name }
      const request = { method: 'POST', headers, body: JSON.stringify(name) }
      const answer = await fetch(`${node.apiUrl}/v1/commands?wait=delivered`, request).catch(() => null)
      return answer?.ok && ((await answer.json()).index as number)
    })
  const ofRelease = (...words: string[]) =>
    promisify(execFile)(process.execPath, [release.program, ...words], { env: node.env })
  const succeed = async (...words: string[]) => {
    const { exitCode, error } = await command(node, ...words)
    assert.equal(exitCode, 0, error)
  }
  /** The application begins with this database, and must have these orders in the end. */
  const continues = async (database: typeof application.database, orders: string) => {
    application.database = database
    cluster.start('n1')
    await order(orders.at(-1) as string)
    assert.equal(application.database.orders.join(''), orders)
    await succeed('snapshot', join(cluster.directory, `${orders}.snapshot`))
    await cluster.kill('n1', 'SIGTERM')
  }
  const backup = join(cluster.directory, 'first.snapshot')
  await order('a')
  await succeed('snapshot', backup)
  const dump = application.database
  const point = String(await order('b'))
  await order('c')
  await cluster.kill('n1', 'SIGTERM')
  return { application, cluster, node, order, backup, dump, point, ofRelease, succeed, continues }
}

/** The release fills a backup directory. This release restores it, and adds to it. */
async function continueDirectory(t: TestContext, release: Release) {
  const running = await runRelease(t, release, 'hooks')
  const { application, cluster, node, order, ofRelease, succeed } = running
  const backups = join(cluster.directory, 'backups')
  await mkdir(backups)
  cluster.start('n1', release.program)
  for (const name of ['d', 'e']) {
    await order(name)
    await ofRelease('snapshot', backups, '--keep', '9')
  }
  const needsUpgrade = /log.*: the node needs release 0\.10 or later for that\. Upgrade it$/m
  const logOnly = await command(node, 'snapshot', backups, '--log-only')
  assert.deepEqual([logOnly.exitCode, (await readdir(backups)).length], [1, 2])
  assert.match(logOnly.error, needsUpgrade)
  const withLog = await command(node, 'snapshot', await mkdtemp(`${backups}-`), '--keep', '9', '--with-log')
  assert.equal(withLog.exitCode, 0)
  assert.match(withLog.out, /a verified snapshot/)
  assert.match(withLog.out, needsUpgrade)
  await cluster.kill('n1', 'SIGTERM')

  /** Restores on an empty machine, whose application must then have these orders. The last one is new. */
  async function restores(orders: string, restore: () => unknown, program?: string): Promise<void> {
    node.env = { ...node.env, DATA_DIR: await mkdtemp(join(cluster.directory, 'restored-')) }
    await restore()
    application.database = empty
    cluster.start('n1', program)
    await order(orders.at(-1) as string)
    assert.equal(application.database.orders.join(''), orders)
  }
  await restores('abcdex', () => succeed('restore', backups))
  await cluster.kill('n1', 'SIGTERM')

  // The upgraded node continues the release's newest backup.
  node.env = { ...node.env, DATA_DIR: node.dataDir }
  application.database = empty
  cluster.start('n1')
  await order('f')
  await until('the newest version', async () => (await cluster.status('n1'))?.clusterVersion === newestVersion)
  assert.match((await command(node, 'snapshot', backups, '--log-only')).out, /^Saved [1-9]\d* entries/)
  await cluster.kill('n1', 'SIGTERM')
  await restores('abcdefg', () => succeed('restore', backups))
  await succeed('snapshot', backups, '--keep', '9', '--with-log')
  await order('h')
  await succeed('snapshot', backups, '--log-only')
  await cluster.kill('n1', 'SIGTERM')
  await restores('abcdefghi', () => succeed('restore', backups))
  return { ...running, backups, restores }
}

/**
 * The release saves into one directory through a restore, an undo and a recovery. Each time, both releases must restore
 * the same entry. Before 0.10, no log was saved, and the operator named the newest backup.
 */
async function restoresAsBefore(t: TestContext, release: Release, savesLog: boolean) {
  const cluster = await ClusterProcesses.prepare({ size: 1 })
  t.after(() => cluster.close())
  const node = cluster.start('n1', release.program)
  const backups = join(cluster.directory, 'backups')
  await mkdir(backups)
  const run = (program: string, words: readonly string[], env = node.env) =>
    promisify(execFile)(process.execPath, [program, ...words], { env })
  const ofRelease = (...words: string[]) => run(release.program, words)
  const write = () =>
    until('a write', async () => {
      const request = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: '1' }
      const answer = await fetch(`${node.apiUrl}/v1/kv/a`, request).catch(() => null)
      return answer?.ok && ((await answer.json()).modifiedIndex as number)
    })
  const backupAt = async (at: number) =>
    join(
      backups,
      (await readdir(backups))
        .filter((name) => name.endsWith('.snapshot'))
        .sort()
        .at(at) as string,
    )
  /** With `--replace`, it restores on a copy of the node's files, and otherwise on an empty machine. */
  async function entryOf(program: string, ...words: string[]): Promise<number> {
    const DATA_DIR = await mkdtemp(join(cluster.directory, 'restored-'))
    if (words.includes('--replace')) await cp(node.dataDir, DATA_DIR, { recursive: true })
    return JSON.parse((await run(program, ['restore', ...words, '--json'], { ...node.env, DATA_DIR })).stdout).index
  }
  /** Saves new writes, and stops the node. Returns the index of one more write, which only the node's log has. */
  async function saveAndCompare(when: string): Promise<number> {
    let saved = await write()
    await ofRelease('snapshot', backups, '--keep', '9', ...(savesLog ? ['--with-log'] : []))
    if (savesLog) {
      saved = await write()
      await ofRelease('snapshot', backups, '--log-only')
    }
    const unsaved = await write()
    await cluster.kill('n1', 'SIGTERM')
    const before = await entryOf(release.program, savesLog ? backups : await backupAt(-1))
    assert.ok(saved <= before && before < unsaved, when)
    assert.equal(await entryOf(sidecarProgram, backups), before, when)
    return unsaved
  }
  await write()
  const term = await until('the first term', async () => (await cluster.status('n1'))?.term)
  let unsaved = await saveAndCompare('at first')
  // A cluster's first term is the Unix time of its founding. If an earlier release restores a cluster that is only
  // seconds old, the result can look like a cluster that began empty, and this release then refuses to choose.
  await until('a cluster that is five seconds old', () => Date.now() / 1000 > term + 5)
  for (const way of [
    ['restore', await backupAt(0), '--replace'],
    ['reset', '--undo'],
    ['recover', node.dataDir, '--replace', '--accept-loss'],
  ]) {
    await ofRelease(...way)
    cluster.start('n1', release.program)
    unsaved = await saveAndCompare(`after ${way.join(' ')}`)
  }
  for (const program of [release.program, sidecarProgram])
    assert.equal(await entryOf(program, backups, '--replace', '--until', String(unsaved)), unsaved)
}

const asBefore = 'its backup directory restores as before, also after a restore, an undo and a recovery'

describe('the way back of release 0.8', { skip: commit === '' && 'needs release 0.8.0 in the history' }, () => {
  let release: Release
  before(async () => {
    release = await buildPreviousRelease(commit)
  })

  for (const kind of ['hooks', 'hooks without snapshots'] as const) {
    test(`a directory that it has recovered runs with ${kind}, and can be recovered again`, async (t) => {
      const { application, node, ofRelease, succeed, continues } = await runRelease(t, release, kind)
      await ofRelease('recover', node.dataDir, '--replace', '--accept-loss')
      await continues(empty, 'abcd')
      await succeed('recover', node.dataDir, '--replace', '--accept-loss')
      await continues(application.database, 'abcde')
      await continues(empty, 'abcdef')
    })
  }

  test('a directory that it has restored to a point runs, and can be recovered', async (t) => {
    const { application, node, backup, point, ofRelease, succeed, continues } = await runRelease(t, release, 'hooks')
    await ofRelease('restore', backup, '--replace', '--until', point)
    await continues(application.database, 'abd')
    await succeed('recover', node.dataDir, '--replace', '--accept-loss')
    await continues(empty, 'abde')
  })

  for (const kind of ['hooks', 'hooks without snapshots', 'a listener'] as const) {
    test(`its backup and its log go back to a point for ${kind}`, async (t) => {
      const { backup, dump, point, succeed, continues } = await runRelease(t, release, kind)
      await succeed('restore', backup, '--replace', '--until', point)
      await continues(dump, 'abd')
    })
  }

  test('its backup directory restores, and takes new files', async (t) => {
    await continueDirectory(t, release)
  })

  test(asBefore, (t) => restoresAsBefore(t, release, false))
})

const commitOf9 = commitOfRelease('0.9.0')

test('release 0.9 and this one use the same backup directory', {
  skip: commitOf9 === '' && 'needs release 0.9.0 in the history',
}, async (t) => {
  const release = await buildPreviousRelease(commitOf9)
  const { cluster, backups, restores, ofRelease, succeed } = await continueDirectory(t, release)
  await cluster.kill('n1', 'SIGTERM')
  // It cannot read a backup with a later cluster version, so it goes back to its own.
  const [, own = ''] = (await readdir(backups)).filter((name) => name.endsWith('.snapshot')).sort()
  await restores('abcdey', () => ofRelease('restore', join(backups, own)), release.program)
  // Its --keep leaves log files without a backup behind.
  await ofRelease('snapshot', backups, '--keep', '1')
  await cluster.kill('n1', 'SIGTERM')
  await restores('abcdeyz', () => succeed('restore', backups))
  // Release 0.8 also saves no log, and has the same test.
  if (orInSoak(false, true)) await t.test(asBefore, (t) => restoresAsBefore(t, release, false))
})

const commitOf10 = commitOfRelease('0.10.0')

test(`release 0.10: ${asBefore}`, { skip: commitOf10 === '' && 'needs release 0.10.0 in the history' }, async (t) => {
  const release = await buildPreviousRelease(commitOf10)
  await restoresAsBefore(t, release, true)
})

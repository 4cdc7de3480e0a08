// `snapshot --keep` on a real file system of 10 MiB. A backup takes 1 MiB, so the next wants 4 MiB free, and needs 3.

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { link, mkdir, mkdtemp, readdir, rm, statfs, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { describe, it, type TestContext } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { SnapshotError } from '../../../../../src/server/base/errors.ts'
import { beginningAfter } from '../../../../../src/server/raft/beginning.ts'
import { describeDataDisk } from '../../../../../src/server/sidecar/data-disk.ts'
import { FakeBackup, snapshotBytes } from '../../../../tools/api/fake-backup.ts'
import { startApi } from '../../../../tools/api/running-api.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { entry } from '../../../../tools/entries.ts'

const MiB = 1024 * 1024
/** As under systemd, the node reaches its directory through a mount of its own. */
const mounts =
  'mount -n -t tmpfs -o size=10m none "$0" && cd "$0" && mkdir private data && mount -n --bind private data'
const withDisk = ['--map-root-user', '--mount', 'sh', '-c', `${mounts} && echo && exec cat`]
const isPossible = spawnSync('unshare', [...withDisk, tmpdir()]).status === 0

const nameAt = (hour: number) => `2020-01-01T0${hour}-00-00.000Z.snapshot`
const nameOfLog = (at: number) => `${[at, at + 1].map((index) => String(index).padStart(16, '0')).join('-')}.log`

async function start(
  t: TestContext,
  { backups = 0, isDataElsewhere = false, backupMiB = 1, neededMiB = 0, founding = 0 },
) {
  const outside = await mkdtemp(`${tmpdir()}/raft-sidecar-disk-`)
  const holder = spawn('unshare', [...withDisk, outside])
  t.after(async () => {
    holder.stdin.end()
    await once(holder, 'close')
    await rm(outside, { recursive: true })
  })
  await once(holder.stdout, 'data')
  const disk = `/proc/${holder.pid}/root${outside}`
  const fill = (path: string, sizeMiB: number) => writeFile(`${disk}/${path}`, Buffer.alloc(sizeMiB * MiB))
  await mkdir(`${disk}/backups`)
  for (let hour = 0; hour < backups; hour++) await fill(`backups/${nameAt(hour)}`, 1)
  const { node, port } = await startApi(t, {
    dataDisk: () =>
      describeDataDisk(isDataElsewhere ? outside : `${disk}/data`, neededMiB * MiB, {
        index: founding,
        isEmpty: founding > 0,
      }),
  })
  node.onBackup = async () => new FakeBackup(snapshotBytes(backupMiB * MiB - 4000))
  return {
    disk,
    node,
    fill,
    freeMiB: () => statfs(disk).then(({ bavail, bsize }) => (bavail * bsize) / MiB),
    run: (...flags: string[]) =>
      runAt(`http://127.0.0.1:${port}`, ['snapshot', `${disk}/backups`, '--keep', '48', ...flags]),
    /** Adds log files of 1 MiB that begin with these entries, the oldest first. */
    async addLogs(...firsts: number[]) {
      for (const [seconds, first] of firsts.entries()) {
        await fill(`backups/${nameOfLog(first)}`, 1)
        await utimes(`${disk}/backups/${nameOfLog(first)}`, seconds, seconds)
      }
    },
    /** The first entry of each log file. */
    logs: async () =>
      (await readdir(`${disk}/backups`))
        .filter((name) => name.endsWith('.log'))
        .map((name) => Number.parseInt(name, 10))
        .sort((a, b) => a - b),
    /** The hour of each old file, and `+` for a new one. */
    left: async () =>
      (await readdir(`${disk}/backups`))
        .sort()
        .map((name) => /^2020.*T0(\d)/.exec(name)?.[1] ?? '+')
        .join(''),
  }
}

describe('backups on a small disk', { skip: !isPossible && 'needs a mount namespace' }, () => {
  it('the oldest backups make room for the data, except those whose deletion frees nothing', async (t) => {
    const { run, left, disk } = await start(t, { backups: 9 })
    await link(`${disk}/backups/${nameAt(1)}`, `${disk}/linked`)
    assert.match((await run()).stdout, /\nDeleted 3 of the oldest backups/)
    assert.equal(await left(), '145678+')
  })

  it('nothing is deleted or written when the newest two would have to go, or the first does not fit', async (t) => {
    for (const backups of [3, 0]) {
      const { run, left, fill } = await start(t, { backups })
      await fill('data/log', 8.5 - backups)
      const { exitCode, stderr } = await run()
      assert.deepEqual([exitCode, await left()], [74, '012'.slice(0, backups)])
      assert.match(stderr, /a tenth of it must stay free\. Free at least /)
    }
  })

  it('the oldest log files make room before any backup, also on another disk than the data', async (t) => {
    for (const isDataElsewhere of [false, true]) {
      const { run, addLogs, logs, left } = await start(t, { backups: isDataElsewhere ? 6 : 4, isDataElsewhere })
      // After an undo, the oldest files have the highest indexes.
      await addLogs(90, 91, 40, 41)
      assert.match((await run()).stdout, /Deleted 2 of the oldest log files/)
      assert.deepEqual(await logs(), [40, 41])
      assert.match(await left(), /0123/)
    }
  })

  it('--log-only makes room with the log before the newest backup, unless past segments can go', async (t) => {
    for (const [file, expected] of [
      ['data/log', [38, 39, 40]],
      ['data/0000000001.segment.past', [37, 38, 39, 40]],
    ] as const) {
      const { run, addLogs, logs, fill, disk, node } = await start(t, {})
      await writeFile(`${disk}/backups/${nameAt(0)}`, snapshotBytes(0))
      await addLogs(37, 38, 39)
      await fill(file, 4.75)
      let through = 41
      node.readLogPage = async (from) => {
        const entries = [from, from + 1].map((index) => entry({ index, term: 2, payload: 'x'.repeat(MiB / 4) }))
        return { records: Buffer.concat(entries.map(({ record }) => record)), termId: 0, through, isConfirmed: true }
      }
      const { stdout } = await run('--log-only')
      assert.deepEqual([await logs(), /Deleted 1 of the oldest log/.test(stdout)], [expected, file === 'data/log'])
      if (file !== 'data/log') continue
      through = 60
      assert.match((await run('--log-only')).stderr, /a tenth of it must stay free/)
      assert.equal((await logs()).includes(40), true)
      assert.ok((await readdir(`${disk}/backups`)).includes(nameAt(0)))
    }
  })

  it('--log-only keeps at most one invalid backup an hour', async (t) => {
    const { run, node, disk } = await start(t, {})
    node.readLogPage = async () => ({ records: Buffer.alloc(0), termId: 0, through: 40, isConfirmed: true })
    node.onBackup = async () => new FakeBackup(snapshotBytes(0, { rows: ['not a row'] }))
    assert.match((await run('--log-only')).stderr, /Cannot verify the backup/)
    assert.match((await run('--log-only')).stderr, /at most one whole backup an hour/)
    assert.equal((await readdir(`${disk}/backups`)).filter((name) => name.endsWith('.invalid')).length, 1)
  })

  it('a cluster that began empty deletes no earlier file for room, not even a damaged one', async (t) => {
    const founding = beginningAfter({ index: 0, term: 0 }, Date.now()).index
    const { run, addLogs, disk } = await start(t, { backups: 2, founding })
    for (const hour of [2, 3, 4]) await writeFile(`${disk}/backups/${nameAt(hour)}`, snapshotBytes(MiB))
    await addLogs(40, 41, 42)
    const names = await readdir(`${disk}/backups`)
    const { exitCode, stderr } = await run()
    assert.deepEqual([exitCode, await readdir(`${disk}/backups`)], [74, names])
    assert.match(stderr, /a tenth of it must stay free/)
  })

  it('where a fifth cannot be free, backups go only for a tenth', async (t) => {
    const { run, left, fill } = await start(t, { backups: 4 })
    await fill('data/log', 4.5)
    assert.deepEqual([(await run()).exitCode, await left()], [0, '23+'])
  })

  it('an unconfirmed backup deletes nothing for room, and does not fill the disk', async (t) => {
    const { run, left, node } = await start(t, { backups: 8 })
    const { onBackup } = node
    node.onBackup = async () => Object.assign(await onBackup(), { unconfirmedAfter: '2021-01-01T00:00:00.000Z' })
    assert.deepEqual([(await run()).exitCode, await left()], [74, '01234567'])
  })

  it('invalid files go first, and unconfirmed ones do not count as the newest two', async (t) => {
    const { run, left, fill } = await start(t, { backups: 2 })
    for (const hour of [2, 3, 4]) await fill(`backups/${nameAt(hour).replace('.snap', '.unconfirmed.snap')}`, 1)
    await fill(`backups/${nameAt(5)}.40.invalid`, 1)
    await fill('data/log', 2)
    assert.deepEqual([(await run()).exitCode, await left()], [0, '0134+'])
  })

  it('the log after the newest backup does not count as free', async (t) => {
    const { run, left, fill } = await start(t, { backups: 5, neededMiB: 3 })
    await fill('data/0000000001.segment.past', 3)
    assert.deepEqual([(await run()).exitCode, await left()], [0, '234+'])
  })

  it('no backup is deleted for room on another disk', async (t) => {
    const { run, left } = await start(t, { backups: 9, isDataElsewhere: true })
    assert.equal((await run()).exitCode, 0)
    assert.match((await run()).stderr, /ENOSPC/)
    assert.equal(await left(), '012345678+')
  })

  it('a node that refuses costs backups only if it lacks room for its snapshot', async (t) => {
    const { run, left, node, freeMiB } = await start(t, { backups: 10 })
    const { onBackup } = node
    node.onBackup = () => Promise.reject(new SnapshotError('set-aside', 'It differs'))
    assert.deepEqual([(await run()).exitCode, await left()], [1, '0123456789'])
    node.onBackup = async () =>
      (await freeMiB()) < 1 ? Promise.reject(new SnapshotError('storage-full', 'Full')) : onBackup()
    assert.deepEqual([(await run()).exitCode, await left()], [0, '456789+'])
  })

  it('the file of a killed download goes before any backup', async (t) => {
    const { run, left, fill, disk } = await start(t, { backups: 7 })
    await fill(`backups/${nameAt(9)}.part`, 3)
    await utimes(`${disk}/backups/${nameAt(9)}.part`, 0, 0)
    assert.deepEqual([(await run()).exitCode, await left()], [0, '123456+'])
  })

  it('past segments cost no backup, and the download waits until the node has deleted them', async (t) => {
    const { run, left, fill, disk, freeMiB } = await start(t, { backups: 3, backupMiB: 2.375 })
    const past = 'data/0000000001.segment.past'
    await fill(past, 4.5)
    const running = run()
    await until('the download needs their space', async () => (await freeMiB()) < 1)
    await rm(`${disk}/${past}`)
    assert.deepEqual([(await running).exitCode, await left()], [0, '012+'])
  })
})

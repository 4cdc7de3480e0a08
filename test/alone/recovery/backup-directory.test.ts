// Saving the log in a backup directory, and restoring that directory: whole, damaged, merged and forked.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { listBackups, unneededFiles } from '../../../src/server/recovery/backups/listing.ts'
import { Cluster, Directory } from '../../tools/backup-directory.ts'
import { entry } from '../../tools/entries.ts'
import { losesEverything } from '../../tools/storage/memory-disk.ts'

const range = (cluster: Cluster, first: number, last: number) =>
  Array.from({ length: last - first + 1 }, (_, at) => cluster.at(first + at))

/** Backups at 10 and 30, and log files from 10 to 60 with ten entries each. */
async function filled() {
  const [cluster, directory] = [new Cluster(), new Directory()]
  const first = await directory.backUp(cluster.through(10))
  const second = await directory.backUp(cluster.through(30))
  assert.equal(await directory.save(cluster, second), 20)
  assert.equal(await directory.save(cluster.through(60)), 30)
  return { cluster, directory, first, second }
}

test('a directory is restored to the end of its log, or to any entry or time in it', async () => {
  const { cluster, directory } = await filled()
  assert.deepEqual((await directory.restore()).kept, range(cluster, 31, 60))
  assert.deepEqual((await directory.restore({ index: cluster.at(25) })).kept, range(cluster, 11, 25))
  assert.equal((await directory.restore({ unixMs: cluster.entries[40]?.timestampMs ?? 0 })).index, cluster.at(41))
  await assert.rejects(directory.restore({ index: cluster.at(9) }), /no backup and its log files reach/)
  await assert.rejects(directory.restore({ index: cluster.at(61) }), /its files end before that point/)
  assert.equal(await directory.save(cluster), 0)
})

test('a dump chooses the backup from which commands are kept, and an unfit one is refused with the positions', async () => {
  const { cluster, directory } = await filled()
  cluster.elect(cluster.base.term + 5)
  await directory.save(cluster.through(65))
  assert.equal((await directory.restore()).oldestPosition, cluster.at(10))
  for (const number of [10, 29])
    assert.equal((await directory.restore(null, cluster.at(number))).kept[0], cluster.at(11))
  for (const number of [30, 65])
    assert.equal((await directory.restore(null, cluster.at(number))).kept[0], cluster.at(31))
  const fitting = `between ${cluster.at(10)} and ${cluster.at(65)}`
  await assert.rejects(
    directory.restore(null, cluster.at(66)),
    new RegExp(
      `newer than the restored log, or from another history, .* only copy .* Keep that dump.*${fitting}.*If no dump fits`,
    ),
  )
  for (const position of [0, cluster.at(9)])
    await assert.rejects(
      directory.restore(null, position),
      new RegExp(`too old, or from another history.*${fitting}. Load a later dump`),
    )
  await assert.rejects(directory.restore(null, cluster.at(61)), /dump is from another history/)
})

test('a log file that is cut at any byte, or has any byte changed, is refused by name', async () => {
  const { cluster, directory } = await filled()
  const name = directory.logs[3] as string
  const whole = directory.read(name)
  for (let offset = 0; offset < whole.length; offset += offset < 80 ? 1 : 23) {
    const changed = Buffer.from(whole)
    changed[offset] = (changed[offset] as number) ^ 1
    for (const bytes of [whole.subarray(0, offset), changed]) {
      await directory.write(name, bytes)
      await assert.rejects(directory.restore(), new RegExp(`${name} is damaged.*--until ${cluster.at(40)}\\.`))
    }
  }
  await directory.write(name, whole.subarray(0, -(cluster.entries[49]?.record.length ?? 0)))
  assert.match(await directory.refusal(cluster.at(40)), /truncated after entry/)
})

test('a time is refused if a damaged file may hold further entries of its last millisecond', async () => {
  const [cluster, directory] = [new Cluster(), new Directory()]
  await directory.backUp(cluster.through(10))
  const { timestampMs: unixMs } = cluster.through(20).entries.at(-1) ?? assert.fail()
  cluster.add({ timestampMs: unixMs })
  await directory.save(cluster)
  assert.equal((await directory.restore({ unixMs })).index, cluster.at(21))
  const name = directory.logs[1] as string
  await directory.write(name, directory.read(name).subarray(0, -1))
  const refusal = new RegExp(`${name} is damaged.*--until ${cluster.at(20)}\\.`)
  await assert.rejects(directory.restore({ unixMs }), refusal)
  assert.equal((await directory.restore({ index: cluster.at(20) })).index, cluster.at(20))
  assert.equal((await directory.restore({ unixMs: unixMs - 1 })).index, cluster.at(19))
  // A later backup has that entry, but an older dump still needs the file.
  await directory.backUp(cluster)
  assert.equal((await directory.restore({ unixMs })).index, cluster.at(21))
  await assert.rejects(directory.restore({ unixMs }, cluster.at(15)), refusal)
})

test('a missing file is a gap that no restore crosses, and a point before it uses the earlier backups', async () => {
  const { cluster, directory } = await filled()
  const [, early, , late, next] = directory.logs
  await directory.disk.remove(`/backups/${early}`)
  assert.equal((await directory.restore()).oldestPosition, cluster.at(30))
  assert.deepEqual((await directory.restore({ index: cluster.at(15) })).kept, range(cluster, 11, 15))
  await assert.rejects(directory.restore({ index: cluster.at(25) }), /without a gap/)
  await directory.disk.remove(`/backups/${late}`)
  assert.match(
    await directory.refusal(cluster.at(40)),
    new RegExp(`${next}.*${cluster.at(40)} to ${cluster.at(50)} are in no file`),
  )
})

test('the files of another machine stand in for a damaged file and a damaged backup', async () => {
  const cluster = new Cluster()
  const [one, other] = [new Directory(), new Directory()]
  await other.backUp(cluster.through(7))
  const newest = await one.backUp(cluster.through(10))
  for (const directory of [one, other]) await directory.save(cluster.through(40))
  await one.write(one.logs[1] as string, Buffer.from('rot'))
  await one.refusal(cluster.at(20))
  assert.deepEqual((await (await one.add(other)).restore()).kept, range(cluster, 11, 40))
  await one.write(newest, one.read(newest).subarray(0, -1))
  const { kept, unusable } = await one.restore()
  assert.deepEqual([kept, unusable], [range(cluster, 8, 40), [`/backups/${newest}`]])
})

test('a damaged newest backup never gives an earlier point in silence', async () => {
  const { cluster, directory } = await filled()
  const newest = await directory.backUp(cluster.through(70))
  for (const bytes of [directory.read(newest).subarray(0, -1), Buffer.alloc(0)]) {
    await directory.write(newest, bytes)
    assert.match(await directory.refusal(cluster.at(60)), new RegExp(newest))
  }
})

test('the files of a fork are refused, even with equal indexes and terms', async () => {
  const [cluster, directory, other] = [new Cluster(), new Directory(), new Directory()]
  await other.add(directory, [await directory.backUp(cluster.through(10))])
  const fork = cluster.through(24).fork(24)
  for (const [each, last] of [
    [cluster, 40],
    [fork, 47],
  ] as const) {
    each.elect(cluster.base.term + 2)
    each.through(last)
  }
  await directory.save(cluster)
  await other.save(fork.fork(27))
  await other.save(fork)
  const merged = await (await new Directory().add(directory)).add(other)
  assert.match(await merged.refusal(cluster.at(20)), /\.log are from different histories/)
  // The backup has no entry to compare, so only the id of its term shows the fork.
  const crossed = await new Directory().add(other, other.logs)
  await crossed.backUp(cluster)
  assert.match(await crossed.refusal(cluster.at(40)), /\.log is from another history than .*\.snapshot/)
  assert.equal(await crossed.save(fork), null)
})

test('saving goes back past a damaged last file, and removes what a power cut has left', async () => {
  for (let operations = 0; ; operations++) {
    const { cluster, directory } = await filled()
    await directory.write(directory.logs.at(-1) as string, Buffer.from('rot'))
    directory.memory.haltAfter(operations)
    const isDone = await directory.save(cluster.through(75)).then(
      () => true,
      () => false,
    )
    directory.memory.before = () => {}
    directory.memory.failPower(losesEverything)
    directory.disk = directory.memory.mount()
    if (!isDone) await directory.save(cluster)
    assert.deepEqual((await directory.restore()).kept, range(cluster, 31, 75))
    assert.deepEqual(
      directory.names.filter((name) => !/\.(log|snapshot)$/.test(name)),
      [],
    )
    if (isDone) return
  }
})

test('a node that has lost the next entries continues nothing', async () => {
  const { cluster, directory } = await filled()
  cluster.through(80).keptFrom = cluster.at(61)
  assert.equal(await directory.save(cluster), null)
  assert.equal(await directory.save(new Cluster(cluster)), null)
})

test('beside the backups of a drill, the log continues the earlier ones, and so causes a refusal', async () => {
  const { cluster, directory } = await filled()
  const drill = new Cluster(cluster)
  await directory.backUp(drill.through(10))
  assert.equal(await directory.save(cluster.through(62)), null)
  assert.equal(await directory.save(cluster, null, true), 2)
  assert.match(await directory.refusal(cluster.at(62)), /written after a later one began/)
  assert.equal(await directory.save(cluster.through(64), await directory.backUp(cluster)), 2)
  assert.match(await directory.refusal(cluster.at(64)), /written after a later one began/)
})

test("a backup that ends at a restored cluster's no-op needs no index", async () => {
  const { cluster, directory } = await filled()
  const restored = new Cluster(cluster)
  const [noop, ...later] = restored.entries
  // A no-op repeats the times of the entry before it, which is the restored point.
  const { timestampMs, clusterTimeMs } = cluster.entries[39] as Entry
  restored.entries = [entry({ ...noop, timestampMs, clusterTimeMs })]
  await directory.backUp(restored)
  assert.equal((await directory.restore()).index, restored.at(1))
  restored.entries.push(...later)
  await directory.save(restored)
  assert.equal((await directory.restore()).index, restored.at(3))
  assert.equal((await directory.restore({ unixMs: timestampMs + 5 })).index, cluster.at(45))
})

// Only a backup shows where a cluster's indexes begin, so the log file counts for the cluster before it.
test("a drill's log file without its backup is refused at the end, but not for a time before it", async () => {
  const { cluster, directory } = await filled()
  const restored = new Cluster(cluster)
  await directory.backUp(restored)
  const drill = new Cluster(restored)
  const backup = await directory.backUp(drill)
  assert.equal(await directory.save(drill.through(5)), 2)
  await directory.backUp(restored.through(4))
  await directory.disk.remove(`/backups/${backup}`)
  assert.match(await directory.refusal(restored.at(4)), /has later entries that no backup leads to/)
  assert.equal((await directory.restore({ unixMs: restored.entries[2]?.timestampMs ?? 0 })).index, restored.at(3))
})

test('a dump from before a restore is refused with the points that fit it', async () => {
  const { cluster, directory } = await filled()
  await directory.backUp(new Cluster(cluster).through(10))
  await assert.rejects(
    directory.restore(null, cluster.at(20)),
    new RegExp(`Add --until.*through \\S+ \\(entry ${cluster.at(60)}`, 's'),
  )
})

test('an unconfirmed backup with the newest name does not win over later entries', async () => {
  const [cluster, directory] = [new Cluster().through(20), new Directory()]
  await directory.backUp(cluster)
  await directory.backUp(cluster.fork(12), '.unconfirmed.snapshot')
  assert.equal((await directory.restore()).index, cluster.at(20))
  assert.equal(await directory.save(cluster.through(25)), 5)
  assert.equal((await directory.restore()).index, cluster.at(25))
})

test('the backups of a cluster that began empty, or of its restore, are not taken in place of a lost one', async () => {
  const { cluster, directory } = await filled()
  const empty = new Cluster()
  await directory.backUp(empty)
  assert.match(await directory.refusal(cluster.at(60)), /began empty/)
  await directory.backUp(new Cluster(empty))
  assert.match(await directory.refusal(cluster.at(60)), /began empty/)
  const restored = new Cluster(cluster)
  await directory.backUp(restored)
  assert.equal((await directory.restore()).index, restored.at(3))
})

test('log files are needed until the last backup before them is gone', async () => {
  const { directory, first, second } = await filled()
  const unneeded = async () =>
    unneededFiles(await listBackups(directory.disk, '/backups')).map(({ path }) => path.slice(9))
  assert.deepEqual(await unneeded(), [])
  await directory.disk.remove(`/backups/${first}`)
  assert.deepEqual(await unneeded(), directory.logs.slice(0, 2))
  await directory.disk.remove(`/backups/${second}`)
  assert.deepEqual(await unneeded(), directory.logs)
})

test('a dump that lies between the last command of a backup and its end is from another history', async () => {
  const [cluster, directory] = [new Cluster().through(10), new Directory()]
  for (const term of [5, 6]) cluster.elect(cluster.base.term + term)
  await directory.backUp(cluster)
  await directory.save(cluster.through(20))
  assert.equal((await directory.restore(null, cluster.at(10))).kept[0], cluster.at(13))
  await assert.rejects(directory.restore(null, cluster.at(11)), /dump is from another history/)
})

test('saving reads no log file of a later cluster', async () => {
  const { cluster, directory } = await filled()
  const drill = new Cluster(cluster)
  await directory.backUp(drill.through(10))
  await directory.save(drill.through(40))
  const ofDrill = directory.logs.slice(-3).map((name) => `/backups/${name}`)
  const open = directory.disk.open.bind(directory.disk)
  directory.disk.open = (path, mode) => (ofDrill.includes(path) ? assert.fail(path) : open(path, mode))
  assert.equal(await directory.save(cluster, await directory.backUp(cluster.through(64))), 4)
})

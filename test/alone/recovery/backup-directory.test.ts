// Saving the log in a backup directory, and restoring that directory: whole, damaged, merged and forked.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { beginningAfter } from '../../../src/server/founding/beginning.ts'
import type { Entry, EntryId } from '../../../src/server/raft/entry.ts'
import type { TermStart } from '../../../src/server/raft/history.ts'
import { planFromDirectory } from '../../../src/server/recovery/backups/from-directory.ts'
import { listBackups, unneededFiles } from '../../../src/server/recovery/backups/listing.ts'
import { saveLog } from '../../../src/server/recovery/backups/save-log.ts'
import type { Point } from '../../../src/server/recovery/until.ts'
import { commandDigest } from '../../../src/server/storage/command-digest.ts'
import { createDurably } from '../../../src/server/storage/disk/disk.ts'
import { decodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import { decodeStore, encodeStore } from '../../../src/server/store/snapshot.ts'
import { Store } from '../../../src/server/store/store.ts'
import { collect } from '../../tools/delivery/fixtures.ts'
import { entry, type GivenFields } from '../../tools/entries.ts'
import { losesEverything, MemoryDisk } from '../../tools/storage/memory-disk.ts'
import { encodeSnapshot, snapshotMetadata } from '../../tools/storage/storage-kit.ts'

const startMs = Date.UTC(2030, 0)
let nowMs = startMs

/** The committed log of a cluster. Entries 1 to 3 after its base set it up, and all later ones are commands. */
class Cluster {
  entries: Entry[] = []
  history: TermStart[]
  /** The node no longer has the entries before this one. */
  keptFrom = 0
  readonly base: EntryId

  /** With `source`, the cluster is a restored one. */
  constructor(source?: Cluster) {
    nowMs += 60_000
    const after = beginningAfter({ index: 0, term: 0 }, nowMs)
    this.base = { index: after.index, term: source?.entries.at(-1)?.term ?? after.term }
    this.history = [{ term: this.base.term, id: 0, from: after.index }]
    this.elect(after.term + 1)
    this.add({ kind: 'store', payload: encodeStoreCommand({ op: 'version', version: 13 }) })
    this.add({ kind: 'store', payload: encodeStoreCommand({ op: 'listeners', members: ['n1'], lastCommand: 0 }) })
  }

  /** The index of the entry with this number. */
  at(number: number): number {
    return this.base.index + number
  }

  add(fields: GivenFields): void {
    const { term } = this.history.at(-1) as TermStart
    this.entries.push(
      entry({
        term,
        index: this.at(this.entries.length + 1),
        timestampMs: ++nowMs,
        clusterTimeMs: nowMs - startMs,
        ...fields,
      }),
    )
  }

  elect(term: number): void {
    this.history.push({ term, id: ++nowMs, from: this.at(this.entries.length + 1) })
    this.add({ kind: 'noop', sequence: nowMs })
  }

  through(number: number): this {
    while (this.entries.length < number) this.add({})
    return this
  }

  /** A copy whose disk went back to this entry, and whose next leader has the same term as that of this cluster. */
  fork(number: number): Cluster {
    const history = this.history.filter(({ from }) => from <= this.at(number))
    return Object.assign(new Cluster(), { base: this.base, entries: this.entries.slice(0, number), history })
  }
}

class Directory {
  readonly memory = new MemoryDisk()
  disk = this.memory.mount()

  get names(): string[] {
    return [...this.memory.files().keys()].map((path) => path.replace('/backups/', '')).sort()
  }

  get logs(): string[] {
    return this.names.filter((name) => name.endsWith('.log'))
  }

  read(name: string): Buffer {
    return Buffer.from(this.memory.files().get(`/backups/${name}`) as Buffer)
  }

  async write(name: string, bytes: Uint8Array): Promise<void> {
    await this.disk.makeDirectory('/backups')
    await createDurably(this.disk, '/backups', name, (file) => file.write(bytes, 0))
  }

  async add(other: Directory, names = other.names): Promise<this> {
    for (const name of names) await this.write(name, other.read(name))
    return this
  }

  async backUp({ entries, history }: Cluster, ending = '.snapshot'): Promise<string> {
    const { index, term, timestampMs, clusterTimeMs } = entries.at(-1) as Entry
    const bytes = await collect(encodeStore((await storeAfter(entries)).copy(), nextTurn))
    const metadata = snapshotMetadata(index, term, { timestampMs, clusterTimeMs, history: [...history] })
    const name = `${new Date(++nowMs).toISOString().replaceAll(':', '-')}${ending}`
    await this.write(name, encodeSnapshot(metadata, [], 'orders', [bytes]).bytes)
    return name
  }

  /** The node serves ten new entries in a page. */
  async save(cluster: Cluster, newBackup: string | null = null) {
    const { entries, history, keptFrom } = cluster
    const through = entries.at(-1)?.index ?? 0
    async function read(from: number) {
      const page = entries.filter(({ index }) => index >= from && index <= from + 10)
      const records = Buffer.concat(page[0]?.index === from && from >= keptFrom ? page.map(({ record }) => record) : [])
      return { records, through, isConfirmed: true, termId: history.findLast((each) => each.from <= from)?.id ?? 0 }
    }
    const saving = { disk: this.disk, directory: '/backups', read, makeRoom: async () => {} }
    return (await saveLog({ ...saving, newBackup: newBackup && `/backups/${newBackup}` })).entries
  }

  /** Resolves with the last entry, and the indexes of the kept commands. */
  async restore(point: Point | null = null, listenerAt?: number) {
    const replay = { digest: commandDigest, nextTurn, onProgress: () => {} }
    const plan = await planFromDirectory({ ...replay, disk: this.disk, directory: '/backups', point, listenerAt })
    const kept: number[] = []
    for await (const { index } of (await decodePart(plan.application()))?.kept?.commands ?? []) kept.push(index)
    await plan.close()
    return { ...plan, kept, index: plan.last.index }
  }

  /** Resolves with the message of the refusal, after it has restored the point that this message names last. */
  async refusal(reachable: number): Promise<string> {
    const { message } = await this.restore().then(
      () => assert.fail('it was not refused'),
      (error) => error,
    )
    assert.match(message, new RegExp(`Nothing was changed.*${reachable}`, 's'))
    assert.equal((await this.restore({ index: reachable })).index, reachable)
    return message
  }
}

async function storeAfter(entries: readonly Entry[]): Promise<Store> {
  const empty = encodeStore(new Store(commandDigest, null).copy(), nextTurn)
  const metadata = snapshotMetadata((entries[0] as Entry).index - 1, 1, { timestampMs: 0, clusterTimeMs: 0 })
  const store = new Store(commandDigest, await decodeStore(empty, metadata, nextTurn))
  for (const each of entries) store.apply(each)
  return store
}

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
  for (const number of [9, 61])
    await assert.rejects(directory.restore({ index: cluster.at(number) }), /no backup and its log files reach/)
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
    new RegExp(`has commands that this restore lacks.*${fitting}`),
  )
  for (const position of [0, cluster.at(9)])
    await assert.rejects(
      directory.restore(null, position),
      new RegExp(`needs commands that this restore lacks.*${fitting}`),
    )
  await assert.rejects(directory.restore(null, cluster.at(61)), /not a command/)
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

test('after an undo, the newest name chooses the history, and the log continues the earlier backups', async () => {
  const { cluster, directory } = await filled()
  const abandoned = new Cluster(cluster)
  await directory.backUp(abandoned.through(10))
  await directory.save(abandoned.through(20))
  const during = { unixMs: nowMs - 3 }
  assert.equal((await directory.restore()).index, abandoned.at(20))
  assert.equal(await directory.save(cluster.through(62)), null)
  const newest = await directory.backUp(cluster)
  assert.equal(await directory.save(cluster.through(64), newest), 4)
  assert.equal((await directory.restore()).index, cluster.at(64))
  assert.equal((await directory.restore(during)).index, cluster.at(60))
  assert.equal((await directory.restore({ index: abandoned.at(15) })).index, abandoned.at(15))
  // A copy may have the log files, and not yet the backup.
  await directory.disk.remove(`/backups/${newest}`)
  assert.match(await directory.refusal(abandoned.at(20)), /has later entries/)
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

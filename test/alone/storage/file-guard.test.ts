// Another program deletes, replaces or shortens the files of an open storage, on a disk in memory.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FileGuard } from '../../../src/server/storage/guard/file-guard.ts'
import {
  listenerName,
  openListenerFile,
  readListenerPlace,
} from '../../../src/server/storage/small-files/listener-file.ts'
import { losesEverything, MemoryDisk, systemError } from '../../tools/storage/memory-disk.ts'
import { fireTimersUntil } from '../../tools/storage/pace.ts'
import {
  acceptsStore,
  directory,
  encodeSnapshot,
  entries,
  hold,
  ids,
  ManualTime,
  open,
  pieces,
  readAll,
  readSnapshot,
  runTurnsUntil,
  snapshotMetadata,
  turn,
} from '../../tools/storage/storage-kit.ts'

const vote = { currentTerm: 1, votedFor: 'n1' }

async function openGuarded(disk: MemoryDisk, options = {}, openFileLimit = 1024) {
  const timers = { 2000: new ManualTime(), 30000: new ManualTime(), 86400000: new ManualTime() }
  const seen = {
    putBack: [] as string[],
    lost: [] as string[],
    isOwner: true,
    descriptors: 0,
    inspectionError: null as Error | null,
  }
  const mount = disk.mount()
  const guard = new FileGuard({
    disk: {
      ...Object.fromEntries(
        ['makeDirectory', 'list', 'rename', 'remove', 'removeName', 'syncDirectory', 'room'].map((name) => [
          name,
          mount[name].bind(mount),
        ]),
      ),
      async open(path, mode) {
        const file = await mount.open(path, mode)
        const close = file.close.bind(file)
        const inspect = file.inspect.bind(file)
        seen.descriptors++
        return Object.assign(file, {
          close: () => close().then(() => void seen.descriptors--),
          async inspect(path: string) {
            const found = await inspect(path)
            if (!found.hasName && seen.inspectionError) throw seen.inspectionError
            return found
          },
        })
      },
    },
    directory,
    after: (delayMs, run) => timers[delayMs].after(delayMs, run),
    isOwner: () => seen.isOwner,
    openFileLimit: () => openFileLimit,
    onPutBack: (path) => seen.putBack.push(path),
    onLost: (path) => seen.lost.push(path),
    onLostAtExit: (path) => seen.lost.push(path),
  })
  const opened = await open(guard.disk, { guard, ...options })
  async function pass(ms: keyof typeof timers) {
    timers[ms].fire()
    await turns()
  }
  return { ...opened, guard, seen, pass }
}

/** Three segments with the entries 1 to 12, and a snapshot through entry 4. */
async function filled(options = {}) {
  const disk = new MemoryDisk()
  const kit = await openGuarded(disk, options)
  for (const each of entries(1, 12, 1, 700)) await kit.save([each], each.index === 1 ? vote : null)
  await kit.storage.takeSnapshot(snapshotMetadata(4, 1), pieces('store'), pieces('state'))
  await kit.settle()
  const named = (ending: string) => [...disk.files().keys()].filter((path) => path.endsWith(ending)).sort()
  const [oldSegment, , openSegment, nextSegment] = named('.segment')
  const paths = {
    oldSegment,
    openSegment,
    nextSegment,
    snapshot: named('.snapshot')[0],
    metafile: named('/metafile')[0],
  }
  assert.deepEqual(
    Object.values(paths).filter((path) => path === undefined),
    [],
    [...disk.files().keys()].join(),
  )
  return { ...kit, disk, paths }
}

async function turns(): Promise<void> {
  for (let count = 0; count < 20; count++) await turn()
}

async function isPending(promise: Promise<unknown>): Promise<boolean> {
  const ended = () => false
  return await Promise.race([promise.then(ended, ended), turns().then(() => true)])
}

async function assertSurvivesPowerCut(disk: MemoryDisk, lastIndex: number): Promise<void> {
  disk.failPower(losesEverything)
  const { storage } = await open(disk.mount())
  assert.deepEqual(ids(await readAll(storage)), ids(entries(1, lastIndex, 1)))
  assert.deepEqual([storage.recovered.hardState, (await readSnapshot(storage))?.application], [vote, 'state'])
}

const accidents = {
  deleted: (disk: MemoryDisk, path: string) => disk.take(path),
  replaced: (disk: MemoryDisk, path: string) => disk.put(path, Buffer.alloc(0)),
}

for (const [accident, strike] of Object.entries(accidents))
  for (const [file, checkMs] of [
    ['openSegment', 2000],
    ['metafile', 2000],
    ['oldSegment', 30_000],
    ['nextSegment', 30_000],
    ['snapshot', 30_000],
  ] as const)
    test(`the ${file} comes back after it was ${accident}, with the writes since then`, async () => {
      const { disk, paths, save, pass, guard, seen } = await filled()
      strike(disk, paths[file])
      await save(entries(13, 13, 1))
      await pass(checkMs)
      assert.deepEqual([seen.putBack, guard.putBack, guard.lost], [[paths[file]], paths[file], null])
      await save(entries(14, 14, 1))
      await pass(86_400_000)
      assert.equal(guard.putBack, null)
      await assertSurvivesPowerCut(disk, 14)
    })

test('the small files that a start would refuse come back too', async () => {
  const { disk, storage, pass, seen } = await filled()
  const file = await openListenerFile(storage.background, directory)
  await file.save({ ...file.load(), index: 7, position: 7 })
  disk.put(`${directory}/${listenerName}`, Buffer.alloc(0))
  await pass(2000)
  assert.equal(seen.putBack.length, 1)
  disk.failPower(losesEverything)
  assert.equal((await readListenerPlace(disk.mount(), directory))?.position, 7)
})

test('a snapshot can be taken after a loss, although a side file is being saved', async () => {
  const { disk, paths, storage, pass } = await filled()
  const file = await openListenerFile(storage.background, directory)
  disk.shorten(paths.openSegment, 0)
  await pass(2000)
  await file.save(file.load())
  await storage.takeSnapshot(snapshotMetadata(12, 1), pieces('store'), pieces('last copy'))
  assert.equal((await readSnapshot(storage))?.application, 'last copy')
})

test('the open segment and the metafile come back after two checks, also while the node writes nothing', async () => {
  for (const file of ['openSegment', 'metafile'] as const) {
    const { disk, paths, pass, seen } = await filled()
    await pass(2000)
    disk.take(paths[file])
    await pass(2000)
    await pass(2000)
    assert.deepEqual(seen.putBack, [paths[file]])
  }
})

test('one finding checks all files, and so does an orderly stop', async () => {
  for (const isStopped of [false, true]) {
    const { disk, paths, pass, storage, seen } = await filled()
    for (const path of Object.values(paths)) disk.take(path)
    await (isStopped ? storage.close() : pass(2000))
    if (isStopped) assert.equal(seen.descriptors, 0)
    await assertSurvivesPowerCut(disk, 12)
  }
})

test('a write during the copy is acknowledged only once the copy has it', async () => {
  const { disk, paths, save, pass } = await filled()
  disk.take(paths.openSegment)
  const renames = hold(disk, ({ kind }) => kind === 'rename')
  await pass(2000)
  const saved = save(entries(13, 13, 1))
  assert.deepEqual([renames.held, await isPending(saved)], [1, true])
  renames.release()
  await saved
  await assertSurvivesPowerCut(disk, 13)
})

test('a copy that is deleted too is made again', async () => {
  const { disk, paths, pass, seen } = await filled()
  disk.take(paths.openSegment)
  const renames = hold(disk, ({ kind }) => kind === 'rename')
  await pass(2000)
  disk.take(`${paths.openSegment}.copy.tmp`)
  renames.release()
  await runTurnsUntil(() => renames.held === 1)
  renames.release()
  await turns()
  assert.deepEqual(seen.lost, [])
  await assertSurvivesPowerCut(disk, 12)
})

test('a file is put back without an alarm, although 19 copies in a row are deleted', async () => {
  const { disk, paths, save, pass, seen } = await filled()
  disk.take(paths.openSegment)
  let copies = 0
  disk.before = ({ kind }) => {
    if (kind === 'rename' && ++copies < 20) disk.take(`${paths.openSegment}.copy.tmp`)
  }
  await pass(2000)
  await runTurnsUntil(() => copies === 20 || seen.lost.length > 0)
  assert.deepEqual(seen.lost, [])
  await save(entries(13, 13, 1))
  await assertSurvivesPowerCut(disk, 13)
})

test('after 20 deleted copies in a row, the file is reported, and saves wait for the next check of all files', async () => {
  const { disk, paths, save, pass, guard } = await filled()
  disk.take(paths.openSegment)
  let deleted = 0
  disk.before = ({ kind }) => {
    if (kind === 'rename' && deleted++ < 20) disk.take(`${paths.openSegment}.copy.tmp`)
  }
  await pass(2000)
  await runTurnsUntil(() => guard.lost !== null)
  const saved = save(entries(13, 13, 1))
  await pass(2000)
  assert.deepEqual([deleted, guard.lost?.cause, await isPending(saved)], [20, 'not-copied', true])
  await pass(30_000)
  await saved
  assert.equal(guard.lost, null)
  await assertSurvivesPowerCut(disk, 13)
})

test('a snapshot whose incomplete file is deleted still gets its name, whether it is taken or received', async () => {
  const { disk, storage, failures } = await filled()
  const deleteIncomplete = () => {
    const found = [...disk.files().keys()].filter((path) => path.endsWith('.snapshot.tmp'))
    assert.equal(found.length, 1)
    disk.take(found[0])
  }
  async function* application() {
    deleteIncomplete()
    yield Buffer.from('taken')
  }
  await storage.takeSnapshot(snapshotMetadata(8, 1), pieces('store'), application())
  assert.deepEqual(await readSnapshot((await open(disk.copy().mount())).storage), { id: '1/8', application: 'taken' })
  const { file, bytes } = encodeSnapshot(snapshotMetadata(9, 1), [Buffer.from('received')])
  const incoming = await storage.receiveSnapshot(file)
  await incoming.append(bytes)
  deleteIncomplete()
  await incoming.finish(acceptsStore)
  await storage.keepSnapshot(file.lastIncluded)
  assert.deepEqual(await readSnapshot((await open(disk.copy().mount())).storage), {
    id: '1/9',
    application: 'received',
  })
  assert.deepEqual(failures, [])
})

for (const file of ['openSegment', 'metafile', 'oldSegment', 'snapshot'] as const)
  test(`after the ${file} was shortened, no save completes, nothing fails, and the storage can still close`, async () => {
    const { disk, paths, save, pass, guard, storage, failures } = await filled()
    disk.shorten(paths[file], 0)
    await pass(30_000)
    assert.deepEqual(guard.lost, { path: paths[file], cause: 'destroyed' })
    assert.equal(await isPending(save(entries(13, 13, 1))), true)
    await storage.close()
    assert.deepEqual(failures, [])
  })

test('a truncation is noticed although a later write has made the file long again', async () => {
  const { disk, save, pass, guard } = await filled()
  await save(entries(13, 13, 1, 5000))
  const path = [...disk.files()].find(([name, { length }]) => name.endsWith('.segment') && length > 5000)[0]
  const file = await guard.disk.open(path, 'update')
  disk.shorten(path, 0)
  file.write(Buffer.from('late'), 9000)
  await pass(2000)
  assert.equal(guard.lost?.path, path)
})

test('a read of a shortened file does not fail, because that would end the process', async () => {
  const { disk, paths, storage, guard } = await filled()
  const snapshot = await storage.openSnapshot()
  disk.shorten(paths.oldSegment, 40)
  disk.shorten(paths.snapshot, 0)
  assert.equal(await isPending(storage.read(1, 2, 10_000)), true)
  assert.equal(await isPending(snapshot.application()[Symbol.asyncIterator]().next()), true)
  assert.notEqual(guard.lost, null)
  assert.deepEqual(ids(await storage.read(12, 12, 10_000)), ['1/12'])
})

test('a shortened snapshot can be written again through the same entry', async () => {
  const { disk, paths, storage, guard } = await filled()
  disk.shorten(paths.snapshot, 10)
  await guard.checkAll()
  assert.equal(storage.isNewestSnapshotDestroyed, true)
  await storage.takeSnapshot(snapshotMetadata(4, 1), pieces('store'), pieces('written again'))
  assert.deepEqual(await readSnapshot(storage), { id: '1/4', application: 'written again' })
  assert.equal(storage.isNewestSnapshotDestroyed, false)
})

test('saves wait while the copy fails, and continue once it succeeds', async () => {
  const { disk, paths, save, pass, guard } = await filled()
  disk.take(paths.openSegment)
  disk.before = ({ kind, path }) => {
    if (kind === 'write' && path.endsWith('.copy.tmp')) throw systemError('ENOSPC', 'no space left', path)
  }
  await pass(2000)
  const saved = save(entries(13, 13, 1))
  assert.deepEqual([guard.lost?.cause, await isPending(saved)], ['not-copied', true])
  assert.equal(disk.files().has(`${paths.openSegment}.copy.tmp`), false)
  const failedRead = assert.rejects(guard.hangIfLost(new Error('other damage')), /other damage/)
  assert.equal(await isPending(failedRead), true)
  disk.before = () => {}
  await pass(30_000)
  assert.equal(await isPending(failedRead), false)
  await Promise.all([saved, failedRead])
  await assertSurvivesPowerCut(disk, 13)
})

test('a deleted segment gets the room of the reserve on a nearly full disk', async () => {
  const { disk, paths, save, pass, guard, time, storage } = await filled({ reserveBytes: 64 * 1024 })
  await fireTimersUntil(time, () => disk.files().has(`${directory}/reserve`))
  disk.take(paths.openSegment)
  disk.before = ({ kind, path }) => {
    if (kind === 'write' && path.endsWith('.copy.tmp') && disk.files().has(`${directory}/reserve`))
      throw systemError('ENOSPC', 'no space left', path)
  }
  await pass(2000)
  await runTurnsUntil(() => disk.files().has(paths.openSegment))
  await save(entries(13, 13, 1))
  assert.equal(guard.lost, null)
  await fireTimersUntil(time, () => !storage.isFull)
  await assertSurvivesPowerCut(disk, 13)
})

test('a file for which NFS answers ESTALE counts as deleted', async () => {
  const { disk, paths, pass, seen } = await filled()
  disk.take(paths.oldSegment)
  seen.inspectionError = systemError('ESTALE', 'stale file handle', paths.oldSegment)
  await pass(30_000)
  assert.ok(seen.putBack.includes(paths.oldSegment))
})

test('a low limit of open files lowers the number of segments that are held open', async () => {
  const { disk, save, storage } = await filled()
  for (const each of entries(13, 100, 1, 3000)) await save([each])
  await storage.close()
  const { seen, pass, storage: reopened } = await openGuarded(disk, {}, 160)
  assert.equal((await readAll(reopened)).length, 100)
  await pass(30_000)
  assert.ok(seen.descriptors <= 26, `${seen.descriptors} descriptors`)
})

test('a directory that another process owns is left alone', async () => {
  const { disk, paths, pass, seen, save } = await filled()
  seen.isOwner = false
  disk.put(paths.metafile, Buffer.from('of another process'))
  await pass(2000)
  assert.equal(String(disk.files().get(paths.metafile)), 'of another process')
  assert.equal(await isPending(save(entries(13, 13, 1))), true)
})

test('compaction raises no alarm, also if another program has removed the segment first', async () => {
  const { disk, paths, storage, pass, seen, failures } = await filled()
  for (const index of [8, 12]) await storage.takeSnapshot(snapshotMetadata(index, 1), pieces('store'), pieces('state'))
  disk.take(paths.oldSegment)
  storage.compact({ index: 12, term: 1 })
  await turns()
  await pass(30_000)
  assert.deepEqual([seen.putBack, seen.lost, failures], [[], [], []])
  assert.deepEqual([disk.files().has(paths.oldSegment), disk.files().has(paths.snapshot)], [false, false])
})

test('a large file is still freed in steps, although the node has held it open', async () => {
  const { disk, storage, time } = await filled()
  disk.stepBytes = 20
  for (const index of [8, 12]) await storage.takeSnapshot(snapshotMetadata(index, 1), pieces('store'), pieces('state'))
  await runTurnsUntil(() => {
    time.fire()
    return disk.count('shorten') > 1
  })
})

test('a very long log needs a bounded number of descriptors, and the loss of an old segment is still noticed', async () => {
  const { disk, paths, save, storage } = await filled()
  for (const each of entries(13, 100, 1, 3000)) await save([each])
  await storage.close()
  const { seen, pass, guard, storage: reopened } = await openGuarded(disk)
  assert.equal((await readAll(reopened)).length, 100)
  await pass(30_000)
  assert.ok(seen.descriptors <= 70, `${seen.descriptors} descriptors`)
  assert.equal(guard.lost, null)
  disk.take(paths.oldSegment)
  await pass(30_000)
  assert.deepEqual(guard.lost, { path: paths.oldSegment, cause: 'destroyed' })
})

test('a node that refuses to start names its newest snapshot, that time, and `restore` before `reset`', async () => {
  for (const file of ['openSegment', 'oldSegment', 'metafile'] as const) {
    const { disk, paths, storage } = await filled()
    await storage.close()
    disk.take(paths[file])
    const wanted = new RegExp(
      `snapshot is ${paths.snapshot}, .*1970-01-01T00:00:01.004Z.*\`raft-sidecar restore\`.*reset`,
    )
    await assert.rejects(open(disk.mount()), wanted)
  }
})

test('a segment that the log has written to and left is checked as soon as an open one', async () => {
  const { disk, paths, save, pass, seen } = await filled()
  await pass(2000)
  disk.take(paths.openSegment)
  for (const each of entries(13, 18, 1, 700)) await save([each])
  await pass(2000)
  assert.deepEqual(seen.putBack, [paths.openSegment])
  await assertSurvivesPowerCut(disk, 18)
})

test('a file that is opened while the node removes it does not come back', async () => {
  const { disk, paths, guard, pass, seen } = await filled()
  const removals = hold(disk, ({ kind }) => kind === 'remove')
  const removed = guard.disk.remove(paths.oldSegment)
  await runTurnsUntil(() => removals.held === 1)
  await (await guard.disk.open(paths.oldSegment, 'read')).close()
  removals.release()
  await removed
  await pass(30_000)
  assert.deepEqual([seen.putBack, disk.files().has(paths.oldSegment)], [[], false])
})

test('saves continue when an operator moves a file back that could not be copied', async () => {
  const { disk, paths, save, pass, guard, seen } = await filled()
  const operator = disk.mount()
  await operator.rename(paths.openSegment, `${paths.openSegment}.1`)
  seen.isOwner = false
  await pass(2000)
  assert.equal(guard.lost?.cause, 'not-copied')
  seen.isOwner = true
  await operator.rename(`${paths.openSegment}.1`, paths.openSegment)
  await pass(30_000)
  assert.equal(guard.lost, null)
  await save(entries(13, 13, 1))
  await assertSurvivesPowerCut(disk, 13)
})

/** The first segment is compacted, and stays for `restore --until`. `first` is the segment after it. */
async function withPastSegment() {
  const kit = await filled({ pastBytes: 1_000_000 })
  const keepPast = async () => {
    kit.storage.keepPast({ isWanted: true, oldestMs: 0 })
    await turns()
  }
  await keepPast()
  await kit.storage.takeSnapshot(snapshotMetadata(8, 1), pieces('store'), pieces('state'))
  kit.storage.compact({ index: 8, term: 1 })
  await turns()
  const [first] = [...kit.disk.files().keys()].filter((path) => path.endsWith('.segment')).sort()
  assert.notEqual(first, kit.paths.oldSegment)
  const readPast = () => kit.storage.readPast({ from: 1, through: 8, maxBytes: 100_000, termAt: () => 1 })
  return { ...kit, first, keepPast, readPast }
}

test('a deleted segment does not cost the past segments before it', async () => {
  const { disk, first, keepPast, readPast } = await withPastSegment()
  disk.take(first)
  await keepPast()
  assert.deepEqual(ids(await readPast()), ids(entries(1, 8, 1)))
})

test('a shortened segment does not stop a node that keeps past segments', async () => {
  const { disk, first, keepPast, readPast, failures, guard } = await withPastSegment()
  disk.shorten(first, 0)
  await keepPast()
  assert.deepEqual([failures, guard.lost?.path], [[], first])
  assert.deepEqual(ids(await readPast()), ids(entries(1, 5, 1)))
})

test('a save that waits for a copy does not complete when the storage closes without that copy', async () => {
  const { disk, paths, save, pass, storage, seen } = await filled()
  disk.take(paths.openSegment)
  seen.isOwner = false
  await pass(2000)
  const saved = save(entries(13, 13, 1))
  await storage.close()
  assert.equal(await isPending(saved), true)
})

test('before an exit, deleted and replaced files come back at once, but not a shortened one', async () => {
  const { disk, paths, guard, seen } = await filled()
  const before = disk.files()
  disk.shorten(paths.oldSegment, 10)
  for (const path of [paths.oldSegment, paths.openSegment, paths.snapshot]) disk.take(path)
  disk.put(paths.metafile, Buffer.alloc(0))
  seen.isOwner = false
  guard.putBackBeforeExit()
  assert.deepEqual(seen.putBack, [])
  seen.isOwner = true
  guard.putBackBeforeExit()
  before.delete(paths.oldSegment)
  assert.deepEqual(disk.files(), before)
  assert.deepEqual(seen.putBack.toSorted(), [paths.openSegment, paths.snapshot, paths.metafile].sort())
})

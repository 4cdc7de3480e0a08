// A replacement of a node's files is interrupted at every operation, and then repeated or rolled back. The old files
// survive, and no node starts on a mixture.

import assert from 'node:assert/strict'
import test from 'node:test'
import { crc32 } from 'node:zlib'
import { StorageFullError } from '../../../../src/server/base/errors.ts'
import { checkBackup } from '../../../../src/server/recovery/check-backup.ts'
import { hasRun, saveCommandNote } from '../../../../src/server/recovery/named-command.ts'
import { refuseUsed, restoreDirectory } from '../../../../src/server/recovery/new-directory.ts'
import { nextOldName, oldDirectoriesIn } from '../../../../src/server/recovery/old-directories.ts'
import {
  filesOfNode,
  type HeldDirectory,
  markJoinOnly,
  type NestedDisk,
  replaceFiles,
  rollBack,
} from '../../../../src/server/recovery/replace-files.ts'
import { openSurvivor } from '../../../../src/server/recovery/survivor.ts'
import { isFounded } from '../../../../src/server/storage/directory/open-directory.ts'
import { createDurably } from '../../../../src/server/storage/disk/disk.ts'
import { OpenSnapshot } from '../../../../src/server/storage/snapshots/stored-snapshot.ts'
import { losesEverything, losesSome, MemoryDisk } from '../../../tools/storage/memory-disk.ts'
import {
  directory,
  encodeSnapshot,
  entries,
  founding,
  open,
  seeded,
  snapshotMetadata,
} from '../../../tools/storage/storage-kit.ts'

const backup = `${directory}/monday.snapshot`

/**
 * The disk in memory has no subdirectories, so `a/b` is stored as `a|b`, beside an empty file `a`. Its names then reach
 * the disk in order. A real disk may not keep that order, so a marker may only change after all moves are synced.
 */
function hold(machine: MemoryDisk): HeldDirectory {
  const flat = machine.mount()
  const inside = (path: string) => path.slice(directory.length + 1)
  const at = (path: string) => `${directory}/${inside(path).replace('/', '|')}`
  const parent = (path: string) => path.slice(0, path.lastIndexOf('/'))
  const unsynced = new Set<string>()
  const changing = (path: string) => {
    if (['replacing', 'restoring', 'undone'].includes(inside(path))) assert.deepEqual([...unsynced], [])
    return at(path)
  }
  const disk: NestedDisk = {
    async list(path) {
      const names = await flat.list(directory)
      if (path === directory) return names.filter((name) => !name.includes('|'))
      assert.ok(names.includes(inside(path)), `${path} exists`)
      return names.filter((name) => name.startsWith(`${inside(path)}|`)).map((name) => name.replace(/.*\|/, ''))
    },
    async makeDirectory(path) {
      if (path !== directory) await flat.open(path, 'create')
      await flat.syncDirectory(directory)
    },
    async removeDirectory(path) {
      assert.deepEqual(await disk.list(path), [])
      await flat.remove(path)
    },
    rename(from, to) {
      if (parent(from) === parent(to)) return flat.rename(at(from), changing(to))
      unsynced.add(parent(from)).add(parent(to))
      return flat.rename(at(from), at(to))
    },
    syncDirectory(path) {
      unsynced.delete(path)
      return flat.syncDirectory(directory)
    },
    open: (path, mode) => flat.open(at(path), mode),
    remove: (path) => flat.remove(changing(path)),
    room: () => flat.room(directory),
  }
  return { disk, directory, mayGoOn: () => {} }
}

function nodeOf(incarnation: string) {
  const identity = { cluster: 'orders', name: 'n1', peerAddress: 'a:1', incarnation: incarnation.repeat(16) }
  return { identity, after: { index: 1000, term: 100 }, position: 41, segmentBytes: 4096 }
}

async function restoreInto(held: HeldDirectory, path: string, incarnation: string) {
  const state = await OpenSnapshot.open(held.disk, backup, (await checkBackup(held.disk, backup)).verified)
  await restoreDirectory({
    ...held,
    ...nodeOf(incarnation),
    directory: path,
    state,
    entries: entries(1001, 1006, 7, 1000),
  })
}

async function replace(held: HeldDirectory, create: (path: string) => Promise<unknown>) {
  await replaceFiles(held, await nextOldName(held.disk, directory, 0), create)
}

const forms = {
  restore: (held: HeldDirectory) => replace(held, (path) => restoreInto(held, path, 'b')),
  async recover(held: HeldDirectory) {
    const { snapshot: state, entriesAfter } = await openSurvivor(held.disk, directory)
    const kept = []
    for await (const entry of entriesAfter(1000)) kept.push(entry)
    assert.ok(state)
    await replace(held, (path) => restoreDirectory({ ...held, ...nodeOf('c'), directory: path, state, entries: kept }))
  },
  reset: (held: HeldDirectory) => replace(held, (path) => markJoinOnly(held.disk, path)),
  /** The steps with which release 0.12 puts back the files of the newest old directory. */
  async 'undo of release 0.12'({ disk }: HeldDirectory) {
    const [from] = await oldDirectoriesIn(disk, directory)
    const to = await nextOldName(disk, directory, 0)
    const write = (name: string, text: string) =>
      createDurably(disk, directory, name, (file) => file.write(Buffer.from(text), 0))
    async function move(source: string, target: string) {
      await disk.makeDirectory(target)
      for (const name of await filesOfNode(disk, source)) await disk.rename(`${source}/${name}`, `${target}/${name}`)
      for (const path of [target, source]) await disk.syncDirectory(path)
    }
    await write('replacing', JSON.stringify({ from, to, areOldFilesOut: false }))
    await write('restoring', '')
    await move(directory, `${directory}/${to}`)
    await write('replacing', JSON.stringify({ from, to, areOldFilesOut: true }))
    await move(`${directory}/${from}`, directory)
    await disk.removeDirectory(`${directory}/${from}`)
    await disk.remove(`${directory}/restoring`)
    await disk.syncDirectory(directory)
    await disk.rename(`${directory}/replacing`, `${directory}/undone`)
    await disk.syncDirectory(directory)
  },
  /** Every command first rolls back, and `reset --undo` does nothing else. */
  async rollback() {},
}

type Form = keyof typeof forms

async function run(machine: MemoryDisk, form: Form): Promise<MemoryDisk> {
  const held = hold(machine)
  await rollBack(held)
  await forms[form](held)
  // Success must be durable. A repeated rollback may have had nothing to do.
  if (form !== 'rollback') machine.failPower(losesEverything)
  return machine
}

/** A node that has run, with a backup in its directory. */
async function usedMachine(): Promise<MemoryDisk> {
  const { bytes } = encodeSnapshot(snapshotMetadata(40, 7), [Buffer.from('state')], 'orders', [Buffer.from('keys')])
  const machine = MemoryDisk.holding(new Map([[backup, bytes]]))
  const held = hold(machine)
  await replace(held, (path) => restoreInto(held, path, 'a'))
  const identity = { cluster: 'orders', nodeId: 'n1', newIncarnation: 'new', foundingConfiguration: founding }
  await (await open(machine.mount(), { identity })).storage.close()
  for (const name of ['known-peers', 'replaced-state-7']) machine.put(`${directory}/${name}`, Buffer.from(name))
  return MemoryDisk.holding(machine.files())
}

/** The files with data in the data directory, or in one of its old directories. */
function dataOf(machine: MemoryDisk, old = ''): string {
  const prefix = old === '' ? `${directory}/` : `${directory}/${old}|`
  return [...machine.files()]
    .filter(([path]) => path.startsWith(prefix))
    .map(([path, bytes]) => `${path.slice(prefix.length)} ${crc32(bytes)}`)
    .filter((line) => !/^(old-|replacing|undone|reserve|monday|restoring\.tmp)/.test(line))
    .sort()
    .join()
}

async function assertKept(machine: MemoryDisk, data: string): Promise<void> {
  const olds = await oldDirectoriesIn(hold(machine).disk, directory)
  assert.ok(olds.some((old) => dataOf(machine, old) === data))
  assert.ok(machine.files().has(backup))
}

/** Yields the machine after a kill and after power failures, at each operation of the command. */
async function* interruptions(start: MemoryDisk, form: Form): AsyncGenerator<MemoryDisk> {
  for (let step = 0; ; step++) {
    const machine = start.copy()
    let left = step
    machine.before = ({ kind }) => {
      if (!['list', 'read', 'size', 'close'].includes(kind) && left-- === 0) machine.halt()
    }
    await run(machine, form).catch((error: unknown) => assert.ok(machine.isHalted, error as Error))
    if (left >= 0) return assert.ok(step > (form === 'rollback' ? 1 : 10))
    for (const failure of [null, losesEverything, losesSome(seeded(step))]) {
      const crashed = machine.copy()
      if (failure !== null) crashed.failPower(failure)
      yield crashed
    }
  }
}

async function assertWholeOrRefused(machine: MemoryDisk, wholes: readonly string[]): Promise<void> {
  if (wholes.includes(dataOf(machine))) return
  const { disk } = hold(machine)
  await assert.rejects(
    isFounded(disk, directory),
    /Run that command again, or go back with `raft-sidecar reset --undo`/,
  )
  await assert.rejects(refuseUsed(disk, directory), /reset --undo/)
  assert.ok((await disk.list(directory)).includes('restoring'))
}

for (const form of ['restore', 'recover', 'reset'] as const) {
  test(`an interrupted ${form} can be repeated or rolled back, and loses no file`, async () => {
    const start = await usedMachine()
    const [before, after] = [dataOf(start), dataOf(await run(start.copy(), form))]
    assert.notEqual(before, after)
    for await (const machine of interruptions(start, form)) {
      await assertWholeOrRefused(machine, [before, after])
      const hasFinished = dataOf(machine) === after && !machine.files().has(`${directory}/restoring`)
      const rolledBack = await run(machine.copy(), 'rollback')
      assert.equal(dataOf(rolledBack), hasFinished ? after : before)
      assert.equal(dataOf(await run(machine, form)), after)
      await assertKept(machine, before)
    }
  })
}

test('an interrupted undo of release 0.12 is rolled back, and both sets of files survive', async () => {
  const start = await usedMachine()
  const original = dataOf(start)
  const restored = dataOf(await run(start, 'restore'))
  const outcomes = new Set<string>()
  for await (const machine of interruptions(start, 'undo of release 0.12')) {
    await assertWholeOrRefused(machine, [original, restored])
    const hasFinished = dataOf(machine) === original && !machine.files().has(`${directory}/restoring`)
    const current = dataOf(await run(machine, 'rollback'))
    outcomes.add(current)
    assert.equal(current, hasFinished ? original : restored)
    await assertKept(machine, hasFinished ? restored : original)
    assert.equal(await isFounded(hold(machine).disk, directory), true)
  }
  assert.equal(outcomes.size, 2)
})

for (const marker of ['restoring', 'replacing'])
  test(`the rollback of a restore that stopped before it removed "${marker}" can itself be interrupted`, async () => {
    const start = await usedMachine()
    const original = dataOf(start)
    start.before = ({ kind, path }) => {
      if (kind === 'remove' && path === `${directory}/${marker}`) start.halt()
    }
    await assert.rejects(run(start, 'restore'))
    // Without "restoring", the new files are complete, and release 0.7 may have run on them.
    const wanted = marker === 'restoring' ? original : dataOf(start)
    for await (const machine of interruptions(start, 'rollback')) {
      await assertWholeOrRefused(machine, [original, dataOf(start)])
      assert.equal(dataOf(await run(machine, 'rollback')), wanted)
    }
  })

test('a node can start with its old files after a restore has found no room', async () => {
  const machine = await usedMachine()
  const original = dataOf(machine)
  machine.take(`${directory}/reserve`)
  machine.capacityBytes = [...machine.files().values()].reduce((sum, { length }) => sum + length, 3000)
  await assert.rejects(run(machine, 'restore'), StorageFullError)
  assert.equal(dataOf(machine), original)
  assert.equal(await isFounded(hold(machine).disk, directory), true)
})

// Seed 656482235: the marker came back after a power cut, and the node did not start.
test('a repeat that finds its command done makes that durable, even if the command was killed before its last sync', async () => {
  const machine = await usedMachine()
  const held = hold(machine)
  const named = { command: 'restore', name: await nextOldName(held.disk, directory, 0), unixMs: 0 } as const
  let isMarkerRemoved = false
  const killed: NestedDisk = {
    ...held.disk,
    async remove(path) {
      await held.disk.remove(path)
      isMarkerRemoved ||= path === `${directory}/replacing`
    },
    syncDirectory: (path) => (isMarkerRemoved ? Promise.reject(new Error('killed')) : held.disk.syncDirectory(path)),
  }
  const restore = replaceFiles({ ...held, disk: killed }, named.name, async (path) => {
    await restoreInto(held, path, 'b')
    await saveCommandNote(held.disk, path, named)
  })
  await assert.rejects(restore, /killed/)
  assert.equal(await hasRun(held.disk, directory, named), true)
  machine.failPower(losesEverything)
  assert.equal(await isFounded(hold(machine).disk, directory), true)
})

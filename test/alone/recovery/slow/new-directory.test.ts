// Creating a data directory from a backup and the entries after it. After an interruption no node starts on the
// directory, and the restore can be repeated.

import assert from 'node:assert/strict'
import test from 'node:test'
import { crc32 } from 'node:zlib'
import { FatalError, InvalidSnapshotError, StorageFullError } from '../../../../src/server/base/errors.ts'
import { checkBackup } from '../../../../src/server/recovery/check-backup.ts'
import { refuseUsed, restoreDirectory } from '../../../../src/server/recovery/new-directory.ts'
import { inspectDirectory } from '../../../../src/server/storage/directory/inspect-directory.ts'
import type { Disk } from '../../../../src/server/storage/disk/disk.ts'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import { foundingDigest } from '../../../../src/server/storage/founding-digest.ts'
import { readCursor } from '../../../../src/server/storage/small-files/cursor.ts'
import { snapshotName } from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import { OpenSnapshot } from '../../../../src/server/storage/snapshots/stored-snapshot.ts'
import { losesEverything, losesSome, MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import {
  directory,
  encodeSnapshot,
  entries,
  founding,
  ids,
  isDataError,
  open,
  readAll,
  readSnapshot,
  readStore,
  seeded,
  snapshotMetadata,
  temporaryDirectory,
} from '../../../tools/storage/storage-kit.ts'

const file = '/backups/orders.snapshot'
const application = Buffer.alloc(600_000, 'state at 40 ')
const store = Buffer.alloc(300_000, 'keys at 40 ')
const history = [{ term: 7, id: 5, from: 30 }]
const backup = encodeSnapshot({ ...snapshotMetadata(40, 7), history }, [application], 'orders', [store])
const members = { members: [{ id: 'n5~ffeeddcc', peerAddress: 'e:1', role: 'voter' as const }] }
const identity = { cluster: 'copies', name: 'n5', peerAddress: 'e:1', incarnation: 'ffeeddccbbaa9988' }

function machineWith(bytes: Buffer = backup.bytes): MemoryDisk {
  const machine = MemoryDisk.holding(new Map([[file, bytes]]))
  machine.createDirectory(directory)
  return machine
}

/** The new log begins here, and the first leader has a later term. */
const after = { index: 1000, term: 100 }
const restored = { lastIncluded: { index: 1000, term: 7 } }
/** Entries for several segments. */
const tail = [...entries(1001, 1004, 7), ...entries(1005, 1012, 8, 1000), ...entries(1013, 1014, 9, 5000)]

interface Details {
  readonly path?: string
  readonly source?: string
  readonly identity?: typeof identity
  readonly mayGoOn?: () => void
}

async function restoreOn(disk: Disk, { path = directory, source = file, ...details }: Details = {}) {
  const backup = await checkBackup(disk, source)
  const state = await OpenSnapshot.open(disk, backup.path, backup.verified)
  const more = {
    state,
    after,
    entries: tail,
    delivered: { trustedFrom: 1, place: null },
    segmentBytes: 4096,
    mayGoOn: () => {},
  }
  return restoreDirectory({ disk, directory: path, identity, ...more, ...details }).finally(() => state.close())
}

function restore(machine: MemoryDisk, mayGoOn = () => {}) {
  return restoreOn(machine.mount(), { mayGoOn })
}

function start(machine: MemoryDisk) {
  const { cluster, name: nodeId } = identity
  const wanted = { cluster, nodeId, newIncarnation: 'new', foundingConfiguration: founding }
  return open(machine.mount(), { identity: wanted })
}

function verdict(machine: MemoryDisk) {
  return inspectDirectory({ disk: machine.mount(), directory, isHeld: false })
}

for (const [name, where] of [
  ['memory', async () => ({ disk: machineWith().mount(), path: directory, source: file })],
  [
    'the real disk',
    async (t: test.TestContext) => {
      const path = await temporaryDirectory(t)
      const elsewhere = await temporaryDirectory(t)
      const written = await nodeDisk.open(`${elsewhere}/backup`, 'create')
      written.write(backup.bytes, 0)
      await written.close()
      return { disk: nodeDisk, path, source: `${elsewhere}/backup` }
    },
  ],
] as const) {
  test(`on ${name} a node continues from the backup in a new cluster`, async (t) => {
    const { disk, path, source } = await where(t)
    const checked = await checkBackup(disk, source)
    assert.deepEqual(checked.verified.metadata.history, history)
    assert.equal(checked.verified.cluster, crc32('orders'))
    const snapshot = await restoreOn(disk, { path, source })
    const others = (await disk.list(path)).filter((name) => !name.endsWith('.segment'))
    assert.deepEqual(others, [snapshotName(restored.lastIncluded), 'delivery', 'metafile'])
    const { verdict, log } = await inspectDirectory({ disk, directory: path, isHeld: false })
    assert.deepEqual([verdict.kind, log], ['sound', { firstIndex: 1001, lastIndex: 1014 }])

    const wanted = { cluster: 'copies', nodeId: 'n5', newIncarnation: 'new', foundingConfiguration: founding }
    const { storage, save } = await open(disk, { directory: path, identity: wanted })
    assert.equal(storage.isNew, false)
    assert.deepEqual(storage.newestSnapshot, snapshot)
    assert.deepEqual(storage.identity, {
      cluster: 'copies',
      nodeId: 'n5~ffeeddcc',
      incarnation: identity.incarnation,
      foundingConfiguration: members,
      founders: {},
      foundingDigest: foundingDigest(members, snapshot),
      after,
      joinedIndex: 0,
      restoredFrom: snapshot,
    })
    const configuration = { index: 1000, configuration: members }
    assert.deepEqual(storage.recovered, {
      hardState: { currentTerm: 100, votedFor: null },
      snapshot: { ...snapshotMetadata(40, 7), ...restored, configuration },
      base: restored.lastIncluded,
      termRuns: [
        { from: 1001, term: 7 },
        { from: 1005, term: 8 },
        { from: 1013, term: 9 },
      ],
      lastIndex: 1014,
      lastTimes: { timestampMs: 2_014, clusterTimeMs: 3_014 },
      configurations: [configuration],
    })
    assert.deepEqual(await readSnapshot(storage), { id: '7/1000', application: application.toString() })
    assert.equal(await readStore(storage), store.toString())
    assert.deepEqual(await readCursor(disk, path), { trustedFrom: 1 })
    await save(entries(1015, 1016, 101), { currentTerm: 101, votedFor: 'n5' })
    assert.deepEqual(ids(await readAll(storage, 1016)), ids([...tail, ...entries(1015, 1016, 101)]))
    await storage.close()
  })
}

test("a backup without an application's state can be restored", async () => {
  const machine = machineWith(encodeSnapshot(snapshotMetadata(40, 7), [], 'orders', [store]).bytes)
  await restore(machine)
  const { storage } = await start(machine)
  assert.equal(storage.hasApplicationState, false)
  assert.deepEqual(await readSnapshot(storage), { id: '7/1000', application: '' })
  assert.equal(await readStore(storage), store.toString())
})

test('a file that is not a complete backup is refused before anything is changed', async () => {
  const { bytes } = backup
  const cases: readonly Buffer[] = [
    Buffer.alloc(0),
    Buffer.from('text'),
    bytes.subarray(0, 100),
    bytes.subarray(0, bytes.length - 1),
    Buffer.concat([bytes, Buffer.alloc(1)]),
    ...[0, 9, 40, 200, 300_000, bytes.length - 1].map((at) => {
      const flipped = Buffer.from(bytes)
      flipped[at] = (flipped[at] as number) ^ 1
      return flipped
    }),
  ]
  for (const content of cases) {
    const machine = machineWith(content)
    await assert.rejects(restore(machine), (error) => {
      assert(error instanceof InvalidSnapshotError)
      assert.match(
        error.message,
        /^Cannot restore \/backups\/orders\.snapshot: .* Nothing was changed; restore another backup\.$/,
      )
      return true
    })
    assert.deepEqual([...machine.files().keys()], [file])
  }
  await assert.rejects(
    checkBackup(machineWith().mount(), '/nowhere/file'),
    /Cannot read the backup \/nowhere\/file: ENOENT/,
  )
})

test('a directory that is not empty is refused and left unchanged', async () => {
  const used = new MemoryDisk()
  await (await open(used.mount())).storage.close()
  const node = [...used.files()]
  const cases: readonly (readonly [string, Buffer])[][] = [
    node,
    ...node.map((each) => [each]),
    [[`${directory}/${snapshotName({ index: 1, term: 1 })}`, Buffer.from('x')]],
    [[`${directory}/delivery`, Buffer.from('x')]],
    [[`${directory}/results`, Buffer.from('x')]],
    [[`${directory}/anything`, Buffer.from('x')]],
    [[`${directory}/metafile.tmp`, Buffer.from('x')]],
    [
      [`${directory}/restoring`, Buffer.from('x')],
      [`${directory}/known-peers`, Buffer.from('x')],
    ],
  ]
  for (const files of cases) {
    const machine = machineWith()
    for (const [path, bytes] of files) machine.put(path, bytes)
    const before = machine.files()
    await assert.rejects(restore(machine), (error) => {
      assert(isDataError(error) && error instanceof FatalError)
      assert.match(
        error.message,
        /^Cannot create a node in \/data: it holds .*\. Nothing was changed; add --replace, .* or choose an empty directory\.$/,
      )
      return true
    })
    assert.deepEqual(machine.files(), before)
  }
  await refuseUsed(new MemoryDisk().mount(), '/not/there/yet')
})

test('files of the lock and of the file system do not prevent a restore', async () => {
  const machine = machineWith()
  for (const name of ['owner-3', 'owner-0b0b0b0b-0000-4000-8000-000000000000.tmp', 'lost+found', 'restoring.tmp']) {
    machine.put(`${directory}/${name}`, Buffer.from('x'))
  }
  await restore(machine)
  assert.equal((await verdict(machine)).verdict.kind, 'sound')
})

test('no node starts on an incomplete restore after a crash, and the restore can be repeated', async () => {
  // Two chunks of the application, and one of the store.
  const parts = { application: application.subarray(0, 270_000), store: store.subarray(0, 1_000) }
  const { bytes } = encodeSnapshot(snapshotMetadata(40, 7), [parts.application], 'orders', [parts.store])
  const outcomes = new Set<string>()
  for (const [name, failure] of [
    ['everything that was not synced is lost', () => losesEverything],
    ['some of it is lost', (seed: number) => losesSome(seeded(seed))],
  ] as const) {
    for (let operations = 0; ; operations++) {
      const machine = machineWith(bytes)
      let left = operations
      machine.before = ({ path }) => {
        if (path.startsWith(directory) && left-- === 0) machine.halt()
      }
      const isDone = await restore(machine).then(
        () => true,
        () => false,
      )
      machine.before = () => {}
      machine.failPower(failure(operations))
      const { kind } = (await verdict(machine)).verdict
      outcomes.add(kind)
      const what = `${name}, after ${operations} operations: ${kind}`
      if (isDone) assert.equal(kind, 'sound', what)
      if (kind === 'sound') {
        const { storage } = await start(machine)
        assert.deepEqual(await readSnapshot(storage), { id: '7/1000', application: parts.application.toString() }, what)
        assert.equal(await readStore(storage), parts.store.toString(), what)
        assert.deepEqual(ids(await readAll(storage)), ids(tail), what)
      } else {
        if (kind === 'damaged') await assert.rejects(start(machine), /restoring.*Run the same command again/)
        // A new node would found another cluster, so the directory must hold nothing of the backup.
        else
          assert.deepEqual(
            [...machine.files().keys()].filter((path) => !path.endsWith('.tmp')),
            [file],
            what,
          )
        await restore(machine)
        assert.equal((await verdict(machine)).verdict.kind, 'sound', what)
      }
      if (isDone) break
    }
  }
  assert.deepEqual([...outcomes].sort(), ['damaged', 'new', 'sound'])
})

test('a restore on a full disk is refused and frees its space, and can be repeated when there is room', async () => {
  const machine = machineWith()
  machine.before = ({ kind, path, bytes }) => {
    if ((kind === 'write' || kind === 'zeroFill') && bytes > 1_000) throw systemError('ENOSPC', 'no space left', path)
  }
  await assert.rejects(restore(machine), (error) => {
    assert(error instanceof StorageFullError)
    assert.match(
      error.message,
      /^Cannot create a node in \/data: the disk is full\. Free some disk space, and try again\.$/,
    )
    return true
  })
  machine.before = () => {}
  assert.deepEqual([...machine.files().keys()].sort(), [file, `${directory}/restoring`])
  await assert.rejects(start(machine), /Run the same command again/)
  await restore(machine)
  assert.equal((await verdict(machine)).verdict.kind, 'sound')
})

test('a restore stops writing when the lock on its directory is lost', async () => {
  const machine = machineWith()
  let asked = 0
  const taken = new FatalError(75, 'The lock was taken away')
  const mayGoOn = () => {
    if (++asked === 2) throw taken
  }
  await assert.rejects(restore(machine, mayGoOn), taken)
  assert.deepEqual(
    [...machine.files().keys()].filter((path) => path.startsWith(directory)),
    [`${directory}/restoring`],
  )
})

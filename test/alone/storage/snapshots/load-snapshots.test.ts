// Recovery at the start, continued: snapshots beside the log, and logs that were compacted.

import assert from 'node:assert/strict'
import test from 'node:test'
import { crc32 } from 'node:zlib'
import { exitCodes, FatalError } from '../../../../src/server/base/errors.ts'
import { segmentName } from '../../../../src/server/storage/log/segment.ts'
import { snapshotName } from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import { entry } from '../../../tools/entries.ts'
import { losesEverything, MemoryDisk } from '../../../tools/storage/memory-disk.ts'
import {
  directory,
  encodeSnapshot,
  entries,
  ids,
  open,
  pieces,
  readAll,
  readSnapshot,
  readStore,
  runTurnsUntil,
  snapshotMetadata,
} from '../../../tools/storage/storage-kit.ts'

type Files = Map<string, Buffer>

const segment = (number: number) => `${directory}/${segmentName(number)}`
const snapshot = (index: number, term = 2) => `${directory}/${snapshotName({ index, term })}`
const term2 = { currentTerm: 2, votedFor: 'n1' }
const nextMembers = { members: [{ id: 'n9', peerAddress: 'c:1', role: 'voter' as const }] }

/** A log of entries 1 to 40, the configuration of entry 38 among them, and snapshots through 20 and 30. */
async function whole(compactThrough = 0): Promise<Files> {
  const machine = new MemoryDisk()
  const { save, storage } = await open(machine.mount())
  for (let from = 1; from <= 36; from += 4) await save(entries(from, from + 3, from < 16 ? 1 : 2, 300), term2)
  const payload = Buffer.from(JSON.stringify(nextMembers))
  await save([
    entry({ term: 2, index: 37 }),
    entry({ term: 2, index: 38, kind: 'configuration', payload }),
    ...entries(39, 40, 2),
  ])
  for (const index of [20, 30])
    await storage.takeSnapshot(snapshotMetadata(index, 2), pieces(`store at ${index}`), pieces(`state at ${index}`))
  if (compactThrough > 0) storage.compact({ index: compactThrough, term: 2 })
  await storage.close()
  return machine.files()
}

/** The files of `whole`, with the log compacted through 18. */
const compacted = () => whole(18)

/** A log without entries. */
async function unwritten(): Promise<Files> {
  const machine = new MemoryDisk()
  const { save, storage } = await open(machine.mount())
  await save([], term2)
  await storage.close()
  return machine.files()
}

function put(files: Files, index: number, term = 2): Files {
  const { bytes } = encodeSnapshot(snapshotMetadata(index, term), [Buffer.from(`state at ${index}`)])
  return files.set(snapshot(index, term), bytes)
}

async function load(files: ReadonlyMap<string, Buffer>) {
  const machine = MemoryDisk.holding(files)
  const opened = await open(machine.mount())
  const { storage } = opened
  return {
    ...opened,
    machine,
    recovered: storage.recovered,
    newest: await readSnapshot(storage),
    files: () => machine.files(),
  }
}

async function refused(files: ReadonlyMap<string, Buffer>, file: string, ...words: (string | RegExp)[]): Promise<void> {
  const before = new Map([...files].map(([path, bytes]) => [path, Buffer.from(bytes)]))
  const machine = MemoryDisk.holding(files)
  await assert.rejects(open(machine.mount()), (error) => {
    assert(error instanceof FatalError && error.exitCode === exitCodes.dataError, String(error))
    for (const word of [file, ...words]) assert.match(error.message, word instanceof RegExp ? word : new RegExp(word))
    return true
  })
  for (const [path, bytes] of machine.files()) {
    if (!path.endsWith('metafile')) assert.deepEqual(bytes, before.get(path), `${path} was changed`)
  }
}

test('the newest snapshot is used, the one before it is kept, and older ones are removed', async () => {
  const { newest, recovered, storage, files } = await load(put(put(await whole(), 10, 1), 15, 1))
  assert.deepEqual(newest, { id: '2/30', application: 'state at 30' })
  assert.deepEqual(recovered.base, { index: 0, term: 0 })
  assert.equal((await readAll(storage)).length, 40)
  storage.holdSnapshot(null)
  await storage.close()
  const left = [...files().keys()].filter((path) => path.endsWith('.snapshot'))
  assert.deepEqual(left, [snapshot(20), snapshot(30)])
})

test('a start removes no snapshot before the node has said which one it holds', async () => {
  const { storage } = await load(put(await whole(), 10, 1))
  assert.equal(storage.holdSnapshot({ from: 0, through: 12 }), 10)
})

test('both parts of the newest snapshot are readable, and the state of an application is detected', async () => {
  const both = (await load(await whole())).storage
  assert.equal(both.hasApplicationState, true)
  assert.equal(await readStore(both), 'store at 30')
  const files = await whole()
  const { bytes } = encodeSnapshot(snapshotMetadata(39, 2), [], 'orders', [Buffer.from('store at 39')])
  const { storage, newest } = await load(files.set(snapshot(39), bytes))
  assert.equal(storage.hasApplicationState, false)
  assert.deepEqual(newest, { id: '2/39', application: '' })
  assert.equal(await readStore(storage), 'store at 39')
})

test('the recovered configurations are that of the snapshot and those in later entries', async () => {
  const { recovered } = await load(await whole())
  assert.deepEqual(recovered.configurations, [
    snapshotMetadata(30, 2).configuration,
    { index: 38, configuration: nextMembers },
  ])
  assert.equal((await load(put(await whole(), 39))).recovered.configurations.length, 1)
})

test('unfinished snapshots are removed, and unknown files are left alone', async () => {
  const files = await whole()
  const unfinished = [`${snapshot(36)}.tmp`, `${directory}/received-3.snapshot.tmp`]
  const unknown = [
    '37-2.snapshot',
    'state.snapshot',
    'received-x.snapshot.tmp',
    `${snapshotName({ index: 1, term: 1 })}.bak`,
  ]
  for (const path of [...unfinished, ...unknown.map((name) => `${directory}/${name}`)])
    files.set(path, Buffer.from('?'))
  const { newest, storage, files: found } = await load(files)
  assert.equal(newest?.id, '2/30')
  await storage.close()
  const left = [...found().keys()]
  for (const path of unfinished) assert(!left.includes(path), path)
  for (const name of unknown) assert(left.includes(`${directory}/${name}`), name)
})

test('a log whose first segments were removed begins with the remaining ones', async () => {
  const files = await compacted()
  assert(!files.has(segment(1)))
  const { recovered, storage } = await load(files)
  const { base } = recovered
  assert.deepEqual(base, { index: 17, term: 2 })
  assert.deepEqual(ids(await readAll(storage)), ids(entries(18, 40, 2)))
  assert.deepEqual(recovered.termRuns, [{ from: 18, term: 2 }])
})

test('any number of segments may be missing as long as the snapshot covers them', async () => {
  const files = await compacted()
  for (let number = 1; ; number++) {
    const { recovered, storage } = await load(files)
    assert.equal(recovered.lastIndex, 40)
    assert.equal((await readAll(storage)).length, 40 - recovered.base.index)
    files.delete(segment(number))
    if (number < 2) continue
    if (await isLoadable(files)) continue
    await refused(files, segment(number), 'begins after entry', 'ends with entry 30')
    return
  }
})

async function isLoadable(files: ReadonlyMap<string, Buffer>): Promise<boolean> {
  return open(MemoryDisk.holding(files).mount()).then(
    () => true,
    () => false,
  )
}

const superseded: readonly [name: string, index: number, term: number, files: () => Promise<Files>][] = [
  ['ends before the snapshot', 60, 2, whole],
  ['was compacted and ends before the snapshot', 60, 2, compacted],
  ['has no entries', 60, 2, unwritten],
  ['conflicts with the snapshot’s last entry', 40, 3, whole],
]
for (const [name, index, term, make] of superseded) {
  test(`a snapshot durably replaces a log that ${name}`, async () => {
    const files = put(await make(), index, term)
    if (term > 2) files.set(`${directory}/metafile`, await metafileOfTerm(term))
    const { recovered, storage, machine, save } = await load(files)
    assert.deepEqual(recovered.base, { index, term })
    assert.equal(recovered.lastIndex, index)
    assert.deepEqual(recovered.termRuns, [])
    assert.deepEqual(recovered.lastTimes, { timestampMs: 1_000 + index, clusterTimeMs: 2_000 + index })
    assert.deepEqual(await storage.read(1, 100, 1e6), [])
    await save(entries(index + 1, index + 2, term))
    machine.failPower(losesEverything)
    const again = await open(machine.mount())
    assert.deepEqual(again.storage.recovered.base, { index, term })
    assert.deepEqual(ids(await readAll(again.storage)), ids(entries(index + 1, index + 2, term)))
    await again.storage.close()
    const old = [...files.keys()].filter((path) => path.endsWith('.segment')).length
    if (old > 2) assert(!machine.files().has(segment(1)))
  })
}

async function metafileOfTerm(currentTerm: number): Promise<Buffer> {
  const machine = new MemoryDisk()
  const { save, storage } = await open(machine.mount())
  await save([], { currentTerm, votedFor: null })
  await storage.close()
  return machine.files().get(`${directory}/metafile`) as Buffer
}

test('a log that holds the snapshot’s last entry keeps its entries before and after it', async () => {
  for (const index of [1, 16, 20, 39, 40]) {
    const files = await whole()
    for (const path of [snapshot(20), snapshot(30)]) files.delete(path)
    const { recovered, storage } = await load(put(files, index, index < 17 ? 1 : 2))
    assert.equal(recovered.snapshot?.lastIncluded.index, index)
    assert.equal(recovered.lastIndex, 40)
    assert.equal((await readAll(storage)).length, 40)
  }
})

const gone: readonly [name: string, change: (files: Files) => string, ...words: string[]][] = [
  [
    'a log that begins later, and no snapshot',
    (files) => {
      for (const path of [snapshot(20), snapshot(30)]) files.delete(path)
      return segmentName(2)
    },
    'no snapshot',
  ],
  [
    'a log that begins later than the newest snapshot ends',
    (files) => {
      for (const path of [snapshot(20), snapshot(30)]) files.delete(path)
      put(files, 1, 1)
      return '.segment'
    },
    'ends with entry 1:',
  ],
  [
    'a gap between segments',
    (files) => {
      files.delete(segment(4))
      return segmentName(4)
    },
    'missing between',
  ],
  [
    'no segment at all',
    (files) => {
      for (const path of [...files.keys()]) if (path.endsWith('.segment')) files.delete(path)
      return segmentName(1)
    },
    'no other segments',
  ],
  [
    'no metafile',
    (files) => {
      files.delete(`${directory}/metafile`)
      return 'metafile'
    },
    'forget its votes',
  ],
]
for (const [name, change, ...words] of gone) {
  test(`a directory with ${name} is refused`, async () => {
    const files = await compacted()
    await refused(files, change(files), 'Restore', ...words)
  })
}

test('a snapshot without a metafile is refused, because the node would forget its votes', async () => {
  await refused(put(new Map(), 30), 'metafile', 'forget its votes')
})

test('a log whose only segment has no batch is refused, because its first index is unknown', async () => {
  const files = await compacted()
  const first = Math.min(...[...files.keys()].map((path) => Number(/(\d+)\.segment/.exec(path)?.[1] ?? '999')))
  for (const path of [...files.keys()]) {
    if (path.endsWith('.segment') && path !== segment(first)) files.delete(path)
  }
  files.set(segment(first), Buffer.concat([(files.get(segment(first)) as Buffer).subarray(0, 32), Buffer.alloc(4064)]))
  await refused(files, segment(first - 1), 'where the log begins')
})

test('a snapshot with a later term than the metafile is refused', async () => {
  await refused(put(await whole(), 40, 3), 'metafile', 'reach term 3')
})

const damages: readonly [name: string, change: (bytes: Buffer) => Buffer, ...words: RegExp[]][] = [
  ['a flipped bit', (bytes) => flip(bytes, 60), /damaged at offset \d+/],
  ['a flipped bit in its last byte', (bytes) => flip(bytes, bytes.length - 1), /damaged at offset \d+/],
  ['a missing end', (bytes) => bytes.subarray(0, -1), /damaged at offset \d+/],
  ['a byte after its end', (bytes) => Buffer.concat([bytes, Buffer.alloc(1)]), /damaged at offset \d+/],
  ['text', () => Buffer.from('text'), /damaged at offset 0/],
  ['another format version', otherVersion, /format 3, this program reads format 2/],
  ['another cluster', () => encodeSnapshot(snapshotMetadata(30, 2), [], 'invoices').bytes, /another cluster/],
  [
    'the name of another snapshot',
    () => encodeSnapshot(snapshotMetadata(29, 2), []).bytes,
    /entry 29 of term 2: it was renamed/,
  ],
]
for (const [name, change, ...words] of damages) {
  test(`a newest snapshot with ${name} is refused, and the error says that it can be removed`, async () => {
    for (const make of [whole, compacted]) {
      const files = await make()
      const rotten = change(files.get(snapshot(30)) as Buffer)
      files.set(snapshot(30), rotten)
      await refused(files, snapshot(30), 'can be removed without loss', snapshotName({ index: 20, term: 2 }), ...words)
      files.delete(snapshot(30))
      const { recovered, newest } = await load(files)
      assert.equal(recovered.lastIndex, 40)
      assert.equal(newest?.id, '2/20')
    }
  })
}

const helpless: readonly [name: string, make: () => Promise<Files>, change: (files: Files) => void][] = [
  ['the log does not reach back to the older snapshot', () => whole(28), () => {}],
  ['the older snapshot is damaged too', compacted, (files) => void files.set(snapshot(20), Buffer.from('text'))],
  ['there is no older snapshot and the log is compacted', compacted, (files) => void files.delete(snapshot(20))],
]
for (const [name, make, change] of helpless) {
  test(`a damaged newest snapshot must be restored from a copy when ${name}`, async () => {
    const files = await make()
    files.set(snapshot(30), flip(files.get(snapshot(30)) as Buffer, 60))
    change(files)
    await refused(files, snapshot(30), 'Restore the file', 'join again')
    assert.doesNotMatch(String(await open(MemoryDisk.holding(files).mount()).catch((error) => error)), /can be removed/)
  })
}

test('a damaged only snapshot can be removed when the log is complete', async () => {
  const files = await whole()
  files.delete(snapshot(20))
  files.set(snapshot(30), flip(files.get(snapshot(30)) as Buffer, 60))
  await refused(files, snapshot(30), 'can be removed without loss: the log holds the same data')
  files.delete(snapshot(30))
  assert.equal((await load(files)).recovered.snapshot, null)
})

test('damage in an older snapshot does not prevent a start', async () => {
  const files = await whole()
  files.set(snapshot(20), Buffer.from('text'))
  assert.equal((await load(files)).newest?.id, '2/30')
})

test('a torn tail is cut off only if everything else is intact', async () => {
  const machine = new MemoryDisk()
  const { save, storage } = await open(machine.mount())
  await save(entries(1, 3, 2), term2)
  await storage.takeSnapshot(snapshotMetadata(2, 2), pieces(), pieces('state'))
  await save(entries(4, 4, 2))
  await runTurnsUntil(() => machine.files().has(segment(2)))
  const files = machine.files()
  const bytes = files.get(segment(1)) as Buffer
  bytes[bytes.lastIndexOf('RBAT') + 60] = 7
  files.set(snapshot(2), flip(files.get(snapshot(2)) as Buffer, 60))
  await refused(files, snapshot(2))
  files.set(snapshot(2), flip(files.get(snapshot(2)) as Buffer, 60))
  const { tornTails, recovered } = await load(files)
  assert.equal(tornTails.length, 1)
  assert.equal(recovered.lastIndex, 3)
})

function flip(bytes: Buffer, at: number): Buffer {
  const flipped = Buffer.from(bytes)
  flipped[at] = (flipped[at] as number) ^ 1
  return flipped
}

function otherVersion(bytes: Buffer): Buffer {
  const changed = Buffer.from(bytes)
  changed.writeUInt32LE(3, 8)
  changed.writeUInt32LE(crc32(changed.subarray(0, 28)), 28)
  return changed
}

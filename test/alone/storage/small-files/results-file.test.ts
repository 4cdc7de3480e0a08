// Results that survive an orderly restart: all are loaded or none, and errors of the file or the disk cause only a
// warning.

import assert from 'node:assert/strict'
import test from 'node:test'
import type { KeptResult } from '../../../../src/server/node/ports.ts'
import type { Disk } from '../../../../src/server/storage/disk/disk.ts'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import { ResultsFile, resultsName } from '../../../../src/server/storage/small-files/results-file.ts'
import { losesEverything, losesSome, MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import { directory, open, seeded, temporaryDirectory } from '../../../tools/storage/storage-kit.ts'

const path = `${directory}/${resultsName}`
const results: readonly KeptResult[] = [
  { index: 7, resultJson: '{ "ok": true }' },
  { index: 9, resultJson: '"ä€🙂\\n"' },
  { index: 8, resultJson: '[1,\n2]' },
]

async function openFile(disk: Disk, options: { directory?: string; incarnation?: string } = {}) {
  const warnings: string[] = []
  const warn = (message: string) => warnings.push(message)
  const file = await ResultsFile.open({ disk, directory, incarnation: 'a', warn, ...options })
  return { file, found: file.load(), warnings }
}

async function saved(list = results): Promise<MemoryDisk> {
  const machine = new MemoryDisk()
  machine.createDirectory(directory)
  await (await openFile(machine.mount())).file.save(list)
  return machine
}

test('the next start loads the saved results and removes the file', async (t) => {
  for (const [disk, where] of [
    [(await saved([])).mount(), directory],
    [nodeDisk, await temporaryDirectory(t)],
  ] as const) {
    const many = Array.from({ length: 2_500 }, (_, at) => ({ index: at + 1, resultJson: String(at) }))
    for (const list of [results, [], many]) {
      await (await openFile(disk, { directory: where })).file.save(list)
      const { file, found, warnings } = await openFile(disk, { directory: where })
      assert.deepEqual([found, warnings], [list, []])
      assert.deepEqual(file.load(), [], 'the results are released after they were loaded')
      assert.deepEqual(await disk.list(where), [])
    }
  }
})

test('a damaged file is ignored with a warning', async () => {
  const bytes = (await saved()).files().get(path) as Buffer
  const damaged = [
    ...Array.from(bytes, (byte, at) => Buffer.from(bytes).fill(byte ^ (1 << (at % 8)), at, at + 1)),
    ...Array.from(bytes, (_, length) => bytes.subarray(0, length)),
    Buffer.concat([bytes, Buffer.from('1')]),
  ]
  for (const content of damaged) {
    const { found, warnings } = await openFile(MemoryDisk.holding(new Map([[path, content]])).mount())
    assert.deepEqual(found, [])
    assert.match(warnings.join(), /^Cannot use \/data\/results: it is damaged\. Other nodes are asked instead\.$/)
  }
})

test('the file of another data directory is ignored with a warning', async () => {
  const machine = await saved()
  const { found, warnings } = await openFile(machine.mount(), { incarnation: 'b' })
  assert.deepEqual([found, machine.files().size], [[], 0])
  assert.match(warnings.join(), /another node or version wrote it/)
})

test('a disk error loses the results and causes a warning', async () => {
  for (const kind of ['list', 'open', 'size', 'read', 'remove'] as const) {
    const machine = await saved()
    machine.before = (operation) => {
      if (operation.kind === kind) throw systemError('EIO', 'broken', operation.path)
    }
    const { found, warnings } = await openFile(machine.mount())
    assert.deepEqual([found, warnings.length], [[], 1], kind)
  }
  for (const code of ['EIO', 'ENOSPC']) {
    for (const kind of ['open', 'write', 'sync', 'rename'] as const) {
      const machine = await saved([])
      const { file, warnings } = await openFile(machine.mount())
      machine.before = (operation) => {
        if (operation.kind === kind) throw systemError(code, 'broken', operation.path)
      }
      await file.save(results)
      assert.match(warnings.join(), /^Cannot save \/data\/results: .*broken/, kind)
      assert(!machine.files().has(path))
    }
  }
})

test('after a power failure at any moment all results are found or none, and no other file is left', async () => {
  const seen = new Set<number>()
  for (const failure of [() => losesEverything, (seed: number) => losesSome(seeded(seed))]) {
    for (let operations = 0; ; operations++) {
      const machine = new MemoryDisk()
      const { storage } = await open(machine.mount())
      await storage.close()
      const { file } = await openFile(machine.mount())
      machine.haltAfter(operations)
      await file.save(results)
      const { isHalted } = machine
      machine.before = () => {}
      machine.failPower(failure(operations))
      const again = await open(machine.mount())
      const { found, warnings } = await openFile(machine.mount())
      assert(found.length === 0 || found.length === results.length)
      assert.deepEqual(warnings, [])
      seen.add(found.length)
      assert.deepEqual(
        [...machine.files().keys()].filter((name) => name.includes(resultsName)),
        [],
      )
      await again.storage.close()
      if (!isHalted) break
    }
  }
  assert.deepEqual([...seen].sort(), [0, results.length])
})

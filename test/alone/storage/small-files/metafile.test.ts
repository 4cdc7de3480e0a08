// Metafiles with a correct checksum and a content that no node can have written.

import assert from 'node:assert/strict'
import test from 'node:test'
import { inspectDirectory } from '../../../../src/server/storage/directory/inspect-directory.ts'
import { metafileFormat, metafileName } from '../../../../src/server/storage/small-files/metafile.ts'
import { SlotFile } from '../../../../src/server/storage/small-files/slot-file.ts'
import { MemoryDisk } from '../../../tools/storage/memory-disk.ts'
import { directory, founding, isDataError, open } from '../../../tools/storage/storage-kit.ts'

const content = {
  cluster: 'orders',
  nodeId: 'n1',
  incarnation: '00112233aabbccdd',
  foundingConfiguration: founding,
  restoredFrom: null,
  currentTerm: 1,
  votedFor: null,
  run: null,
}

for (const [what, change] of [
  ['a configuration without members', { foundingConfiguration: { memBers: [] } }],
  ['a member that is null', { foundingConfiguration: { members: [null] } }],
  ['a backup without an entry', { restoredFrom: { lastIncluded: 3, sizeBytes: 1, checksum: 1 } }],
  ['the highest possible term', { currentTerm: 2 ** 48 - 1 }],
  ['a negative term', { currentTerm: -1 }],
] as const) {
  test(`a metafile with ${what} is refused by the start and by log verify`, async () => {
    const machine = new MemoryDisk()
    await (await open(machine.mount())).storage.close()
    machine.take(`${directory}/${metafileName}`)
    const value = Buffer.from(JSON.stringify({ ...content, ...change }))
    await (await SlotFile.create(machine.mount(), directory, metafileName, metafileFormat, value)).close()
    const { verdict } = await inspectDirectory({ disk: machine.mount(), directory, isHeld: false })
    assert(verdict.kind === 'damaged' && verdict.damage.problem === 'Its content is not that of a metafile.')
    await assert.rejects(open(machine.mount()), isDataError)
  })
}

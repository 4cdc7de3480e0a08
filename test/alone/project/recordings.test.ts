// What `npm run release` asks for after it has added a row to the list of releases.

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { releases } from '../../../scripts/release/list.ts'
import { floorVersion } from '../../../src/common/cluster-version.ts'
import { temporaryDirectory } from '../../tools/apps/temporary-directory.ts'
import { unpack } from '../../tools/recorded/archive.ts'
import { archiveOf, nameOfRecording } from '../../tools/recorded/recording.ts'

for (const release of releases)
  test(`${nameOfRecording(release)} has a recording of its commit, with three unequal logs`, async (t) => {
    assert.ok(existsSync(archiveOf(release)), 'Run `node --import tsx test/tools/recorded/record.ts`.')
    const directory = await temporaryDirectory(t)
    await unpack(archiveOf(release), directory)
    const { commit, lastIndexes } = JSON.parse(await readFile(join(directory, 'manifest.json'), 'utf8'))
    assert.equal(commit, release.commit)
    assert.ok(lastIndexes.n1 > lastIndexes.n2 && lastIndexes.n2 > lastIndexes.n3, JSON.stringify(lastIndexes))
  })

test('the floor is the newest cluster version of the previous release', () => {
  assert.equal(floorVersion, releases.at(-1)?.clusterVersion)
})

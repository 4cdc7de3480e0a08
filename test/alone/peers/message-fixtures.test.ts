// This version must understand every message of the previous release. Remove the files of versions below the floor.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { decodeFixture, type MessageFixture } from './message-fixture.ts'

const remedy =
  'Decode what a published release sends. Until it is published, run test/alone/peers/write-fixtures.ts again.'
const directory = new URL('./fixtures/', import.meta.url)

for (const file of readdirSync(directory)) {
  test(`every message of ${file.replace('.jsonl', '')} is decoded as it was meant`, () => {
    const lines = readFileSync(new URL(file, directory), 'utf8').split('\n').slice(0, -1)
    assert(lines.length > 0)
    for (const line of lines) {
      const fixture = JSON.parse(line) as MessageFixture
      assert.deepEqual(decodeFixture(fixture), fixture.message, remedy)
    }
  })
}

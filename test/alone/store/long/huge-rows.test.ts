// A row of a snapshot may be as long as V8's longest string. These tests take about 2 GB of memory.

import assert from 'node:assert/strict'
import { constants } from 'node:buffer'
import { test } from 'node:test'
import { versionOfRelease } from '../../../../scripts/release/list.ts'
import { maxAwaitedMessages, maxStepNameLength, maxWaits } from '../../../../src/common/workflow.ts'
import { maxRowBytes, maxRowLength, textOfRow } from '../../../../src/server/store/row-text.ts'
import { decodeStore, encodeStore } from '../../../../src/server/store/snapshot.ts'
import { Store } from '../../../../src/server/store/store.ts'
import { digestOfStore } from '../../../../src/server/store/store-digest.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { digest } from '../../../tools/store/store-kit.ts'

const pieceBytes = 256 * 1024

async function atOnce(): Promise<void> {}

function load(chunks: AsyncIterable<Uint8Array>, index: number) {
  return decodeStore(chunks, { lastIncluded: { index, term: 1 }, clusterTimeMs: 0 }, atOnce)
}

test('a job with the longest waits that release 0.8 has accepted loads, and has the same digest', async () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: versionOfRelease['0.8.0'] })
  kit.work('s', 1)
  kit.add('a')
  const messages = Array.from({ length: maxAwaitedMessages }, () => '\x01'.repeat(maxStepNameLength))
  const names = Array.from({ length: maxWaits - 1 }, (_, at) => `w${at}`)
  while (names.length > 0) {
    const waits = names.splice(0, 100).map((name) => ({ kind: 'message', name, durationMs: 9, messages }) as const)
    kit.finish('a', 'snoozed', { waits: [{ kind: 'backoff', name: 'now', durationMs: 0 }, ...waits] })
    kit.log.length = 0
  }
  let longestBytes = 0
  async function* pieces() {
    for await (const chunk of encodeStore(kit.store.copy(), atOnce)) {
      longestBytes = Math.max(longestBytes, chunk.length)
      for (let at = 0; at < chunk.length; at += pieceBytes) yield chunk.subarray(at, at + pieceBytes)
    }
  }
  const loaded = new Store(digest, await load(pieces(), kit.index))
  assert.ok(longestBytes > 230e6, `The row has ${longestBytes} bytes`)
  assert.equal(await digestOfStore(loaded.copy(), atOnce), await digestOfStore(kit.store.copy(), atOnce))
})

test('a row may have more bytes than a string has characters', () => {
  assert.equal(maxRowLength, constants.MAX_STRING_LENGTH)
  // With five bytes in the pattern, the pieces end at each place within a character.
  const pattern = `😀x`
  const count = Math.ceil(maxRowLength / 5) + 1
  assert.ok(textOfRow(Buffer.alloc(5 * count, pattern)) === pattern.repeat(count))
})

for (const [what, sizeBytes] of [
  ['that no string can hold', maxRowLength + 1],
  ['without an end', 2 * maxRowBytes],
] as const) {
  test(`a line ${what} is refused`, async () => {
    async function* line() {
      const piece = Buffer.alloc(pieceBytes, 'x')
      for (let sent = 0; sent < sizeBytes; sent += pieceBytes) yield piece
      if (sizeBytes > maxRowBytes) assert.fail('The reader keeps more bytes than any row has')
      yield Buffer.from('\n')
    }
    await assert.rejects(load(line(), 1), /Line 1 of the store is longer than any line that a node can write/)
  })
}

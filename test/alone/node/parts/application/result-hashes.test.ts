// The table of hashes and the texts of recent results: what they keep, and how much.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Quotes } from '../../../../../src/server/node/application/quotes.ts'
import { forEachHash, hashChunkBytes, ResultHashes } from '../../../../../src/server/node/application/result-hashes.ts'
import { entry } from '../../../../tools/entries.ts'
import { fc } from '../../../../tools/fast-check.ts'

/** The log of a real cluster begins far beyond 32 bits. */
const base = 2 ** 45 + 100

function visited(bytes: Uint8Array, after = 0, through = Number.MAX_SAFE_INTEGER) {
  const found: [number, number, boolean][] = []
  forEachHash(bytes, after, through, (...one) => found.push(one))
  return found
}

test('answers of any size together give each hash exactly once, in whatever order the hashes were set', async () => {
  const results = fc.array(fc.tuple(fc.nat(3000), fc.nat(2 ** 32 - 1)), { maxLength: 60 })
  await fc.assert(
    fc.property(results, fc.integer({ min: 1, max: 4 }), fc.nat(3000), (all, limit, last) => {
      const hashes = new ResultHashes()
      for (const [offset, hash] of all) hashes.set(base + offset, hash)
      const found = []
      for (let after = 0; after < base + last;) {
        const { bytes, through } = hashes.encode(after, base + last, limit)
        assert.ok(through > after && bytes.length <= limit * hashChunkBytes)
        found.push(...visited(bytes, after, through))
        after = through
      }
      const expected = [...new Map(all)].filter(([offset]) => offset <= last).sort(([a], [b]) => a - b)
      assert.deepEqual(
        found,
        expected.map(([offset, hash]) => [base + offset, hash, false]),
      )
    }),
  )
})

test('a result is shared with enough votes, and only that outlasts a restart', () => {
  const hashes = new ResultHashes()
  for (const index of [1, 2, 3]) hashes.set(index, 0)
  for (const index of [1, 1, 2, 3, 4]) hashes.confirm(index, 2)
  hashes.forgetVotes(3)
  hashes.confirm(3, 2)
  assert.deepEqual(
    [1, 2, 3, 4].map((index) => hashes.isShared(index)),
    [true, false, false, false],
  )
  const loaded = new ResultHashes()
  loaded.load(hashes.encode(0, 4, 1).bytes)
  loaded.confirm(2, 2)
  assert.deepEqual([loaded.sharedIndex, loaded.lastIndex, loaded.hashAt(2), loaded.hashAt(4)], [1, 3, 0, null])
})

test('hashes stay for the whole log, for at least 131,072 indexes, and for at most a million', () => {
  const hashes = new ResultHashes()
  const last = 2 ** 21 - 1
  for (let index = 255; index <= last; index += 256) hashes.set(index, 1)
  const kept = [1, last - 500_000, last].map((firstIndex) => {
    hashes.trim(firstIndex)
    return 256 * visited(hashes.encode(0, last, Number.POSITIVE_INFINITY).bytes).length
  })
  assert.deepEqual(kept, [2 ** 20, 500_224, 131_072])
})

test('bytes from another node never give a hash twice, and never throw', async () => {
  const hashes = new ResultHashes()
  hashes.set(5, 9)
  const { bytes } = hashes.encode(0, 5, 1)
  assert.deepEqual(visited(Buffer.concat([bytes, bytes, bytes.subarray(1)])), [[5, 9, false]])
  await fc.assert(
    fc.property(
      fc.uint8Array({ minLength: hashChunkBytes, maxLength: 2 * hashChunkBytes }),
      (any) => void visited(any),
    ),
  )
})

test('the text of a result is cut, and outlasts newer results only when it is pinned', () => {
  const quotes = new Quotes()
  const add = (index: number, ...results: string[]) =>
    quotes.add(
      results.map((_, at) => entry({ term: 1, index: index + at })),
      results,
    )
  add(1, '{\n"ä":1}', `"${'x'.repeat(2000)}"`, '3')
  assert.deepEqual(
    [quotes.of(1).result, quotes.of(2).result?.slice(-2), quotes.of(2).result?.length],
    ['{\n"ä":1}', 'x…', 1001],
  )
  quotes.pin(1)
  quotes.pinReplay(3, '4', null)
  for (let index = 4; index < 1000; index++) add(index, `"${'y'.repeat(900)}"`)
  assert.deepEqual(
    [quotes.of(1).result, quotes.of(2).result, quotes.of(3)],
    ['{\n"ä":1}', null, { result: '4', before: '3' }],
  )
})

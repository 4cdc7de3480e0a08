// The store in a snapshot: it is a consistent copy that can be restored, and damage is refused with its line and
// offset.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { InvalidSnapshotError } from '../../../src/server/base/errors.ts'
import { decodeStore, encodeStore } from '../../../src/server/store/snapshot.ts'
import type { Store } from '../../../src/server/store/store.ts'
import { fc } from '../../tools/fast-check.ts'
import {
  change,
  commandOf,
  type Fields,
  newStore,
  nextEntry,
  setOf,
  storeFrom,
  textOf,
} from '../../tools/store/store-kit.ts'

const key = fc.constantFrom('a', 'b', '__proto__', 'line\nbreak\ttab', 'say "ä\\",7,8]', '",1,1]', 'schlüssel')
const place = fc.integer({ min: 1, max: 9 })
const written: fc.Arbitrary<Fields> = fc.oneof(
  fc.record({ kind: fc.constantFrom('json' as const, 'bytes' as const), key: fc.option(fc.constantFrom('x', 'y')) }),
  fc
    .oneof(
      fc.tuple(key, fc.json()).map(([each, value]) => setOf(each, value)),
      key.map((each) => commandOf({ op: 'delete', key: each, ifModifiedIndex: null })),
      place.map((index) => commandOf({ op: 'hold', index })),
      fc.tuple(place, place, fc.string()).map(([index, heldAt, reason]) => {
        return commandOf({ op: 'skip', index, heldAt, reason })
      }),
    )
    .map((payload) => ({ kind: 'store' as const, payload })),
)

/** The entries that skip command 1. */
const skipping: readonly Fields[] = [
  { kind: 'store', payload: commandOf({ op: 'hold', index: 1 }) },
  { kind: 'store', payload: commandOf({ op: 'skip', index: 1, heldAt: 2, reason: 'No such account' }) },
]

function applyAll(store: Store, entries: readonly Fields[]): unknown[] {
  return entries.map((fields) => store.apply(nextEntry(store, fields)))
}

test('a store that is restored from a snapshot equals the original, and returns the same results afterwards', async () => {
  await fc.assert(
    fc.property(
      fc.array(written, { maxLength: 30 }),
      fc.array(written, { maxLength: 10 }),
      fc.integer({ min: 1, max: 200 }),
      async (before, after, pieceBytes) => {
        const store = newStore()
        applyAll(store, before)
        const restored = await storeFrom(await textOf(store), store.appliedIndex, pieceBytes)
        assert.deepEqual(linesOf(await textOf(restored)), linesOf(await textOf(store)))
        assert.deepEqual(applyAll(restored, after), applyAll(store, after))
        assert.deepEqual(linesOf(await textOf(restored)), linesOf(await textOf(store)))
        assert.deepEqual([...restored.list('', null)].map(shownOf), [...store.list('', null)].map(shownOf))
      },
    ),
    // Random entries rarely hold and skip the same command.
    { examples: [[[{ kind: 'json' }, ...skipping], [], 50]] },
  )
})

test('a snapshot is not changed by writes while it is being read', async () => {
  const store = newStore()
  const count = 5000
  for (let i = 0; i < count; i++) change(store, setOf(`k${i}`, `${i}`))
  const expected = linesOf(await textOf(store))
  const chunks: Uint8Array[] = []
  for await (const chunk of encodeStore(store.copy(), async () => {})) {
    chunks.push(chunk)
    for (let i = 0; i < 1000; i++) {
      const at = (store.appliedIndex * 7919) % count
      if (i % 4 === 0) change(store, commandOf({ op: 'delete', key: `k${at}`, ifModifiedIndex: null }))
      else if (i % 4 === 1) change(store, setOf(`new${i}`, '"changed"'))
      else store.apply(nextEntry(store, { key: `x${i}`, kind: 'store', payload: setOf(`k${at}`, '0') }))
    }
  }
  assert(chunks.length > 2, `${chunks.length} chunks`)
  assert.deepEqual(linesOf(Buffer.concat(chunks).toString()), expected)
})

test('encoding and decoding a store yield to the event loop', async () => {
  const store = newStore()
  for (let i = 0; i < 10_000; i++) change(store, setOf(`k${i}`, '1'))
  let turns = 0
  const nextTurn = async () => {
    turns++
  }
  const chunks: Uint8Array[] = []
  for await (const chunk of encodeStore(store.copy(), nextTurn)) chunks.push(chunk)
  assert(turns > 4 && turns >= chunks.length, `${turns} turns`)
  turns = 0
  const whole = (async function* () {
    yield Buffer.concat(chunks)
  })()
  await decodeStore(whole, { lastIncluded: { index: 10_000, term: 1 }, clusterTimeMs: 0 }, nextTurn)
  assert(turns > 4, `${turns} turns`)
})

describe('a damaged store', () => {
  const head = 'raft-sidecar-store 1 {"clusterTimeMs":50,"maxKeys":5,"version":5}\n'
  const keyLine = 'k ["a",3,1,1000,40,"digest"]\t{"ok":true}\n'
  const itemLine = 'i ["a",1,2]\t[1]\n'

  for (const [name, text, message] of [
    ['no lines', '', /Line 1 of the store is missing/],
    ['another format', 'raft-sidecar-store 2 {}\n', /Line 1 .* is not the head/],
    ['no end line', head, /Line 2 .* is missing/],
    ['half a line', `${head}i ["a",1`, /Line 2 .* is truncated/],
    ['a wrong count', `${head}end 7\n`, /Line 2 .* an end with the wrong number of lines/],
    ['an unknown line', `${head}z 1\nend 2\n`, /Line 2 .* has an unknown type/],
    ['a line after the end', `${head}end 1\n${itemLine}`, /Line 3 .* follows the end/],
    ['a value that is not JSON', `${head}i ["a",1,2]\t{\nend 2\n`, /Line 2 .* has a value that is not valid JSON/],
    [
      'an item that is newer than the snapshot',
      `${head}i ["a",1,10]\t1\nend 2\n`,
      /Line 2 .* which the snapshot cannot hold/,
    ],
    ['an item without a value', `${head}i ["a",1,2]\nend 2\n`, /Line 2 .* is not an item/],
    ['a repeated key', `${head}${itemLine}${itemLine}end 3\n`, /Line 3 .* same key as an earlier line/],
    ['keys out of order', `${head}${keyLine}${keyLine}end 3\n`, /Line 3 .* is not in the order of the log/],
    [
      'an idempotency key that is newer than the snapshot',
      `${head}${keyLine.replace('40', '51')}end 2\n`,
      /Line 2 .* is newer than the log/,
    ],
    ['a result that is not JSON', `${head}${keyLine.replace('{', '')}end 2\n`, /Line 2 .* has a result/],
    ['a skip without a reason', `${head}s [1]\nend 2\n`, /Line 2 .* is not a skipped command/],
    ['a hold of an unknown entry', `${head}h [1,99,1,0]\nend 2\n`, /Line 2 .* names entry 99/],
  ] as const) {
    test(`with ${name} is refused with its line and offset`, async () => {
      await assert.rejects(storeFrom(text, 9), (error) => {
        assert(error instanceof InvalidSnapshotError)
        assert.match(error.message, message)
        const line = Number(/Line (\d+)/.exec(error.message)?.[1])
        assert.equal(
          error.offset,
          text
            .split('\n')
            .slice(0, line - 1)
            .join('\n').length + (line > 1 ? 1 : 0),
        )
        return true
      })
    })
  }

  test('is refused at any truncated length', async () => {
    const store = newStore()
    change(store, setOf('a', '"one"'), setOf('b', '2'), commandOf({ op: 'hold', index: 1 }))
    const text = await textOf(store)
    for (let length = 0; length < text.length; length++) {
      await assert.rejects(storeFrom(text.slice(0, length), 3), InvalidSnapshotError)
    }
  })

  test('never stops the process, whichever byte is changed', async () => {
    const store = newStore()
    change(store, setOf('a', '"one"'), setOf('b', '2'), commandOf({ op: 'hold', index: 1 }))
    store.apply(nextEntry(store, { key: 'x' }))
    const bytes = Buffer.from(await textOf(store))
    for (let at = 0; at < bytes.length; at++) {
      for (const flipped of [0x01, 0x80]) {
        const damaged = Buffer.from(bytes)
        damaged[at] = (damaged[at] ?? 0) ^ flipped
        // The checksum of the file detects damage that still decodes as a store.
        await storeFrom(damaged, 4).catch((error: unknown) => assert(error instanceof InvalidSnapshotError))
      }
    }
  })
})

/** The items are in no particular order. */
function linesOf(text: string): readonly string[] {
  return text.split('\n').toSorted()
}

function shownOf({
  key: name,
  valueJson,
  createdIndex,
  modifiedIndex,
}: {
  key: string
  valueJson: string
  createdIndex: number
  modifiedIndex: number
}) {
  return [name, valueJson, createdIndex, modifiedIndex]
}

test('a copy releases the idempotency keys after it was written, even if the snapshot still waits for the application', async () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  const store = newStore()
  const begin = () => {
    const copy = store.copy()
    return { keys: new WeakRef(copy.idempotencyKeys), chunks: encodeStore(copy, async () => {}) }
  }
  const { keys, chunks } = begin()
  while ((await chunks.next()).done !== true);
  await new Promise((resolve) => setImmediate(resolve))
  collect()
  assert.equal(keys.deref(), undefined)
  assert.equal((await chunks.next()).done, true)
})

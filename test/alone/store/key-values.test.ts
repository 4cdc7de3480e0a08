// The key-value data, and copies of it that are read while it changes.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KeyValues } from '../../../src/server/store/key-values.ts'

const keys = ['a', 'b', 'c', 'd']

const changes: readonly [name: string, change: (values: KeyValues, key: string) => void][] = [
  ['replaced', (values, key) => values.set(key, '"new"', 100)],
  ['deleted', (values, key) => values.delete(key)],
  [
    'deleted and created again',
    (values, key) => {
      values.delete(key)
      values.set(key, '"new"', 100)
    },
  ],
  [
    'replaced twice and deleted',
    (values, key) => {
      values.set(key, '"new"', 100)
      values.set(key, '"newer"', 101)
      values.delete(key)
    },
  ],
]

for (const [name, change] of changes) {
  test(`a copy holds every item once, even if an item is ${name} at any step of the iteration`, () => {
    for (const key of keys) {
      // 0 is before the iteration. Higher values are its steps.
      for (let moment = 0; moment <= keys.length + 1; moment++) {
        const values = new KeyValues()
        for (const [i, each] of keys.entries()) values.set(each, `${i}`, i + 1)
        const copy = values.copy(keys.length)
        const seen: string[] = []
        let step = 0
        if (moment === 0) change(values, key)
        for (const { key: each, valueJson, modifiedIndex } of copy) {
          seen.push(`${each}=${valueJson}@${modifiedIndex}`)
          if (++step === moment) change(values, key)
        }
        assert.deepEqual(seen.sort(), ['a=0@1', 'b=1@2', 'c=2@3', 'd=3@4'], `${key} at step ${moment}`)
      }
    }
  })
}

test('a copy of keys in shared shards holds every item once, even if items are written and deleted at every step', () => {
  const count = 1200
  for (const stride of [1, 7, 101]) {
    const values = new KeyValues()
    for (let i = 0; i < count; i++) values.set(`k${i}`, `${i}`, i + 1)
    const copy = values.copy(count)
    const seen = new Map<string, string>()
    let step = 0
    for (const item of copy) {
      assert.ok(!seen.has(item.key), `${item.key} was returned twice`)
      seen.set(item.key, item.valueJson)
      // Changes the current item, and deletes others before and after it.
      values.set(item.key, '"new"', count + ++step)
      values.delete(`k${(step * stride) % count}`)
    }
    assert.equal(seen.size, count)
    for (const [key, valueJson] of seen) assert.equal(key, `k${valueJson}`)
  }
})

test('the size counts keys, and loading a key twice is refused', async () => {
  const values = new KeyValues()
  const item = { key: 'a', valueJson: '1', createdIndex: 1, modifiedIndex: 2 }
  assert.equal(values.load(item), true)
  assert.equal(values.load(item), false)
  await values.order(async () => {})
  assert.equal(values.size, 1)
  values.set('a', '2', 3)
  assert.equal(values.size, 1)
  assert.equal(values.delete('a'), true)
  assert.equal(values.delete('a'), false)
  assert.equal(values.size, 0)
})

test('writes after a copy take less time than reading the copy, so that they do not block the event loop', () => {
  const count = 100_000
  const values = new KeyValues()
  for (let i = 1; i <= count; i++) values.load({ key: `k${i}`, valueJson: '1', createdIndex: i, modifiedIndex: i })
  let index = count
  const rounds = Array.from({ length: 5 }, () => {
    const copy = values.copy(index)
    const begunMs = performance.now()
    for (let i = 1; i <= 500; i++) values.set(`k${i * 200}`, '2', ++index)
    const writtenMs = performance.now()
    let read = 0
    for (const _item of copy) read++
    assert.equal(read, count)
    return { writeMs: writtenMs - begunMs, readMs: performance.now() - writtenMs }
  })
  const fastest = (times: readonly number[]) => Math.min(...times)
  const writeMs = fastest(rounds.map((round) => round.writeMs))
  const readMs = fastest(rounds.map((round) => round.readMs))
  assert(writeMs < readMs, `500 writes took ${writeMs} ms, and reading ${count} items ${readMs} ms`)
})

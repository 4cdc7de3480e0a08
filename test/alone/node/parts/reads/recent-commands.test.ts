// The newest commands of the log, and the search for a command by its index or its key.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { CommandSearch } from '../../../../../src/server/node/contract.ts'
import { CommandFinder, maxSearchedEntries } from '../../../../../src/server/node/reads/recent-commands.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import type { Entry } from '../../../../../src/server/raft/entry.ts'
import type { KeyedCommand } from '../../../../../src/server/store/key-rows.ts'
import { entry, type GivenFields } from '../../../../tools/entries.ts'
import { some } from '../../some.ts'

const write = entry({ term: 1, index: 1, kind: 'store', payload: '{}' })

/** A log from index 101 through `last`, with these commands. All other entries are writes to the store. */
function logWith(last: number, commands: Readonly<Record<number, GivenFields>>) {
  const state = { firstIndex: 101, readEntries: 0, keys: new Map<string, [index: number, result: string | null]>() }
  const at = (index: number): Entry =>
    index in commands
      ? entry({ term: 1, index, ...commands[index] })
      : some<Entry>({ index, kind: 'store', record: write.record })
  const core = some<Core>({
    beginning: { index: 100, isEmpty: false },
    kept: { skipped: new Set(), read: async (from) => (from <= 50 ? [entry({ term: 1, index: 50 })] : []) },
    get firstIndex() {
      return state.firstIndex
    },
    async readLog(from, through, maxBytes) {
      await null
      const entries: Entry[] = []
      for (let index = from, bytes = 0; index <= through && from >= state.firstIndex; index++) {
        const next = at(index)
        bytes += next.record.length
        if (entries.length > 0 && bytes > maxBytes) break
        entries.push(next)
      }
      state.readEntries += entries.length
      return entries
    },
    store: {
      appliedIndex: last,
      listeners: { lastCommand: Math.max(0, ...Object.keys(commands).map(Number)) },
      skips: { skipOf: () => null },
      find(key) {
        const [index, resultJson = null] = state.keys.get(key) ?? []
        return index === undefined ? null : some<KeyedCommand>({ id: { index }, resultJson })
      },
    },
  })
  const recent = new CommandFinder(core)
  async function find(search: Partial<CommandSearch> = {}) {
    state.readEntries = 0
    const found = await recent.find({ text: null, before: Number.POSITIVE_INFINITY, limit: 15, ...search })
    return { ...found, commands: found.commands.map(({ index }) => index) }
  }
  return { find, state }
}

test('the newest commands come first, however many writes follow them', async () => {
  const { find, state } = logWith(5_000_000, { 102: {}, 103: {}, 2000: {}, 2002: {} })
  assert.deepEqual(await find(), { commands: [2002, 2000, 103, 102], earlier: null, missing: [] })
  assert.deepEqual(await find({ limit: 2 }), { commands: [2002, 2000], earlier: 2000, missing: [] })
  assert.deepEqual((await find({ before: 2000, limit: 1 })).commands, [103])
  state.firstIndex = 103
  assert.deepEqual(await find(), { commands: [2002, 2000, 103], earlier: null, missing: [] })
})

test('a cluster without commands reads nothing of its log', async () => {
  const { find, state } = logWith(5_000_000, {})
  for (const text of [null, 'order-17']) {
    assert.deepEqual(await find({ text }), { commands: [], earlier: null, missing: [] })
    assert.equal(state.readEntries, 0)
  }
})

test('one call reads a bounded part of a long gap, and a repeated call does not read that part again', async () => {
  const { find, state } = logWith(30_000, { 101: {}, 25000: {} })
  const first = await find()
  assert.deepEqual(first.commands, [25_000])
  assert.ok(state.readEntries <= maxSearchedEntries + 1000)
  assert.equal(first.earlier, 25_001 - state.readEntries)
  await find()
  assert.deepEqual(await find(), { commands: [25_000, 101], earlier: null, missing: [] })
  assert.deepEqual((await find()).commands, [25_000, 101])
  assert.ok(state.readEntries < 10)
})

test('pages of large commands leave none out', async () => {
  const indexes = Array.from({ length: 12 }, (_, at) => 124 - 2 * at)
  const sized = indexes.map((index) => [index, { payload: new Uint8Array(index % 3 === 0 ? 1_500_000 : 400_000) }])
  const { find } = logWith(130, Object.fromEntries(sized))
  const pages: number[][] = []
  for (let before: number | null = 131; before !== null;) {
    const { commands, earlier } = await find({ before })
    pages.push(commands)
    before = earlier
  }
  assert.deepEqual(pages.flat(), indexes)
  assert.equal(Math.max(...pages.map(({ length }) => length)), 2)
})

test('a compaction during a call ends the list at the new start of the log', async () => {
  const { find, state } = logWith(400, { 102: {}, 300: {} })
  const finding = find()
  state.firstIndex = 200
  assert.deepEqual(await finding, { commands: [300], earlier: null, missing: [] })
})

test('a key that the store remembers costs one read, and a forgotten one is found in the log', async () => {
  const keyed = { 102: { key: 'a' }, 103: { key: 'batch/1' }, 104: { key: 'old' }, 15000: { key: '102' } }
  const { find, state } = logWith(20_000, keyed)
  state.keys.set('a', [102, null]).set('batch/1', [103, null]).set('102', [15_000, null])
  assert.deepEqual(await find({ text: 'a' }), { commands: [102], earlier: null, missing: [] })
  assert.equal(state.readEntries, 1)
  assert.deepEqual((await find({ text: 'batch' })).commands, [103])
  assert.deepEqual((await find({ text: '102' })).commands, [15_000, 102], 'a text may be both a key and an index')
  const { commands, earlier } = await find({ text: 'old' })
  assert.deepEqual(commands, [])
  assert.deepEqual((await find({ text: 'old', before: earlier ?? 0 })).commands, [104])
})

test('a search says why the entry that it names is not shown', async () => {
  const { find, state } = logWith(300, { 102: { key: 'gone' }, 250: {} })
  state.firstIndex = 200
  state.keys.set('gone', [102, null]).set('write', [103, '{"ok":true}'])
  for (const [text, index, by, reason] of [
    ['gone', 102, 'key', 'compacted'],
    ['write', 103, 'key', 'not-a-command'],
    ['102', 102, 'index', 'compacted'],
    ['249', 249, 'index', 'not-a-command'],
    ['301', 301, 'index', 'not-reached'],
    ['49', 49, 'index', 'before-beginning'],
  ] as const)
    assert.deepEqual(await find({ text }), { commands: [], earlier: null, missing: [{ index, by, reason }] })
  assert.deepEqual((await find({ text: '50' })).commands, [50], 'a restore has kept this command')
})

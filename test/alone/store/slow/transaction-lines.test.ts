// The short form of transactions means the same as their JSON, and no bytes make its reader throw.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { parseStoreCommand, storeCommandProblem } from '../../../../src/server/store/command.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import type { Transaction, TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { encodeLines } from '../../../../src/server/store/transaction-lines.ts'
import { fc } from '../../../tools/fast-check.ts'
import { Random } from '../../../tools/random.ts'
import { DrivenStore, refused, set } from '../../../tools/store/driven-store.ts'
import { randomCommand } from '../../../tools/store/random-commands.ts'
import { commandOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const head = '{"op":"transaction-lines"}'
const versions = [since.shortTransactions, since.unescapedLines]
const single = (change: TransactionChange): Transaction => ({ changes: [change] })

/** Without the fields that are undefined. */
function read(payload: Uint8Array): unknown {
  return JSON.parse(JSON.stringify(parseStoreCommand(payload)))
}

function upgraded(): DrivenStore {
  const kit = new DrivenStore('s0')
  kit.run({ op: 'version', version: since.shortTransactions })
  return kit
}

const examples: readonly (readonly [string, Transaction])[] = [
  ['s\tusers/a b\t{"a":\t"ü😀"}', single({ op: 'set', key: 'users/a b', json: '{"a":\t"ü😀"}' })],
  ['a\tq\t\t\t1.10', single({ op: 'add', queue: 'q', json: '1.10' })],
  ['a\tr\tid\tg\t[]', single({ op: 'add', queue: 'r', id: 'id', group: 'g', json: '[]' })],
  ['f\tr\t1-2\t7\t', single({ op: 'finish', queue: 'r', id: '1-2', token: 7, outcome: 'done' })],
  ['f\t\t1-3\t0\t"x"', single({ op: 'finish', id: '1-3', token: 0, outcome: 'done', json: '"x"' })],
  ['{"changes":[{"op":"set","key":"ü\\t\\n","json":"1"}]}', single(set('ü\t\n'))],
]
const example = Buffer.from([head, ...examples.map(([line]) => line)].join('\n'))

test('a change with a field that its line cannot hold stays JSON', () => {
  for (const field of [{ replace: false }, { maxDelayMs: 1 }, { name: 'a\tb' }, { unique: 'ü', name: 'n' }]) {
    const list = [single({ op: 'add', queue: 'q', json: '1', ...field })]
    assert.deepEqual(read(encodeLines(list, since.shortTransactions)), { op: 'transactions', list })
  }
})

// A change that breaks this test needs a new cluster version.
test('transactions have the bytes of cluster version 8', () => {
  const list = examples.map(([, transaction]) => transaction)
  assert.equal(encodeLines(list, since.shortTransactions).toString(), example.toString())
  assert.deepEqual(read(example), { op: 'transactions', list })
})

test('a job with a name or a unique key has a line from cluster version 9 on', () => {
  const list = [single({ op: 'add', queue: 'q', group: 'g', name: 'send', unique: 'u', json: '1' })]
  const payload = encodeLines(list, since.shortTransactions)
  assert.equal(payload.toString(), `${head}\nn\tq\t\tg\tsend\tu\t1`)
  assert.deepEqual(read(payload), { op: 'transactions', list })
  const kit = upgraded()
  assert.deepEqual(kit.apply({ kind: 'store', payload }), refused('invalid-command'))
  kit.run({ op: 'version', version: since.unescapedLines })
  assert.equal(kit.apply({ kind: 'store', payload })?.ok, true)
})

const withOptions: readonly Transaction[] = [
  {
    conditions: [{ op: 'key', key: 'k', modifiedIndex: 0 }],
    changes: [
      { op: 'add', queue: 'q', json: '{"a":\t"ü"}', priority: 1 },
      { op: 'delete', key: 'k' },
      { op: 'set', key: 'l', json: '0' },
    ],
  },
]
const unescaped = Buffer.from(
  `${head}\nt\t{"conditions":[{"op":"key","key":"k","modifiedIndex":0}],"changes":[{"op":"add","queue":"q","json":0,"priority":1},{"op":"delete","key":"k"},{"op":"set","key":"l","json":0}]}\r{"a":\t"ü"}\r0`,
)

test('the data of any transaction has no escapes from cluster version 9 on', () => {
  assert.equal(encodeLines(withOptions, since.unescapedLines).toString(), unescaped.toString())
  assert.deepEqual(read(unescaped), { op: 'transactions', list: withOptions })
  const kit = upgraded()
  assert.deepEqual(kit.apply({ kind: 'store', payload: unescaped }), refused('invalid-command'))
  kit.run({ op: 'version', version: since.unescapedLines })
  assert.equal(kit.apply({ kind: 'store', payload: unescaped })?.ok, true)
  assert.equal(kit.store.get('l')?.valueJson, '0')
})

test('every transaction means the same in both forms', async () => {
  const kit = upgraded()
  const property = fc.property(fc.nat(), (seed) => {
    const random = new Random(seed)
    kit.runAny(random)
    const command = randomCommand(random, kit.store)
    if (command.op === 'transactions')
      assert.deepEqual(read(encodeLines(command.list, random.pick(versions))), read(commandOf(command)))
  })
  await fc.assert(property, { numRuns: 2000 })
})

test('an empty list stays one', () => {
  assert.deepEqual(read(encodeLines([], since.shortTransactions)), { op: 'transactions', list: [] })
})

test('no option of a change is lost', () => {
  const add = { op: 'add', queue: 'q', json: '1' } as const
  const finish = { op: 'finish', id: 'a', token: 1, outcome: 'done' } as const
  const list = [
    ...[{ ttlMs: 0 }, { session: 's' }].map((option) => set('k', option)),
    ...[{ priority: 0 }, { delayMs: 0 }, { atMs: 0 }, { id: 'a\tb' }, { group: 'a\nb' }].map((one) => ({
      ...add,
      ...one,
    })),
    ...[{ error: '' }, { retryInMs: null }, { id: '\t' }, { outcome: 'released' as const }].map((one) => ({
      ...finish,
      ...one,
    })),
  ].map(single)
  list.push({ conditions: [], changes: [add] }, { changes: [add, add] }, { changes: [] })
  for (const version of versions) assert.deepEqual(read(encodeLines(list, version)), { op: 'transactions', list })
})

test('below its cluster version the form is invalid, as it is for earlier releases', () => {
  const payload = encodeLines([single(set('k'))], since.shortTransactions)
  const kit = new DrivenStore()
  kit.run({ op: 'version', version: since.shortTransactions - 1 })
  assert.deepEqual(kit.apply({ kind: 'store', payload }), refused('invalid-command'))
  kit.run({ op: 'version', version: since.shortTransactions })
  kit.apply({ kind: 'store', payload })
  assert.equal(kit.store.get('k')?.modifiedIndex, kit.index)
})

const tooDeep = '['.repeat(10_000) + ']'.repeat(10_000)
const outline = 't\t{"changes":[{"op":"set","key":"k","json":0}]}'
for (const [what, lines] of Object.entries({
  'an empty line': 's\tk\t1\n',
  'an unknown kind of line': 'x\tk\t1',
  'a key without a value': 's\tk',
  'a job without a queue': 'a\t\t\t\t1',
  'a token that is not a number': 'f\tq\ta\tx\t',
  'a value that is not JSON': 's\tk\t{',
  'a value with a carriage return': 's\tk\t1\r',
  'a value that nests too deep': `s\tk\t${tooDeep}`,
  'a field that nests too deep': `{"changes":[],"more":${tooDeep}}`,
  'an outline without its text': outline,
  'an outline with an empty text': `${outline}\r`,
  'an outline with a text too many': `${outline}\r1\r2`,
  'an outline with a text that is not JSON': `${outline}\r{`,
  'an outline that holds a value that is not JSON': outline.replace('0', '"{"'),
  'an outline with meta that is not JSON': 't\t{"changes":[{"op":"add","queue":"q","json":0,"meta":[["a","{"]]}]}\r1',
  'an outline whose changes are not objects': 't\t{"changes":[null,0]}',
  'an outline that is not an object': 't\tnull\r1',
  'too many lines': Array(limits.transactionsPerEntry + 1)
    .fill('s\tk\t1')
    .join('\n'),
})) {
  test(`a leader refuses ${what}`, () => {
    assert.notEqual(storeCommandProblem(Buffer.from(`${head}\n${lines}`), since.shortTransactions), null)
  })
}

for (const [version, bytes] of [
  [since.shortTransactions, example],
  [since.unescapedLines, unescaped],
] as const) {
  test(`whatever a leader accepts after a byte of version ${version} has changed, the store applies and keeps`, async () => {
    const kit = upgraded()
    kit.run({ op: 'version', version })
    for (let at = 0; at < bytes.length; at++) {
      for (const byte of [0, 0xc3, ...Buffer.from('\t\n\r "{0a')]) {
        const payload = Buffer.from(bytes).fill(byte, at, at + 1)
        if (storeCommandProblem(payload, version) !== null) continue
        const { list } = parseStoreCommand(payload) as { list: readonly Transaction[] }
        for (const change of list.flatMap(({ changes }) => changes))
          if ('json' in change) JSON.parse(change.json ?? '0')
        assert.equal(kit.apply({ kind: 'store', payload })?.ok, true)
      }
    }
    assert.ok(kit.index > 50)
    const loaded = await storeFrom(await textOf(kit.store), kit.index)
    assert.equal(loaded.sizeBytes, kit.store.sizeBytes)
  })
}

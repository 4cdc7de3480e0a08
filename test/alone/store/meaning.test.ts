// A repeat matches the first command with its key if it means the same, whatever form each of them has.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../scripts/harness/test-seed.ts'
import { newestVersion, since } from '../../../src/common/cluster-version.ts'
import { commandDigest } from '../../../src/server/storage/command-digest.ts'
import { signed } from '../../../src/server/store/audit/signature.ts'
import type { Transaction } from '../../../src/server/store/commands/transaction.ts'
import { checksumOf } from '../../../src/server/store/meaning.ts'
import { Store } from '../../../src/server/store/store.ts'
import { encodeLines } from '../../../src/server/store/transaction-lines.ts'
import { Random } from '../../tools/random.ts'
import { newest, set } from '../../tools/store/driven-store.ts'
import { randomCommand, randomSignature } from '../../tools/store/random-commands.ts'
import { change, commandOf, nextEntry, setOf, storeFrom, textOf } from '../../tools/store/store-kit.ts'

const numbered = '~0123456789abcdef.1.1'

function storeWith(payload: Uint8Array, key = numbered, version = newestVersion): Store {
  const store = new Store(commandDigest, null)
  change(store, commandOf({ op: 'version', version }))
  store.apply(nextEntry(store, { kind: 'store', key, payload }))
  change(store, commandOf({ op: 'version', version: newestVersion }))
  return store
}

function matches(store: Store, payload: Uint8Array, key = numbered): boolean {
  return store.isSame({ kind: 'store', payload }, store.find(key) ?? assert.fail(`${key} is unknown`))
}

/** The forms of the cluster versions 6, 8 and 9. The list has each kind of line. */
function formsOf(json: string, token = 7): readonly Uint8Array[] {
  const list: readonly Transaction[] = [
    { changes: [set('a')] },
    { changes: [{ op: 'add', queue: 'q', json: '"ß"', id: 'j' }] },
    { changes: [{ op: 'finish', id: 'j', token, queue: 'q', outcome: 'done' }] },
    { changes: [{ op: 'delete', key: 'b' }] },
    { conditions: [{ op: 'key', key: 'c', modifiedIndex: 0 }], changes: [set('c', { json })] },
  ]
  const versions = [since.shortTransactions, since.unescapedLines]
  return [commandOf({ op: 'transactions', list }), ...versions.map((version) => encodeLines(list, version))]
}

test('a transaction matches its repeat in every form, and no other transaction, also after a snapshot', async () => {
  for (const first of formsOf('"x"')) {
    const live = storeWith(first)
    for (const store of [live, await storeFrom(await textOf(live), live.appliedIndex)]) {
      for (const repeat of formsOf('"x"')) assert.equal(matches(store, repeat), true)
      for (const other of [...formsOf('"y"'), ...formsOf('"x"', 8)]) assert.equal(matches(store, other), false)
    }
  }
})

test('any command matches its repeat after the store has applied it', () => {
  const random = new Random(testSeed)
  const kit = newest()
  for (let n = 1; n <= 1000; n++) {
    const command = randomCommand(random, kit.store)
    const key = `~0123456789abcdef.${n}.${n}`
    kit.apply({ kind: 'store', key, payload: commandOf(command) })
    assert.ok(matches(kit.store, commandOf(command), key), `TEST_SEED=${testSeed}: ${JSON.stringify(command)}`)
  }
})

test('a numbered transaction with a deeply nested unknown field does not make `apply` throw', () => {
  const nested = `${'['.repeat(100_000)}${']'.repeat(100_000)}`
  const payload = Buffer.from(`{"op":"transactions","list":[{"changes":[],"more":${nested}}]}`)
  assert.equal(matches(storeWith(payload), payload), true)
})

test('a numbered key from before the upgrade matches every command of its kind', () => {
  const store = storeWith(setOf('a', '1'), numbered, since.comparedMeanings - 1)
  assert.deepEqual([store.find(numbered)?.digest, matches(store, setOf('b', '2'))], ['store', true])
})

test('an ordinary key from before the upgrade matches its repeat, and no other command', () => {
  const configuring = (concurrency: number) =>
    commandOf({ op: 'configure', queue: 'q', settings: { paused: true, concurrency } })
  const store = storeWith(configuring(1), 'k', since.comparedMeanings - 1)
  assert.deepEqual([matches(store, configuring(1), 'k'), matches(store, configuring(2), 'k')], [true, false])
})

test('a repeat may have another signature, another node and another order of settings', () => {
  const random = new Random(testSeed)
  const backup = (member: string, reason: string) =>
    commandOf({ op: 'backup', member, outcome: { kind: 'failed', reason } })
  const configuring = (settings: object) => commandOf({ op: 'configure', queue: 'q', settings })
  const deleting = (name: string) => signed(commandOf({ op: 'unschedule', name }), randomSignature(random))
  for (const key of [numbered, 'k']) {
    for (const [first, repeat, other] of [
      [deleting('a'), deleting('a'), deleting('b')],
      [backup('n1', 'full'), backup('n2', 'full'), backup('n1', 'gone')],
      [
        configuring({ paused: true, concurrency: 1 }),
        configuring({ concurrency: 1, paused: true }),
        configuring({ paused: true, concurrency: 2 }),
      ],
    ] as const) {
      const store = storeWith(first, key)
      assert.deepEqual([matches(store, repeat, key), matches(store, other, key)], [true, false], `${first}`)
    }
  }
})

test('a repeat matches its numbered command that `recover` of release 0.8 has rewritten', () => {
  const digest = commandDigest('store', setOf('k', '1', 7))
  const store = storeWith(Buffer.from(`${JSON.stringify({ op: 'set', key: 'k', ifModifiedIndex: 107, digest })}\n1`))
  assert.deepEqual([matches(store, setOf('k', '1', 7)), matches(store, setOf('k', '2', 7))], [true, false])
})

test('the checksum never changes, because snapshots hold it', () => {
  const checksums = formsOf('"x"').map((payload) => storeWith(payload).find(numbered)?.digest)
  assert.deepEqual(
    [...checksums, checksumOf('json', Buffer.from('[1]'))],
    ['~6OaKfbSPGI', '~5lvcOLQvXe', '~6OaKfbSPGI', '~J_fz8ZNeMU'],
  )
})

test('commands that differ in a few bits, in their length or in their kind have different checksums', () => {
  const checksums: string[] = []
  const bits = 8 * 23
  for (let i = 0; i < bits; i++) {
    for (let j = 0; j <= i; j++) {
      const bytes = Buffer.alloc(23)
      for (const bit of [i, j]) bytes[bit >> 3] = (bytes[bit >> 3] as number) | (1 << (bit & 7))
      checksums.push(checksumOf('bytes', bytes))
    }
    for (const kind of ['bytes', 'json', 'store'] as const) checksums.push(checksumOf(kind, Buffer.alloc(i)))
  }
  assert.equal(new Set(checksums).size, checksums.length)
})

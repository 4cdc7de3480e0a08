// The digest of a store is equal for equal stores, however they came about, and differs for all others.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { newestVersion, since } from '../../../../src/common/cluster-version.ts'
import { InvalidSnapshotError } from '../../../../src/server/base/errors.ts'
import { commandDigest } from '../../../../src/server/storage/command-digest.ts'
import { storeCommandProblem } from '../../../../src/server/store/command.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { Store } from '../../../../src/server/store/store.ts'
import { digestOfStore } from '../../../../src/server/store/store-digest.ts'
import { entry } from '../../../tools/entries.ts'
import { Random } from '../../../tools/random.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { randomCommand, withOddValue } from '../../../tools/store/random-commands.ts'
import { change, commandOf, linesOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'
import { soakTest } from '../../../tools/variants.ts'

const digestOf = (store: Pick<Store, 'copy'>) => digestOfStore(store.copy(), async () => {})

function randomStore(seed: number, version = newestVersion): DrivenStore {
  const kit = new DrivenStore('s0')
  const random = new Random(seed)
  kit.run({ op: 'version', version })
  for (let left = 150; left > 0; left--) kit.runAny(random)
  return kit
}

test('a store that was loaded from a snapshot has the digest of the original, also after an upgrade', async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const kit = randomStore(seed, seed % 2 === 0 ? since.storeComparison - 1 : newestVersion)
    const random = new Random(-seed)
    for (let left = 30; left > 0; left--) {
      const payload = Buffer.from(withOddValue(random, JSON.stringify(randomCommand(random, kit.store))))
      if (storeCommandProblem(payload, kit.store.version) === null) kit.apply({ kind: 'store', payload })
    }
    const loaded = await storeFrom(await textOf(kit.store), kit.index)
    kit.run({ op: 'version', version: newestVersion })
    for (let left = seed; left > 0; left--) kit.runAny(random)
    for (const later of kit.log.slice(loaded.appliedIndex)) loaded.apply(later)
    assert.equal(await digestOf(loaded), await digestOf(kit.store), `seed ${seed}`)
  }
})

test('a job with hundreds of steps has the same digest on a node that has restarted, until a step differs', async () => {
  const kit = new DrivenStore('s0')
  const run = (one: TransactionChange) => kit.run({ op: 'transactions', list: [{ changes: [one] }] })
  const save = (step: number, json: string | null) =>
    run({ op: 'update-job', queue: 'q', id: 'a', meta: [[`step:${step}`, json]] })
  kit.run({ op: 'version', version: newestVersion })
  run({ op: 'add', queue: 'q', id: 'a', json: '1' })
  for (let step = 0; step < 300; step++) save(step, '1')
  save(7, null)
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  assert.equal(await digestOf(loaded), await digestOf(kit.store))

  // The two stores now hold equal steps in different forms.
  for (let step = 290; step < 310; step++) save(step, '2')
  for (const later of kit.log.slice(loaded.appliedIndex)) loaded.apply(later)
  assert.equal(await digestOf(loaded), await digestOf(kit.store))

  const text = await textOf(kit.store)
  const other = await storeFrom(text.replace('step:305', 'step:405'), kit.index)
  assert.notEqual(await digestOf(other), await digestOf(kit.store))
})

for (const version of [6, 7, 8]) {
  test(`a snapshot that a release of version ${version} wrote has the digest of its log`, async () => {
    const read = (name: string) =>
      readFileSync(new URL(`../fixtures/cluster-version-${version}/${name}.txt`, import.meta.url), 'utf8')
    const replayed = new Store(commandDigest, null)
    for (const line of read('log').split('\n').slice(0, -1)) {
      const [head = '', text = ''] = line.split('\t')
      const [timestampMs, clusterTimeMs, key] = JSON.parse(head)
      const payload = text.startsWith('"') ? JSON.parse(text) : text
      const index = replayed.appliedIndex + 1
      replayed.apply(entry({ term: 1, index, kind: 'store', timestampMs, clusterTimeMs, key, payload }))
    }
    const loaded = await storeFrom(read(`store-${replayed.appliedIndex}`), replayed.appliedIndex)
    for (const store of [replayed, loaded]) change(store, commandOf({ op: 'version', version: newestVersion }))
    assert.equal(await digestOf(loaded), await digestOf(replayed))
  })
}

test('the order of keys, schedules and fields does not count', async () => {
  const reversed = (_name: string, value: unknown) =>
    value?.constructor === Object ? Object.fromEntries(Object.entries(value).reverse()) : value
  for (let seed = 1; seed <= 10; seed++) {
    const { store, index } = randomStore(seed)
    const lines = (await textOf(store))
      .split('\n')
      .map((line) =>
        line.replace(/^([elcqxfr] )([^\t]+)/, (_all, kind, json) => kind + JSON.stringify(JSON.parse(json), reversed)),
      )
    const movable = ['i ', 'c '].map((kind) => lines.filter((line) => line.startsWith(kind)))
    const moved = lines.map((line) => movable.find(([first]) => first?.startsWith(line.slice(0, 2)))?.pop() ?? line)
    assert.equal(await digestOf(await storeFrom(moved.join('\n'), index)), await digestOf(store), `seed ${seed}`)
  }
})

soakTest('another digit in any kind of line of a snapshot gives another digest', async () => {
  const changedKinds = new Set<string>()
  const allKinds = new Set<string>()
  // Some kinds of line are rare, and have a digit that can change in few stores.
  for (let seed = 1; seed <= 12 || (seed <= 200 && changedKinds.size < allKinds.size); seed++) {
    const { store, index } = randomStore(seed)
    const text = await textOf(store)
    const digest = await digestOf(store)
    const random = new Random(seed)
    const lines = text.split('\n')
    for (const [at, line] of lines.slice(0, -2).entries()) {
      const digits = [...line.matchAll(/[1-9]/g)]
      if (digits.length === 0) continue
      allKinds.add(line.slice(0, 2))
      // Most digits of some kinds of line cannot change without making the snapshot invalid.
      for (const { 0: digit, index: place } of changedKinds.has(line.slice(0, 2)) ? [random.pick(digits)] : digits) {
        const changed = lines.with(at, line.slice(0, place) + (Number(digit) - 1) + line.slice(place + 1))
        const other = await storeFrom(changed.join('\n'), index).catch((error: unknown) => {
          if (error instanceof InvalidSnapshotError) return store
          throw error
        })
        if (linesOf(await textOf(other)).join() === linesOf(text).join()) continue
        changedKinds.add(line.slice(0, 2))
        assert.notEqual(await digestOf(other), digest, `seed ${seed}: ${line} became ${changed[at]}`)
      }
    }
  }
  assert.deepEqual([...changedKinds].sort(), [...allKinds].sort())
})

test('a large store is read over many turns, and changes meanwhile do not count', async () => {
  const kit = randomStore(1)
  kit.run({ op: 'limit-bytes', maxBytes: 100_000_000 })
  const add = { changes: [{ op: 'add', queue: 'large', json: '1' }] } as const
  for (let left = 10; left > 0; left--) kit.run({ op: 'transactions', list: Array.from({ length: 1000 }, () => add) })
  const before = await digestOf(kit.store)
  const random = new Random(2)
  let turns = 0
  const meanwhile = await digestOfStore(kit.store.copy(), async () => {
    turns++
    kit.run({ op: 'remove-jobs', queue: 'large', state: 'waiting', count: 700 })
    kit.runAny(random)
  })
  assert.equal(meanwhile, before)
  assert.ok(turns > 1, `${turns} turns`)
  assert.notEqual(await digestOf(kit.store), before)
})

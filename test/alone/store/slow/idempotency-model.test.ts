// The table of idempotency keys packs its rows and has its own hash table. It must answer exactly like a plain list.

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { newestVersion, since } from '../../../../src/common/cluster-version.ts'
import {
  forgottenResult,
  IdempotencyTable,
  keyLifetimeMs,
  minKeyLifetimeMs,
} from '../../../../src/server/store/idempotency-table.ts'
import { hashOfKey, KeyIndex } from '../../../../src/server/store/key-index.ts'
import type { KeyedCommand } from '../../../../src/server/store/key-rows.ts'
import { KeyRows } from '../../../../src/server/store/key-rows.ts'
import { copyOf, decodeStore, type StoreCopy } from '../../../../src/server/store/snapshot.ts'
import { digestOfStore } from '../../../../src/server/store/store-digest.ts'
import { Tables } from '../../../../src/server/store/tables.ts'
import { Random } from '../../../tools/random.ts'
import { textOf } from '../../../tools/store/store-kit.ts'

const atOnce = async () => {}
const extraWeightOf = ({ resultJson }: KeyedCommand) => Math.floor((resultJson ?? '').length / 256)

/** The rules of the table, with no thought of speed or memory. */
class Model {
  readonly commands: KeyedCommand[] = []
  extraWeight = 0

  find(key: string): KeyedCommand | null {
    return this.commands.findLast((command) => command.key === key) ?? null
  }

  add(command: KeyedCommand): void {
    this.commands.push(command)
    this.extraWeight += extraWeightOf(command)
  }

  blockingSinceMs(maxKeys: number, version: number): number | undefined {
    if (version >= since.forgottenResults && this.extraWeight >= maxKeys)
      return this.commands.find(extraWeightOf)?.clusterTimeMs
    return this.#count(version) >= maxKeys ? this.commands[0]?.clusterTimeMs : undefined
  }

  expire(nowMs: number, maxKeys: number, version: number): void {
    while (version >= since.forgottenResults && this.extraWeight > maxKeys) {
      const at = this.commands.findIndex(extraWeightOf)
      const long = this.commands[at] as KeyedCommand
      if (nowMs - long.clusterTimeMs < minKeyLifetimeMs) break
      this.commands[at] = { ...long, resultJson: forgottenResult }
      this.extraWeight -= extraWeightOf(long)
    }
    for (let oldest = this.commands[0]; oldest !== undefined; oldest = this.commands[0]) {
      if (nowMs - oldest.clusterTimeMs < (this.#count(version) > maxKeys ? minKeyLifetimeMs : keyLifetimeMs)) break
      this.commands.shift()
      this.extraWeight -= extraWeightOf(oldest)
    }
  }

  #count(version: number): number {
    return this.commands.length + (version >= since.forgottenResults ? 0 : this.extraWeight)
  }
}

/** Searches for 40 keys that share a bucket in a table of up to 4,096 keys, and for two keys with the same hash. */
function findCollisions() {
  const inOneBucket: string[] = []
  const byHash = new Map<number, string>()
  const random = new Random(1)
  let twins: readonly [string, string] | null = null
  while (inOneBucket.length < 40 || twins === null) {
    const key = random.integer(2 ** 32).toString(36)
    const hash = hashOfKey(key)
    if (hash % 4096 === 0) inOneBucket.push(key)
    if (twins === null && byHash.getOrInsert(hash, key) !== key) twins = [byHash.get(hash) as string, key]
  }
  return { inOneBucket, twins }
}

const { inOneBucket, twins } = findCollisions()
const oddTexts = ['', 'é', 'ÿĀ', '鍵', '🔑', '\ud83d', '\udd11', '\n', '\t', '\0', '"\\', 'x'.repeat(255)]

function randomKey(random: Random): string {
  if (random.chance(0.15)) return random.pick(inOneBucket)
  if (random.chance(0.02)) return random.pick(twins)
  return random.chance(0.05) ? random.pick(oddTexts) : `key-${random.integer(3000)}`
}

/** The lengths lie on both sides of 256 and 512 characters, where a result gains weight. */
function randomResult(random: Random): string | null {
  if (random.chance(0.5)) return null
  const length = random.pick([0, 10, 10, 253, 254, 509, 510, 2000])
  return JSON.stringify(random.pick(['r', 'r', 'é', '鍵']).repeat(length))
}

/** Returns a copy of the store, and what that copy must still be after any later change. */
function copiesOf(tables: Tables, model: Model): readonly [StoreCopy, StoreCopy] {
  const copy = copyOf(tables)
  return [copy, { ...copy, idempotencyKeys: [...model.commands] }]
}

async function assertSameSnapshot([copy, expected]: readonly [StoreCopy, StoreCopy]): Promise<string> {
  const text = await textOf({ copy: () => copy })
  assert.equal(text, await textOf({ copy: () => expected }))
  assert.equal(await digestOfStore(copy, atOnce), await digestOfStore(expected, atOnce))
  return text
}

/** Each phase has its own limit, and begins after a pause. The table grows, turns over, shrinks and becomes empty. */
const phases = [
  { entries: 1200, maxKeys: 5000, pauseMs: 0 },
  { entries: 1100, maxKeys: 600, pauseMs: minKeyLifetimeMs },
  { entries: 200, maxKeys: 100, pauseMs: keyLifetimeMs - minKeyLifetimeMs },
  { entries: 100, maxKeys: 3, pauseMs: minKeyLifetimeMs },
  { entries: 50, maxKeys: 0, pauseMs: keyLifetimeMs },
]

for (let version = 0; version <= newestVersion; version++) {
  test(`at cluster version ${version}, the table and a plain model have equal answers and snapshots`, async () => {
    const random = new Random(testSeed + version)
    const model = new Model()
    let tables = Object.assign(new Tables(0), { version })
    const id = { term: 2 ** 32 - 5, index: random.pick([2 ** 31, 2 ** 32, 2 ** 52]) - 500 }
    let nowMs = 2 ** 32 - 10_000
    for (const { entries, maxKeys, pauseMs } of phases) {
      const earlier = copiesOf(tables, model)
      const table = tables.idempotencyKeys
      nowMs += pauseMs
      for (let count = 0; count < entries; count++) {
        nowMs += random.pick([0, 1, 100, maxKeys < 100 ? 20_000 : 500])
        id.index += 1 + random.integer(3)
        if (random.chance(0.01)) id.term++
        const key = randomKey(random)
        assert.deepEqual(table.find(key), model.find(key))
        const digest = random.chance(0.1) ? random.pick(oddTexts) : `digest of ${id.index}`
        const resultJson = randomResult(random)
        const command = { key, id: { ...id }, timestampMs: 1.8e12 + count, clusterTimeMs: nowMs, digest, resultJson }
        const hasKey = random.chance(0.95)
        for (const each of [table, model]) {
          if (hasKey) each.add(command)
          each.expire(nowMs, maxKeys, version)
        }
        const { commands, extraWeight } = model
        assert.deepEqual(
          [table.size, table.weight, table.oldest, table.blockingSinceMs(maxKeys, version)],
          [
            commands.length,
            commands.length + extraWeight,
            commands[0] ?? null,
            model.blockingSinceMs(maxKeys, version),
          ],
        )
      }
      for (const { key } of earlier[1].idempotencyKeys) assert.deepEqual(table.find(key), model.find(key))
      assert.deepEqual(
        [...table.indexes()],
        model.commands.map((command) => command.id.index),
      )
      await assertSameSnapshot(earlier)
      tables.now.clusterTimeMs = nowMs
      const text = await assertSameSnapshot(copiesOf(tables, model))
      const metadata = { lastIncluded: id, clusterTimeMs: nowMs }
      if (random.chance(0.5)) tables = await decodeStore(Readable.from(Buffer.from(text)), metadata, atOnce)
    }
  })
}

function commandWith(key: string, index: number): KeyedCommand {
  return { key, id: { term: 1, index }, timestampMs: 0, clusterTimeMs: 0, digest: 'd'.repeat(22), resultJson: null }
}

test('keys with the same hash are told apart', () => {
  const table = new IdempotencyTable()
  table.add(commandWith(twins[0], 1))
  assert.equal(table.find(twins[1]), null)
  table.add(commandWith(twins[1], 2))
  assert.deepEqual([table.find(twins[0])?.id.index, table.find(twins[1])?.id.index], [1, 2])
})

test('a search reads at most 16 rows, however many have the hash of its key', (t) => {
  const rows = new KeyRows()
  const index = new KeyIndex(rows)
  for (let count = 1; count <= 1000; count++) {
    rows.push(commandWith(twins[0], count), null)
    index.addNewest(twins[0])
  }
  const reads = t.mock.method(rows, 'commandAt')
  assert.equal(index.find(twins[1]), null)
  assert.equal(reads.mock.callCount(), 16)
  assert.equal(index.find(twins[0])?.id.index, 1000)
})

test('a copy keeps its keys and long results while the table turns over', () => {
  const table = new IdempotencyTable()
  const commands = Array.from({ length: 3000 }, (_, at) => ({
    ...commandWith(`key-${at}`, at + 1),
    resultJson: JSON.stringify('r'.repeat(at % 500)),
  }))
  for (const command of commands.slice(0, 1500)) table.add(command)
  const copy = table.all()
  for (const command of commands.slice(1500)) table.add(command)
  table.expire(minKeyLifetimeMs, 10, newestVersion)
  assert.deepEqual([...copy], commands.slice(0, 1500))
})

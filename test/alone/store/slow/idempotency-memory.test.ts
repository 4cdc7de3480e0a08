// The memory of a full table of idempotency keys, which docs/reference/limits.md states.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { commandDigest } from '../../../../src/server/storage/command-digest.ts'
import { keyLifetimeMs } from '../../../../src/server/store/idempotency-table.ts'
import { Tables } from '../../../../src/server/store/tables.ts'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

async function liveMiB(): Promise<{ readonly heap: number; readonly buffers: number }> {
  // A collection frees buffers in the background, and the next one waits for that.
  for (let count = 0; count < 3; count++) {
    await setImmediate()
    collect()
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return { heap: heapUsed / 2 ** 20, buffers: arrayBuffers / 2 ** 20 }
}

test('a table that has turned over takes the memory that the manual says, outside the heap, and frees it', async () => {
  const manual = readFileSync('docs/reference/limits.md', 'utf8')
  const statedMiB = Number(/Remembered idempotency keys.* (\d+) MiB/.exec(manual)?.[1])
  const { idempotencyKeys: table, maxKeys } = new Tables(0)
  const digest = commandDigest('json', Buffer.from('1'))
  const before = await liveMiB()
  for (let index = 1; index <= 2 * maxKeys; index++) {
    const id = { term: 1, index }
    table.add({ key: randomUUID(), id, timestampMs: index, clusterTimeMs: index, digest, resultJson: null })
    table.expire(index, maxKeys, newestVersion)
  }
  const full = await liveMiB()
  assert.equal(table.size, maxKeys)
  assert(full.heap - before.heap < 3, `The heap has grown by ${full.heap - before.heap} MiB`)
  const usedMiB = full.buffers - before.buffers
  assert(Math.abs(usedMiB - statedMiB) < 2, `The table takes ${usedMiB} MiB, and the manual says ${statedMiB}`)
  table.expire(2 * keyLifetimeMs, maxKeys, newestVersion)
  const keptMiB = (await liveMiB()).buffers - before.buffers
  assert.equal(table.size, 0)
  assert(keptMiB < 1, `The empty table takes ${keptMiB} MiB`)
})

// Snapshots that are too large to be written before their first part is sent.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'

const size = 200_000
const table = defineMachine({
  // An atomic command could not spoil the state.
  atomic: false,
  state: () => ({ rows: [] as { count: number; text: unknown }[] }),
  commands: {
    fill({ rows }) {
      while (rows.length < size) rows.push({ count: 0, text: 'x'.repeat(100) })
    },
    count({ rows }) {
      for (const row of [rows[0], rows.at(-1)]) if (row) row.count++
    },
    spoil: ({ rows }) => rows.push({ count: 0, text: () => {} }),
    clean: ({ rows }) => void rows.pop(),
  },
})

let stage: Stage
let instance: Awaited<ReturnType<typeof table.start>>

before(async () => {
  stage = await Stage.start()
  instance = await stage.deploy('n1', table)
  await instance.fill(undefined, patiently)
})
after(() => stage.close())

describe('a large snapshot', () => {
  it('holds the state of its position, although commands change it meanwhile', async () => {
    let isTaken = false
    let calls = 0
    const taking = stage
      .client()
      .snapshot(patiently)
      .finally(() => {
        isTaken = true
      })
    for (; !isTaken; calls++) await instance.count(undefined, patiently)
    await taking
    instance = await stage.deploy('n1', table)
    const found = await instance.read(({ rows }) => [rows.length, rows[0]?.count, rows.at(-1)?.count], patiently)
    assert.deepEqual(found, [size, calls, calls])
  })

  it('is not kept when it breaks off, and the next attempt names the cause', async () => {
    const client = stage.client()
    const { snapshot } = await client.status(patiently)
    await instance.spoil(undefined, patiently)
    const first = await failureOf(client.snapshot(patiently))
    assert.equal(first.code, 'snapshot-failed')
    assert.match((await failureOf(client.snapshot(patiently))).message, /rows\[200000\]\.text/)
    assert.deepEqual((await client.status(patiently)).snapshot, snapshot)
    await instance.clean(undefined, patiently)
    await client.snapshot(patiently)
  })
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { writeDuring } from '../../../../scripts/bench/fixed-rate.ts'
import { incidents } from '../../../../scripts/bench/tail.ts'

/** One write every 5 ms, on a clock that moves only while the load pauses. `lateMs` prolongs the first pause. */
function fakeRate(lateMs = 0) {
  let nowMs = 0
  const timers: { atMs: number; resolve: () => void }[] = []
  const reach = (atMs: number) =>
    new Promise<void>((resolve) => (atMs <= nowMs ? resolve() : timers.push({ atMs, resolve })))
  async function pause(forMs: number) {
    await nextTurn()
    nowMs += nowMs === 0 ? forMs + lateMs : forMs
    for (const { atMs, resolve } of timers) if (atMs <= nowMs) resolve()
    await nextTurn()
  }
  return { reach, rate: { perSecond: 200, clock: { nowMs: () => nowMs, pause } } }
}

test('a stall of the server counts for each write that was due in it', async () => {
  const { reach, rate } = fakeRate()
  const writes = await writeDuring(reach(30), () => reach(20), rate)
  assert.deepEqual(writes, { latenciesMs: [20, 15, 10, 5, 0, 0], errors: [] })
})

test('a stall of the load counts for each write that was due in it, even if the event ends meanwhile', async () => {
  const { reach, rate } = fakeRate(15)
  const { latenciesMs } = await writeDuring(reach(20), async () => {}, rate)
  assert.deepEqual(latenciesMs, [0, 15, 10, 5])
})

test('a failed write counts until its error, and the load continues', async () => {
  const { reach, rate } = fakeRate()
  const { latenciesMs, errors } = await writeDuring(reach(15), () => reach(5).then(() => assert.fail()), rate)
  assert.deepEqual(latenciesMs, [5, 0, 0])
  assert.equal(errors.length, 3)
})

test('a failed event ends the load with its error', async () => {
  const { reach, rate } = fakeRate()
  const event = reach(10).then(() => assert.fail('no backup'))
  await assert.rejects(
    writeDuring(event, async () => {}, rate),
    /no backup/,
  )
})

test('the report names each round with a failed write or an election', () => {
  const rounds = [
    { failed: 0, elections: 0 },
    { failed: 2, elections: 0 },
    { failed: 0, elections: 1 },
  ]
  assert.deepEqual(
    incidents(rounds.map((figures, at) => ({ case: 'backup', system: 'etcd', round: at + 1, figures }))),
    [
      'WARNING: backup, etcd, round 2: failed writes: 2, elections: 0.',
      'WARNING: backup, etcd, round 3: failed writes: 0, elections: 1.',
    ],
  )
})

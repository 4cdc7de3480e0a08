// Each due time of a schedule enters the log once.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { dueOf } from '../../../../../src/server/store/schedules.ts'
import { follower, type NodeKit } from '../../../../tools/node/node-kit.ts'
import { set } from '../../../../tools/store/driven-store.ts'
import { commit, elect, propose, replicate, settledLeader } from '../store-changes.ts'

/** The wall clock of a new kit. */
const startMs = 1_000_000
const schedule = {
  op: 'schedule',
  name: 'n',
  timing: { kind: 'every', everyMs: 20_000 },
  missed: 'run-once',
  job: null,
  json: '[1]',
} as const

/** Sets the wall clock. Returns the due times of all commands in the log. Both are seconds from the start. */
async function runsAt(kit: NodeKit, seconds: number, answering = ['n2', 'n3']): Promise<readonly number[]> {
  kit.clock.wallMs = startMs + seconds * 1000
  await kit.advanceAnswered(300, ...answering)
  const times = kit.storage.saves.flatMap(({ entries }) => entries.flatMap((entry) => dueOf(entry) ?? []))
  return times.map(({ dueMs }) => (dueMs - startMs) / 1000)
}

test('a due time runs once, also when its commit is slow or the wall clock goes back', async () => {
  const kit = await settledLeader()
  await commit(kit, schedule)
  assert.deepEqual(await runsAt(kit, 19.999), [])
  assert.deepEqual(await runsAt(kit, 20, []), [20])
  for (const seconds of [20, 5, 39]) assert.deepEqual(await runsAt(kit, seconds), [20])
  assert.deepEqual(await runsAt(kit, 40), [20, 40])
})

for (const [missed, expected] of [
  ['run-once', [20, 140, 160, 180, 200]],
  ['skip', [140, 160, 180, 200]],
] as const) {
  test(`due times that are up to 60 s late all run, and older ones follow ${missed}`, async () => {
    const kit = await settledLeader()
    await commit(kit, { ...schedule, missed })
    assert.deepEqual(await runsAt(kit, 200), expected)
  })
}

test('a single time runs once, even if it has passed and is set again', async () => {
  const kit = await settledLeader()
  for (const seconds of [0, 100]) {
    await commit(kit, { ...schedule, timing: { kind: 'at', atMs: startMs - 500_000 } })
    assert.deepEqual(await runsAt(kit, seconds), [-500])
  }
})

test('no command follows the deletion of its schedule, while other schedules run', async () => {
  const kit = await settledLeader()
  await commit(kit, schedule, { ...schedule, name: 'other', timing: { kind: 'at', atMs: startMs + 7000 } })
  propose(kit, { op: 'unschedule', name: 'n' })
  await runsAt(kit, 20, [])
  assert.deepEqual(await runsAt(kit, 20), [7])
})

test('no command follows a pause that is not committed yet, and it runs after the resume', async () => {
  const kit = await settledLeader()
  await commit(kit, schedule)
  propose(kit, { op: 'pause-schedule', name: 'n' })
  await runsAt(kit, 20, [])
  assert.deepEqual(await runsAt(kit, 20), [])
  await commit(kit, { op: 'resume', schedule: 'n' })
  assert.deepEqual(await runsAt(kit, 21), [20])
})

test('a new leader continues where the log is, after its first entry is committed', async () => {
  const kit = await follower()
  await replicate(kit, schedule, { op: 'due', name: 'n', dueMs: null, throughMs: startMs + 20_000 })
  assert.deepEqual(await runsAt(kit, 40), [])
  await elect(kit)
  assert.deepEqual(await runsAt(kit, 40, []), [])
  assert.deepEqual(await runsAt(kit, 40), [40])
})

test('a schedule that this machine cannot read delays none of many others', async () => {
  const kit = await settledLeader()
  const zones = ['Nowhere/Town', ...Array<string>(40).fill('UTC')]
  await commit(
    kit,
    ...zones.map(
      (timezone, n) => ({ ...schedule, name: `n${n}`, timing: { kind: 'cron', cron: '* * * * *', timezone } }) as const,
    ),
  )
  assert.deepEqual(await runsAt(kit, 20), Array(40).fill(20))
})

test('a due time waits while the disk is full', async () => {
  const kit = await settledLeader({ voters: ['n1'] })
  await commit(kit, schedule)
  kit.storage.isFull = true
  assert.deepEqual(await runsAt(kit, 20), [])
  kit.storage.isFull = false
  assert.deepEqual(await runsAt(kit, 21), [20])
})

test('the jobs of a schedule wait while the store is full', async () => {
  const kit = await settledLeader({ limits: { maxStoreBytes: 2000 } })
  const added = () => kit.node.store.queues.get('q')?.totals.added
  await commit(
    kit,
    { ...schedule, job: { queue: 'q' } },
    { op: 'transactions', list: [{ changes: [set('a', { json: '1'.repeat(1200) })] }] },
  )
  for (const seconds of [20, 40, 60]) await runsAt(kit, seconds)
  assert.equal(added(), 1)
  await commit(kit, { op: 'delete', key: 'a', ifModifiedIndex: null })
  await runsAt(kit, 60)
  assert.equal(added(), 3)
})

// How long a node that was told to stop still serves its workers.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import { watch } from '../../watched.ts'
import { commit, opening, settledLeader } from '../store-changes.ts'

const slots = (count: number) => ({ op: 'work', queue: 'q', session: 's', slots: count }) as const

test('a node without workers has nothing to wait for', async () => {
  const kit = await settledLeader()
  await commit(kit, opening('s', 'n1'))
  assert.equal(kit.node.announceStop(), false)
})

test('a node waits for a worker that has given up its slots in time, even if that is committed late', async () => {
  const kit = await settledLeader()
  await commit(kit, opening('s', 'n1'))
  await commit(kit, slots(1))
  await commit(kit, { op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', id: 'j', json: '1' }] }] })
  assert.equal(kit.node.announceStop(), true)
  let isWaiting = false
  const wait = watch(
    kit.node.outlastWorkers(60_000, () => {
      isWaiting = true
    }),
  )
  watch(kit.node.propose({ kind: 'store', payload: encodeStoreCommand(slots(0)) }, 5000))
  await kit.advance(700)
  assert.deepEqual([wait.state, isWaiting], ['pending', false])
  await kit.answer('n2', 'n3')
  await kit.advance(100)
  assert.deepEqual([wait.state, isWaiting], ['pending', true])
  // The followers fall silent, so the job can never be finished.
  await kit.advance(10_000)
  assert.equal(wait.value, 'it knows no leader')
})

test('a node waits for a worker that asks for its jobs only after it has said that it stops', async () => {
  for (const [waits, expected] of [
    [true, false],
    [false, true],
  ]) {
    const kit = await settledLeader()
    const take = { op: 'take', queue: 'q', session: 's', count: 1 } as const
    await commit(kit, opening('s', 'n1'))
    await commit(kit, { op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', json: '1' }, take] }] })
    await commit(kit, { op: 'transactions', list: [{ changes: [{ ...take, count: 0, waits }] }] })
    assert.equal(kit.node.announceStop(), true)
    let isWaiting = false
    watch(
      kit.node.outlastWorkers(60_000, () => {
        isWaiting = true
      }),
    )
    await kit.advance(100)
    assert.equal(isWaiting, expected)
  }
})

// `Pace` spreads a flood of commands over several turns of the event loop.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Pace } from '../../../../src/server/api/http/pace.ts'
import { ProposalError } from '../../../../src/server/base/errors.ts'
import { startApi } from '../../../tools/api/running-api.ts'

const MiB = 1024 * 1024

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

test('commands that fit into a turn begin immediately, and the others begin in the next turns, in order', async () => {
  const pace = new Pace()
  const begun: number[] = []
  for (let number = 1; number <= 5; number++) {
    assert.equal(
      pace.take(MiB, () => begun.push(number)),
      true,
    )
  }
  assert.deepEqual(begun, [1, 2])
  await nextTurn()
  assert.deepEqual(begun, [1, 2, 3, 4])
  // A later command does not overtake the waiting commands.
  pace.take(0, () => begun.push(6))
  assert.deepEqual(begun, [1, 2, 3, 4])
  await nextTurn()
  assert.deepEqual(begun, [1, 2, 3, 4, 5, 6])
})

test('a turn begins at most 256 small commands, and a command that is larger than the limit of a turn also begins', async () => {
  const pace = new Pace()
  let begun = 0
  for (let number = 1; number <= 300; number++) pace.take(0, () => begun++)
  assert.equal(begun, 256)
  await nextTurn()
  assert.equal(begun, 300)
  await nextTurn()
  const large = new Pace()
  large.take(64 * MiB, () => begun++)
  assert.equal(begun, 301)
})

test('each turn has its full limit, whatever the turn before has used', async () => {
  const pace = new Pace()
  const begun: number[] = []
  for (let turn = 1; turn <= 3; turn++) {
    pace.take(2 * MiB, () => begun.push(turn))
    assert.equal(begun.length, turn)
    await nextTurn()
  }
})

test('a command is refused when 1000 others are waiting', async () => {
  const pace = new Pace()
  let begun = 0
  const taken = Array.from({ length: 1_300 }, () => pace.take(0, () => begun++))
  assert.equal(taken.filter((isTaken) => isTaken).length, 1_256)
  assert.equal(taken.lastIndexOf(true), 1_255)
  for (let turns = 0; turns < 5; turns++) await nextTurn()
  assert.equal(begun, 1_256)
})

test('commands that wait for a later turn are proposed or refused like all others', async (t) => {
  const { node, send } = await startApi(t, { maxCommandBytes: MiB })
  const body = `"${'x'.repeat(MiB - 2)}"`
  const headers = { 'content-type': 'application/json' }
  let room = 7
  node.onAdmit = () => (room > 0 ? null : new ProposalError('too-many-proposals', 'not_applied', 'No room.'))
  node.onPropose = async () => {
    room--
    return { index: 42, term: 3, timestampMs: 0, duplicate: false, result: null }
  }
  const answers = await Promise.all(Array.from({ length: 12 }, () => send('POST', '/v1/commands', { headers, body })))
  assert.equal(node.proposals.length, 7)
  assert.equal(answers.filter(({ status }) => status === 200).length, 7)
  assert.equal(answers.filter(({ status, json }) => status === 429 && json.code === 'too-many-proposals').length, 5)
})

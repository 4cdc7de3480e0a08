// What a node answers to the clients of a skipped command.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { entry } from '../../../../tools/entries.ts'
import { command, follower, otherOrigin, passedOn, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'
import { commandOf } from '../../../../tools/store/store-kit.ts'
import { watch } from '../../watched.ts'

test('the client whose command is skipped learns it, and so does every client that repeats it', async () => {
  const kit = await follower()
  const keyed = { ...command(), key: 'a' }
  const waiting = watch(kit.node.propose(keyed, timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const first = entry({ term: 1, index: 1, origin, sequence: 1, ...keyed })
  const decision = [
    commandOf({ op: 'hold', index: 1 }),
    commandOf({ op: 'skip', index: 1, heldAt: 2, reason: 'No such account' }),
  ].map((payload, i) => entry({ term: 1, index: i + 2, origin: otherOrigin, kind: 'store', payload }))
  await kit.receive(appendEntries({ term: 1, entries: [first, ...decision], leaderCommit: 3 }))
  assert.equal(waiting.state, 'command-skipped/not_applied')
  await kit.apply()
  const repeat = watch(kit.node.propose(keyed, timeoutMs))
  await kit.settle()
  assert.equal(repeat.state, 'command-skipped/not_applied')
  assert.deepEqual(kit.fatal, [])
})

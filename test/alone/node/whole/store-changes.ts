// Changes the store of a node under test, which leads or follows n2.

import assert from 'node:assert/strict'
import type { StoreCommand } from '../../../../src/server/store/command.ts'
import { entry } from '../../../tools/entries.ts'
import { type KitSetup, leader, type NodeKit, testTimings, timeoutMs } from '../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../tools/raft/kit/entries.ts'
import { commandOf } from '../../../tools/store/store-kit.ts'
import { watch } from '../watched.ts'

type Command = Exclude<StoreCommand, { readonly op: 'set' }>

/** A leader without an application, whose duties have run. */
export async function settledLeader(setup: KitSetup = {}): Promise<NodeKit> {
  const kit = await leader({ hasApplication: false, ...setup })
  await kit.advanceAnswered(300, 'n2', 'n3')
  return kit
}

export function propose(kit: NodeKit, command: Command) {
  return watch(kit.node.propose({ kind: 'store', payload: commandOf(command) }, timeoutMs))
}

/** The node leads, and its followers accept the commands. */
export async function commit(kit: NodeKit, ...commands: readonly Command[]): Promise<void> {
  const proposed = commands.map((command) => propose(kit, command))
  await kit.settle()
  await kit.answer('n2', 'n3')
  for (const { state } of proposed) assert.equal(state, 'resolved')
}

/** The node follows, and receives these committed commands. Without any, this is a heartbeat. */
export async function replicate(kit: NodeKit, ...commands: readonly Command[]): Promise<void> {
  const index = kit.node.commitIndex
  const entries = commands.map((command, at) =>
    entry({
      term: 1,
      index: index + at + 1,
      timestampMs: kit.clock.wallMs,
      kind: 'store',
      payload: commandOf(command),
    }),
  )
  await kit.receive(
    appendEntries({
      term: 1,
      prev: { term: Math.min(index, 1), index },
      entries,
      leaderCommit: index + entries.length,
    }),
  )
}

/** The follower wins an election. Its first entry is not committed yet. */
export async function elect(kit: NodeKit): Promise<void> {
  await kit.advance(testTimings.electionTimeoutMaxMs)
  const vote = { from: 'n2', to: 'n1', term: kit.node.currentTerm + 1, voteGranted: true }
  await kit.receive({ type: 'RequestPreVoteResponse', ...vote })
  await kit.receive({ type: 'RequestVoteResponse', ...vote })
  assert.equal(kit.node.status().role, 'leader')
}

export function opening(session: string, member: string) {
  return { op: 'open-session', session, member, run: 1, beginning: 0, label: null } as const
}

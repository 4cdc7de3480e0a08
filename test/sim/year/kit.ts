// What the scripts of long times share: days that pass in an instant, and the requests of users and operators.

import assert from 'node:assert/strict'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { findProblems, type Problem } from '../../../src/server/node/status/diagnosis.ts'
import type { Loop } from '../../../src/server/node/wiring/loop.ts'
import { ownChange } from '../../../src/server/node/writes/routing.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { storeCommand } from '../coordination/stage.ts'
import { loopsBySessions } from '../deadlines.ts'
import type { Member } from '../member.ts'
import type { Scene } from '../scene.ts'

export const hourMs = 3_600_000
export const dayMs = 24 * hourMs
export const timeoutMs = 20_000

export function nodeOf({ id, node }: Member): RaftNode {
  return node ?? assert.fail(`${id} does not run`)
}

export function problemsOf(member: Member): readonly Problem[] {
  return findProblems(nodeOf(member).status(), { appUrl: null, heapLimitBytes: 2 ** 32, tokenFile: null })
}

/** Returns the result of the command, as JSON. */
export function send(scene: Scene, member: Member, command: TableCommand, key: string | null = null): string {
  const proposal = { ...storeCommand(command), key }
  return JSON.stringify(scene.result(nodeOf(member).propose(proposal, timeoutMs)).result)
}

export function transaction(...changes: TransactionChange[]): TableCommand {
  return { op: 'transactions', list: [{ changes }] }
}

/** Waits until every running node has applied the leader's whole log. Returns the leader. */
export function settle(scene: Scene): Member {
  const isSettled = () => {
    const { leader, members, invariants } = scene
    const lastIndex = leader && invariants.record(leader.id).issued.length - 1
    return lastIndex !== undefined && members.every((member) => !member.isRunning || member.isAt(lastIndex))
  }
  scene.until('the nodes have caught up', isSettled, 90_000)
  return scene.leader as Member
}

/**
 * Moves all clocks forward. A leader that noticed the jump would take it for an outage, which does not count as cluster
 * time. So an entry reaches the leader first.
 */
export function skip(scene: Scene, byMs: number): void {
  const leader = settle(scene)
  const { core, parts } = loopOf(leader)
  scene.world.suspendedMs += byMs
  parts.routing.appendOwn([ownChange({ op: 'sweep' })], leader.monotonicMs)
  core.schedule()
  scene.run(100)
  settle(scene)
}

export function loopOf(member: Member): Loop {
  return loopsBySessions.get(nodeOf(member).sessions) ?? assert.fail(`${member.id} has not started`)
}

export function stop(scene: Scene, ...members: Member[]): void {
  // As after a signal, the promises of the stop continue before the next turn of the node.
  for (const member of members) scene.world.soon(scene.world.nature, () => member.stop())
  scene.until('the nodes have stopped', () => members.every(({ isRunning }) => !isRunning))
}

export function start(scene: Scene, ...members: Member[]): void {
  for (const member of members) member.start()
  settle(scene)
}

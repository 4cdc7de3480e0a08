// A node under test in a managed cluster.

import type { MemberReport } from '../../../../src/server/node/contract.ts'
import type { FetchEntries } from '../../../../src/server/node/peer-messages.ts'
import type { Configuration, Member } from '../../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../../src/server/raft/entry.ts'
import type { CommittedEntries } from '../../../../src/server/raft/messages.ts'
import { type KitSetup, memberReport, type NodeKit } from '../../../tools/node/node-kit.ts'

export function managed(voters: readonly NodeId[], standbys: readonly NodeId[], more: KitSetup = {}): KitSetup {
  const member = (role: Member['role']) => (id: NodeId) => ({ id, peerAddress: `${id}:1`, role })
  const members = [...voters.map(member('voter')), ...standbys.map(member('standby'))]
  const configuration: Configuration = { members, maxVoters: 5 }
  return { configuration, hasApplication: false, ...more }
}

/** Three voters with applications. Their leader has no need to append a configuration. */
export const threeVoters = managed(['n1', 'n2', 'n3'], [], { hasApplication: true })

/** These members report this. */
export async function meet(kit: NodeKit, reports: Readonly<Record<NodeId, Partial<MemberReport>>>): Promise<void> {
  for (const [id, report] of Object.entries(reports)) await kit.receive(memberReport(id, report))
}

export function fetchEntries(from: NodeId, index: number, fields: Partial<FetchEntries> = {}): FetchEntries {
  const position = { commitIndex: index, lastEntry: { term: Math.min(index, 1), index } }
  return {
    type: 'FetchEntries',
    from,
    to: 'n1',
    term: 1,
    fetchId: 1,
    ...position,
    leader: 'n2',
    isEager: false,
    ...fields,
  }
}

/** Answers the last request of the node. */
export function committedEntries(kit: NodeKit, fields: Partial<CommittedEntries> = {}): CommittedEntries {
  const { to: from = '', fetchId = 0, lastEntry: prev = { term: 0, index: 0 } } = kit.sent('FetchEntries').at(-1) ?? {}
  const content = { prev, entries: [], sendsSnapshot: false, leader: 'n2', leaderCommit: prev.index }
  return { type: 'CommittedEntries', from, to: 'n1', term: 1, fetchId, ...content, ...fields }
}

export function wanted({ transport }: NodeKit): readonly NodeId[] {
  return [...(transport.wanted ?? ['all'])].sort()
}

// A leadership transfer on request: checks the target, and waits until another member leads.

import { TransferError } from '../../base/errors.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { LeaderView } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Events } from './events.ts'

type Uses = CoreWith<'enqueue' | 'leader' | 'members' | 'state', 'clock'>

/** `to` is a name, or null. Resolves with the new leader. Rejects with TransferError. */
export async function transferLeadership(
  core: Uses,
  events: Events,
  usefulLeader: { successor(): NodeId | null },
  to: string | null,
  timeoutMs: number,
): Promise<LeaderView> {
  const own = nodeName(core.options.id)
  if (core.state !== 'running') throw cannot('shutting-down', `${own} is shutting down`)
  const before = core.leader()
  if (before?.self !== true) {
    throw cannot(
      'not-leader',
      before === null ? `${own} does not lead` : `${before.id} leads. Send the request to ${before.id}`,
    )
  }
  const target = core.members.find(({ id, role }) => nodeName(id) === to && role === 'voter')
  if (to !== null && target === undefined) {
    throw cannot('unknown-member', `${to} is not a voter of this cluster`)
  }
  if (to === own) return before
  const other = waitForOther(core, events, before, timeoutMs)
  core.enqueue({ type: 'transferLeadership', to: target?.id ?? usefulLeader.successor() })
  const next = await other
  if (next === null) throw cannot('transfer-failed', `no other member took over within ${timeoutMs} ms`)
  return next
}

/** Resolves with the next leader. Resolves with null when the time is over or the same leader is elected again. */
function waitForOther(
  { options }: Uses,
  events: Events,
  before: LeaderView,
  timeoutMs: number,
): Promise<LeaderView | null> {
  return new Promise((resolve) => {
    const done = (next: LeaderView | null) => {
      cancel()
      unsubscribe()
      resolve(next)
    }
    const cancel = options.clock.after(timeoutMs, () => done(null))
    const unsubscribe = events.subscribe((change) => {
      if (change.type !== 'leader' || change.leader === null) return
      if (change.leader.id !== before.id) done(change.leader)
      else if (change.term > before.term) done(null)
    })
  })
}

function cannot(code: TransferError['code'], why: string): TransferError {
  return new TransferError(code, `Cannot transfer leadership: ${why}`)
}

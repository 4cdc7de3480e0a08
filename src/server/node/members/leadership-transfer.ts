// A leadership transfer on request: checks the target, and waits until another member leads.

import { TransferError } from '../../base/errors.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { LeaderView } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'
import { plural } from '../shared/problem.ts'
import type { Events } from './events.ts'

type Uses = CoreWith<'enqueue' | 'leader' | 'members' | 'raft' | 'state', 'clock'>

/** How often a transfer looks whether its voter has caught up. */
const pollMs = 50

interface TransferRequest {
  /** The name of a voter, or null for any. */
  readonly to: string | null
  readonly timeoutMs: number
  /** Ends the wait for a voter that is behind. A handover that has begun goes on. */
  readonly signal: AbortSignal | undefined
}

/** Resolves with the new leader. Rejects with TransferError. */
export async function transferLeadership(
  core: Uses,
  events: Events,
  usefulLeader: { successor(): NodeId | null },
  { to, timeoutMs, signal }: TransferRequest,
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
  let cancel = () => {}
  // Writes pause until the voter has the whole log. So a voter that is far behind first catches up while they go on.
  const begin = () => {
    if (signal?.aborted) return
    if (target !== undefined && lagOf(core, target.id) !== null) cancel = core.options.clock.after(pollMs, begin)
    else core.enqueue({ type: 'transferLeadership', to: target?.id ?? usefulLeader.successor() })
  }
  begin()
  const next = await other
  cancel()
  if (next !== null && to !== null && next.id !== to)
    throw cannot('transfer-failed', `${next.id} has become the leader instead of ${to}. Send the request to ${next.id}`)
  if (next !== null) return next
  const lag = target === undefined ? null : lagOf(core, target.id)
  throw cannot('transfer-failed', `no other member took over within ${timeoutMs} ms${lag === null ? '' : `. ${lag}`}`)
}

/** Says how far this voter is behind, as a sentence. Null if it keeps up, or if this node no longer leads. */
function lagOf({ raft, state }: Uses, id: NodeId): string | null {
  const progress = raft.role.name === 'leader' && state !== 'stopped' ? raft.role.progress.get(id) : undefined
  if (progress === undefined || progress.hasCaughtUp || progress.matchIndex >= raft.commitIndex) return null
  // A new leader assumes that a member has nothing until the member has answered it.
  if (progress.matchIndex === 0) return `${nodeName(id)} has not confirmed any entry to this leader yet`
  const lacks = `its log lacks ${plural(raft.log.lastIndex - progress.matchIndex, 'entry', 'entries')}`
  if (progress.lost) return `${nodeName(id)} does not answer, and ${lacks}`
  return `${nodeName(id)} has not caught up: ${lacks}. Try again later, or give a longer timeout`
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

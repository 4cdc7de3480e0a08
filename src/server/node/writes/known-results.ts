// The result of a committed command as the store and delivery know it. A proposal with a repeated key gets its answer
// from here, and so does one whose own answer was lost.

import type { EntryId } from '../../raft/entry.ts'
import { forgottenResult } from '../../store/idempotency-table.ts'
import type { KeyedCommand } from '../../store/key-rows.ts'
import type { Store, StoreResult } from '../../store/store.ts'
import type { CommandResult } from '../contract.ts'
import type { Contacts } from '../members/contacts.ts'
import type { ForwardedProposal, ResultsRequest } from '../peer-messages.ts'
import type { HookReceiver, KeptResult } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'

type Uses = CoreWith<'gate' | 'members' | 'raft', 'delivery' | 'transport'>

export type KnownResult =
  | { readonly type: 'known'; readonly result: CommandResult }
  /** The cluster skips the command. */
  | { readonly type: 'skipped'; readonly reason: string }
  /** No node can know the result. */
  | { readonly type: 'lost'; readonly why: string }
  /** The reader of the entry has not applied it, or only other nodes can know the result. */
  | { readonly type: 'unknown' }

export function knownResult(
  { kind, key }: Pick<ForwardedProposal, 'kind' | 'key'>,
  id: EntryId,
  store: Store,
  delivery: Pick<HookReceiver, 'appliedIndex' | 'answerTo'> | null,
): KnownResult {
  const reader = kind === 'store' || delivery === null ? store : delivery
  // Return early, because thousands of proposals may wait for one command, and this runs for each of them after every
  // commit.
  if (id.index > reader.appliedIndex) return { type: 'unknown' }
  const skip = store.skips.skipOf(id.index)
  if (skip !== null) return { type: 'skipped', reason: skip.reason }
  if (kind !== 'store' && delivery === null) return { type: 'known', result: null }
  const answer = kind === 'store' ? null : delivery?.answerTo(id.index)
  // Use the result even if the key has just expired, because it belongs to this entry.
  if (answer?.type === 'known') return { type: 'known', result: answer.json }
  const first = firstWithKey(key, id, store)
  if (first === null) return { type: 'lost', why: 'its key has expired' }
  if (first.resultJson === forgottenResult)
    return { type: 'lost', why: 'it was long, and newer results have taken its room (MAX_IDEMPOTENCY_KEYS)' }
  if (first.resultJson !== null) return { type: 'known', result: JSON.parse(first.resultJson) as StoreResult }
  if (answer?.type === 'too-long') return { type: 'lost', why: 'it was longer than the 4 KiB that are kept' }
  return { type: 'unknown' }
}

/** The committed command with this key, if its entry is `id`. */
export function firstWithKey(key: string | null, id: EntryId, store: Store): KeyedCommand | null {
  const first = key === null ? null : store.find(key)
  return first?.id.index === id.index && first.id.term === id.term ? first : null
}

interface WaitingProposals {
  /** The commands whose results are wanted. */
  readonly unanswered: readonly number[]
}

/** Limit for one message. */
const maxIndexes = 200

/**
 * Asks the other nodes for application results that this node does not know, when clients wait for them. The other
 * applications may not have applied the command yet. So it repeats the request until the result is known or the
 * client's time is over.
 */
export class ResultsOfOthers implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #contacts: Contacts
  readonly #proposals: WaitingProposals
  #askedMs = Number.NEGATIVE_INFINITY
  /** The next request begins after this index. Otherwise results that no node knows would fill every request. */
  #askedThrough = 0
  /** The oldest command whose result is wanted, and since when. */
  #oldest: { readonly index: number; readonly sinceMs: number } | null = null

  constructor(core: Uses, contacts: Contacts, proposals: WaitingProposals) {
    this.#proposals = proposals
    this.#core = core
    this.#contacts = contacts
  }

  tick(nowMs: number): void {
    const indexes = this.#proposals.unanswered
    const { raft, options } = this.#core
    const { id, transport } = options
    if (indexes.length === 0) this.#oldest = null
    if (indexes.length === 0 || nowMs - this.#askedMs < options.raft.heartbeatIntervalMs) return
    this.#askedMs = nowMs
    const sorted = [...new Set(indexes)].sort((a, b) => a - b)
    this.#reachAllIfLate(sorted[0] ?? 0, nowMs)
    const wanted = this.#next(sorted)
    for (const peer of transport.peers()) {
      if (peer.connected)
        transport.send({ type: 'ResultsRequest', from: id, to: peer.id, term: raft.currentTerm, indexes: wanted })
    }
  }

  answer({ from, term, indexes }: ResultsRequest): void {
    const { id, transport, delivery } = this.#core.options
    if (this.#core.gate.isClosed) return
    const results: KeptResult[] = []
    for (const index of indexes.slice(0, maxIndexes)) {
      const answer = delivery?.answerTo(index)
      if (answer?.type === 'known') results.push({ index, resultJson: answer.json })
    }
    if (results.length > 0) transport.send({ type: 'ResultsResponse', from: id, to: from, term, results })
  }

  /** The only member that knows a result may be one to which this node usually has no connection. */
  #reachAllIfLate(index: number, nowMs: number): void {
    const { members, options } = this.#core
    const { electionTimeoutMinMs } = options.raft
    if (this.#oldest?.index !== index) this.#oldest = { index, sinceMs: nowMs }
    if (nowMs - this.#oldest.sinceMs < electionTimeoutMinMs) return
    const present = members.flatMap(({ id, lostAtMs }) => (lostAtMs === undefined ? [id] : []))
    this.#contacts.reach(present, electionTimeoutMinMs)
  }

  #next(indexes: readonly number[]): readonly number[] {
    const later = indexes.filter((index) => index > this.#askedThrough)
    const wanted = [...later, ...indexes.slice(0, indexes.length - later.length)].slice(0, maxIndexes)
    this.#askedThrough = wanted.at(-1) ?? 0
    return wanted
  }
}

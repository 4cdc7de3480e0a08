// Tracks the writes that this node's clients propose, from arrival to answer. A log entry is matched to its proposal by
// process id (`origin`) and `sequence`. A proposal that repeats an idempotency key gets the answer of the first entry
// with that key.

import { floorVersion } from '../../../common/cluster-version.ts'
import type { ProposalError, ProposalErrorCode } from '../../base/errors.ts'
import type { Entry, EntryId, Proposal } from '../../raft/entry.ts'
import type { KeyedCommand } from '../../store/key-rows.ts'
import type {
  CommandResult,
  CommittedCommand,
  NewCommand,
  ProposalCounters,
  ProposalWait,
  Reader,
} from '../contract.ts'
import type { ForwardedProposal, ForwardRefused } from '../peer-messages.ts'
import type { KeptResult } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'
import { minStarvedMs } from '../shared/listener-delays.ts'
import { firstWithKey, knownResult } from './known-results.ts'
import { Outcomes } from './outcomes.ts'
import { type LineOrder, type OnAnswer, type Pending, PendingProposals } from './pending.ts'

type Uses = CoreWith<
  'gate' | 'isBelowFloor' | 'listenerDelays' | 'origin' | 'store' | 'wakeBy',
  'delivery' | 'listener'
>

const snapshotSentence = 'the command may be among the entries that a snapshot has replaced'
const connectionSentence = 'the command may be in the log, because the connection to the leader was lost'

/**
 * With more pending proposals than this, the node ticks as often as it can. That is cheaper than searching for the
 * earliest deadline after each iteration of its loop.
 */
const maxSearched = 32

/** Tracks the writes proposed on this node until each is answered with a result, a refusal or a timeout. */
export class Proposals implements Duty {
  readonly runsOn = 'every node'
  /** The last time at which a command timed out because the application left a request unanswered. */
  starvedMs = Number.NEGATIVE_INFINITY
  readonly #core: Uses
  readonly #pending: PendingProposals
  readonly #outcomes: Outcomes
  /** Time at which a leader that accepts commands was last known. */
  #leaderSeenMs = Number.NEGATIVE_INFINITY
  /** Term of the last committed entry. Uncommitted proposals of an older leader can no longer be committed. */
  #committedTerm = 0

  constructor(core: Uses) {
    this.#core = core
    this.#pending = new PendingProposals(core.origin)
    this.#outcomes = new Outcomes(this.#pending)
  }

  /** Number of proposals that wait for their answer. */
  get size(): number {
    return this.#pending.size
  }

  /** Number of proposals that wait to be sent to the leader, or to be appended if this node leads. */
  get queuedCount(): number {
    return this.#pending.queuedCount
  }

  /** Whether a proposal must look up its outcome, such as a retry that waits for the first entry with its key. */
  get hasLookups(): boolean {
    return this.#pending.lookups.size > 0
  }

  counters(): ProposalCounters {
    return this.#outcomes.counters()
  }

  // New proposals

  /** Returns null when there is room for this many more proposals. Otherwise returns the reason as a sentence. */
  fullness(count: number, newBytes: number): string | null {
    const { maxPendingProposals, maxPendingBytes } = this.#core.options.limits
    const { size, bytes } = this.#pending
    if (size + count <= maxPendingProposals && bytes + newBytes <= maxPendingBytes) return null
    // Always admit a single proposal when none is pending. The leader's own commands grow with the number of members,
    // and may exceed the byte limit.
    if (size === 0 && count === 1) return null
    const taken = `${size} proposals with ${bytes} bytes already wait for their answer. Try again later`
    return `Cannot take ${count === 1 ? 'another proposal' : `${count} proposals`}: ${taken}`
  }

  /** Returns null when there is room for another proposal of this size. Otherwise counts and returns the refusal. */
  admit(bytes: number): ProposalError | null {
    const full = this.fullness(1, bytes)
    return full === null ? null : this.#outcomes.refusal('too-many-proposals', full)
  }

  /** Counts a proposal that is refused before it is queued, and returns its error. */
  refusal(code: ProposalErrorCode, message: string): ProposalError {
    return this.#outcomes.refusal(code, message)
  }

  /** Queues a proposal, or refuses it. Calls `answer` exactly once, possibly before this method returns. */
  add(
    command: NewCommand,
    wait: ProposalWait,
    nowMs: number,
    timeoutMs: number,
    answer: OnAnswer,
    batch: LineOrder | null = null,
  ): void {
    const first = typeof command.key === 'string' ? this.#core.store.find(command.key) : null
    const refusal = this.#refusalOf(command, first)
    if (refusal !== null) {
      answer(refusal)
      return
    }
    const pending = this.#pending.add(command, wait, nowMs, timeoutMs, answer, batch)
    if (first !== null) this.#commitAsRepeat(pending, first)
  }

  /**
   * Returns the error with which to refuse the command, or null to accept it. `first` is the committed command with the
   * same idempotency key.
   */
  #refusalOf(command: NewCommand, first: KeyedCommand | null): ProposalError | null {
    const { payload, key = null } = command
    const full = this.fullness(1, payload.length)
    if (full !== null) return this.refusal('too-many-proposals', full)
    const { store } = this.#core
    if (first !== null && !store.isSame(command, first))
      return this.refusal('idempotency-key-reused', describeReusedKey(first))
    if (key !== null && first === null && store.fullOfKeysUntilMs(store.isNumbered(key)) !== null) {
      const sentence = `Cannot take another idempotency key: the keys of the last minute, or their long results, fill MAX_IDEMPOTENCY_KEYS (${store.maxKeys}). Try again later`
      return this.refusal('too-many-keys', sentence)
    }
    return null
  }

  // Sending to the leader

  /** Takes the queued proposals that are ready, oldest first, for this node to append as the leader of `term`. */
  takeQueued(term: number): readonly Proposal[] {
    return this.#pending.takeQueued(term)
  }

  /** Takes the oldest queued proposals that fit into one message to the leader of `term`. */
  takeForwarded(term: number, maxWindowBytes: number, nowMs: number): readonly ForwardedProposal[] {
    this.#leaderSeenMs = nowMs
    return this.#pending.takeForwarded(term, maxWindowBytes)
  }

  /**
   * Records that a leader is known, although it cannot get proposals at the moment. Queued proposals then do not time
   * out for lack of a leader.
   */
  leaderIsBusy(nowMs: number): void {
    this.#leaderSeenMs = nowMs
  }

  /**
   * The connection to the leader of this term was replaced, and forwarded proposals may be lost. Proposals with a key
   * are proposed again, because the leader recognises the key if the log already has it. A proposal without a key could
   * be executed twice, so it waits for its entry.
   */
  reconnected(term: number, nowMs: number): void {
    for (const pending of this.#pending) {
      const { stage } = pending
      if (stage.state !== 'sent' || stage.windowBytes === 0 || stage.term !== term) continue
      this.#pending.become(pending, { ...stage, windowBytes: 0 })
      if (pending.key === null) continue
      pending.doubt ??= connectionSentence
      this.#queue(pending, nowMs)
    }
  }

  /** Handles the leader's refusal to append a forwarded proposal: fails the proposal, or queues it again. */
  refused(sequence: number, term: number, reason: ForwardRefused['reason'], nowMs: number): void {
    const pending = this.#sentIn(sequence, term)
    if (pending === null) return
    if (reason === 'tail-full') {
      const sentence = 'Cannot take another proposal: the leader has too many uncommitted entries. Try again later'
      this.#outcomes.refuse(pending, 'too-many-proposals', sentence)
    } else if (reason === 'storage-full') {
      const why =
        this.#core.store.listeners.members.length === 0
          ? 'the disk of the leader is full, and no voter with free space can take over. Free some space'
          : 'the disk of the leader is full, or nearly full of commands that no listener has taken. Free some space, or start a listener'
      this.#outcomes.refuse(pending, 'storage-full', `Cannot take another proposal: ${why}`)
    } else this.#queue(pending, nowMs)
  }

  /**
   * Handles the leader's answer that a proposal's idempotency key is already in use. `first` is the entry with that
   * key, or null when the leader refuses the key. This node must still check that `first` holds the same command.
   * `isCurrent` means that no later term is known, so the leader's log contains everything that is committed here.
   */
  repeated(sequence: number, term: number, first: EntryId | null, isCurrent: boolean, nowMs: number): void {
    const pending = this.#sentIn(sequence, term)
    if (pending === null) return
    const { key } = pending
    const { store } = this.#core
    const isGone = isCurrent && first !== null && first.index <= store.appliedIndex && !firstWithKey(key, first, store)
    // The store has no record of the first command with this idempotency key. So this node cannot tell whether the
    // proposal repeats that command, and the outcome is unknown.
    if ((first === null || isGone) && key !== null && store.isNumbered(key)) {
      const sentence = `Cannot propose under the key ${key}: a later request has retired its number, or it belongs to another command. An earlier copy may have taken effect, so check that before you use a new key`
      this.#outcomes.fail(pending, 'idempotency-key-reused', 'unknown', sentence)
    } else if (first === null) {
      const sentence = `Cannot propose under the key ${key}: it belongs to another command. Use a new key`
      this.#outcomes.refuse(pending, 'idempotency-key-reused', sentence)
    } else if (isGone) {
      // Do not propose the command again, because the leader would always give the same answer.
      this.#outcomes.resultUnknown(pending, 'its key has expired', first)
    } else {
      this.#pending.become(pending, { state: 'repeating', term, first })
      this.#lookUp(pending, nowMs)
    }
  }

  // The log and its readers

  /**
   * Marks the proposals of these newly committed entries as committed. Returns how many of the entries were proposed on
   * this node, and when the oldest of those proposals arrived.
   */
  markCommitted(
    entries: readonly Entry[],
    nowMs: number,
  ): { readonly count: number; readonly oldestArrivalMs: number } {
    let count = 0
    let oldestArrivalMs = nowMs
    for (const entry of entries) {
      const { term } = entry
      if (term > this.#committedTerm) {
        this.#committedTerm = term
        this.#queueOlderThan(term, nowMs)
      }
      const pending = this.#pending.find(entry.origin, entry.sequence)
      // The log may hold a proposal twice, if it was resent after its idempotency key expired. The first entry gives
      // the answer.
      if (pending === undefined || pending.stage.state === 'committed') continue
      count += 1
      oldestArrivalMs = Math.min(oldestArrivalMs, pending.arrivedMs)
      this.#commit(pending, toCommittedCommand(entry), pending.wait === 'delivered')
    }
    return { count, oldestArrivalMs }
  }

  /**
   * Answers proposals with the results of entries that the store or the application has applied. When the store calls
   * this, a result is undefined if the application will supply it, and vice versa.
   */
  giveResults(entries: readonly Entry[], results: readonly (CommandResult | undefined)[], nowMs: number): void {
    if (this.#pending.size === 0) return
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i] as Entry
      const result = results[i]
      const pending = result === undefined ? undefined : this.#pending.find(entry.origin, entry.sequence)
      if (result === undefined || pending === undefined) continue
      const { stage } = pending
      const command = stage.state === 'committed' ? stage.command : toCommittedCommand(entry)
      if (pending.wait !== 'delivered') this.#outcomes.answerResult(pending, command, result)
      else if (stage.state !== 'committed') this.#commit(pending, command, true)
    }
    this.lookUp(nowMs)
  }

  /**
   * Handles proposals whose entries `reader` has applied, through `appliedIndex`, without known results. A proposal
   * with an idempotency key looks its result up, and the others fail.
   */
  answersLost(reader: Reader, appliedIndex: number, why: string, nowMs: number): void {
    for (const pending of this.#pending) {
      const { kind, key, stage } = pending
      if (stage.state !== 'committed' || stage.command.index > appliedIndex) continue
      if (pending.wait === 'delivered') continue
      if ((kind === 'store' || this.#core.options.delivery === null ? 'store' : 'application') !== reader) continue
      if (key === null) this.#outcomes.resultUnknown(pending, why)
      else {
        this.#pending.become(pending, { ...stage, isLookedUp: true })
        this.#core.wakeBy(nowMs)
        this.#lookUp(pending, nowMs)
      }
    }
  }

  /** Answers the proposals that wait for the command at this index, which an operator has skipped. */
  skipped(index: number): void {
    const reason = this.#core.store.skips.skipOf(index)?.reason ?? ''
    for (const pending of this.#pending) {
      const { stage } = pending
      if (stage.state === 'committed' && stage.command.index === index) this.#outcomes.skipped(pending, index, reason)
    }
  }

  /**
   * Handles an installed snapshot whose last entry has this term. This node cannot tell which of its sent proposals the
   * snapshot includes. So proposals with an idempotency key are sent again, and the others fail with an unknown
   * outcome.
   */
  installed(term: number, nowMs: number): void {
    this.#committedTerm = Math.max(this.#committedTerm, term)
    for (const pending of this.#pending) {
      const { stage } = pending
      const isConcerned = (stage.state === 'sent' || stage.state === 'repeating') && stage.term <= term
      if (!isConcerned) continue
      if (pending.key === null) {
        const sentence = `The command was sent to the leader of term ${stage.term}, and its outcome is unknown: ${snapshotSentence}`
        this.#outcomes.fail(pending, 'leadership-lost', 'unknown', sentence)
      } else {
        // It is safe to propose the command again: if the log contains it, the leader recognises the key.
        pending.doubt = snapshotSentence
        this.#queue(pending, nowMs)
      }
    }
  }

  // Results that must be looked up, because they do not arrive when an entry is applied

  /** Looks up results again, after a reader has applied more entries or more results are known. */
  lookUp(nowMs: number): void {
    for (const pending of this.#pending.lookups) this.#lookUp(pending, nowMs)
  }

  /**
   * Answers proposals with results that another member has sent. While this node's application is out of service for
   * having diverged, only such results are used.
   */
  learned(results: readonly KeptResult[], nowMs: number): void {
    if (this.#core.options.delivery?.learn(results)) this.lookUp(nowMs)
    if (!this.#core.gate.isClosed) return
    for (const pending of this.#pending.lookups) {
      const { stage, kind } = pending
      if (stage.state !== 'committed' || kind === 'store') continue
      const told = results.find(({ index }) => index === stage.command.index)
      if (told !== undefined) this.#outcomes.answerResult(pending, stage.command, told.resultJson)
    }
  }

  /** Indexes of the application's commands whose results only other nodes can know. */
  get unanswered(): readonly number[] {
    const appliedIndex = this.#core.options.delivery?.appliedIndex ?? 0
    return [...this.#pending.lookups].flatMap(({ kind, stage }) =>
      kind !== 'store' && stage.state === 'committed' && stage.command.index <= appliedIndex
        ? [stage.command.index]
        : [],
    )
  }

  /**
   * Looks up a proposal's outcome, from the first entry with its idempotency key or from saved results. Answers the
   * proposal if the outcome is known.
   */
  #lookUp(pending: Pending, nowMs: number): void {
    const { stage } = pending
    if (stage.state === 'repeating') {
      const { store } = this.#core
      if (stage.first.index > store.appliedIndex) return
      const first = firstWithKey(pending.key, stage.first, store)
      // A later leader has replaced the first entry with this idempotency key, so send the proposal again.
      if (first === null) this.#queue(pending, nowMs)
      else if (store.isSame(pending, first)) this.#commitAsRepeat(pending, first)
      else this.#outcomes.refuse(pending, 'idempotency-key-reused', describeReusedKey(first))
    } else if (stage.state === 'committed') this.#answerIfResultKnown(pending, stage.command)
  }

  /** Marks a retried proposal as committed at the first entry with its idempotency key, and answers it if possible. */
  #commitAsRepeat(pending: Pending, { id, timestampMs }: { readonly id: EntryId; readonly timestampMs: number }): void {
    const command = { ...id, timestampMs, duplicate: true }
    this.#commit(pending, command, true)
    if (pending.wait !== 'committed') this.#answerIfResultKnown(pending, command)
  }

  /** Answers a committed proposal if its result is known, skipped or lost. Otherwise the proposal keeps waiting. */
  #answerIfResultKnown(pending: Pending, command: CommittedCommand): void {
    const { store, options } = this.#core
    const isUndelivered = pending.wait === 'delivered' && command.index > (options.listener?.acknowledgedIndex ?? 0)
    if (isUndelivered && store.skips.skipOf(command.index) === null) return
    const known = knownResult(pending, command, store, options.delivery)
    // While the application is out of service for having diverged, its saved results may be wrong. Wait for another
    // member's result instead (see `learned`).
    if (known.type === 'known' && pending.kind !== 'store' && this.#core.gate.isClosed) return
    if (known.type === 'known') this.#outcomes.answerResult(pending, command, known.result)
    else if (known.type === 'skipped') this.#outcomes.skipped(pending, command.index, known.reason)
    else if (known.type === 'lost') this.#outcomes.resultUnknown(pending, known.why)
  }

  // Timeouts and shutdown

  /** Returns when the proposals next need a tick, usually at their earliest timeout. */
  dueMs(nowMs: number): number {
    const { size, queuedCount } = this.#pending
    if (size === 0) return never
    // Tick immediately if there are many proposals, or if a tick must forward one again or ask other nodes for a
    // result.
    if (size > maxSearched || queuedCount > 0 || this.hasLookups) return nowMs
    let dueMs = never
    for (const { deadlineMs } of this.#pending) dueMs = Math.min(dueMs, deadlineMs)
    return dueMs
  }

  /**
   * Answers the proposals that have timed out. Also refuses the queued commands of a batch in which an earlier command
   * has failed.
   */
  tick(nowMs: number): void {
    const { delivery, listener, raft } = this.#core.options
    const appliedIndex = delivery?.appliedIndex ?? 0
    this.#pending.renewCollections()
    for (const pending of this.#pending) {
      const { stage, deadlineMs } = pending
      const sinceMs = stage.state === 'queued' ? stage.sinceMs : Number.POSITIVE_INFINITY
      const earlierError = stage.state === 'queued' ? (pending.batch?.failureBefore(pending) ?? null) : null
      const hasLeader = this.#leaderSeenMs >= sinceMs && nowMs - this.#leaderSeenMs < raft.electionTimeoutMaxMs
      const isHalfOver = nowMs - sinceMs >= (deadlineMs - sinceMs) / 2
      if (earlierError !== null) this.#outcomes.refuseAfter(pending, earlierError)
      else if (this.#core.isBelowFloor && hasLeader && isHalfOver) this.#refuseBelowFloor(pending)
      else if (nowMs >= deadlineMs && stage.state === 'committed' && pending.wait === 'delivered' && listener)
        this.#outcomes.undelivered(pending, this.#core.listenerDelays.timedOut(listener, stage.command.index, nowMs))
      else if (nowMs >= deadlineMs || nowMs - Math.max(sinceMs, this.#leaderSeenMs) >= raft.electionTimeoutMaxMs) {
        const silentMs = nowMs - (delivery?.unanswered?.sinceMs ?? nowMs)
        if (stage.state === 'committed' && pending.kind !== 'store' && silentMs >= minStarvedMs) this.starvedMs = nowMs
        this.#outcomes.late(pending, appliedIndex)
      } else if (this.#leaderSeenMs > sinceMs && isHalfOver) {
        // Refuse a proposal that has spent half of its timeout in the queue, because the commit needs the other half. A
        // client that is refused now knows that its command was not applied.
        const sentence = 'Cannot propose: the leader is still busy with earlier commands. Try again later'
        this.#outcomes.refuse(pending, 'too-many-proposals', sentence)
      }
    }
  }

  /** Refuses a proposal that has waited too long for the store to reach the floor. */
  #refuseBelowFloor(pending: Pending): void {
    const { gate, store } = this.#core
    // A store that still replays its log, or waits for a snapshot, says nothing about the cluster's version.
    if (gate.mayBeOutdated) {
      const sentence = 'Cannot propose: this node is starting, and its store has not caught up yet. Try again later'
      this.#outcomes.refuse(pending, 'shutting-down', sentence)
      return
    }
    const sentence = `Cannot propose: the cluster is at version ${store.version}, and this node needs version ${floorVersion}. \`raft-sidecar status\` says which member holds it back`
    this.#outcomes.refuse(pending, 'upgrade-pending', sentence)
  }

  /** The node is stopping: refuses all proposals that no leader has received. */
  refuseQueued(): void {
    for (const pending of this.#pending) {
      if (pending.stage.state !== 'queued') continue
      this.#outcomes.refuse(pending, 'shutting-down', 'Cannot propose: this node is shutting down')
    }
  }

  /** The node has stopped: answers the remaining proposals with what is known about them. */
  abandon(): void {
    this.refuseQueued()
    for (const pending of this.#pending) this.#outcomes.abandoned(pending)
  }

  // Changes of state

  /**
   * The proposal that was sent to the leader of this term. Null when its outcome is known, or when it was sent to
   * another leader since.
   */
  #sentIn(sequence: number, term: number): Pending | null {
    const pending = this.#pending.find(this.#core.origin, sequence)
    return pending?.stage.state === 'sent' && pending.stage.term === term ? pending : null
  }

  /**
   * An entry of this term is committed, so no more entries of an older term can be committed. Uncommitted proposals of
   * an older leader can be proposed again without the risk of executing them twice.
   */
  #queueOlderThan(term: number, nowMs: number): void {
    for (const pending of this.#pending) {
      const { stage } = pending
      const isLost = (stage.state === 'sent' || stage.state === 'repeating') && stage.term < term
      if (isLost) this.#queue(pending, nowMs)
    }
  }

  /** Puts the proposal back into the queue, to be sent to the leader again. */
  #queue(pending: Pending, nowMs: number): void {
    this.#pending.become(pending, { state: 'queued', sinceMs: nowMs })
  }

  /** Marks the proposal as committed, and answers a client that waits only for the commit. */
  #commit(pending: Pending, command: CommittedCommand, isLookedUp: boolean): void {
    this.#pending.become(pending, { state: 'committed', command, isLookedUp })
    this.#outcomes.answerCommit(pending, command)
  }
}

/** Returns the error message for a proposal whose idempotency key belongs to another command. */
function describeReusedKey({ key, id }: KeyedCommand): string {
  return `Cannot propose under the key ${key}: it belongs to another command, at index ${id.index}. Use a new key`
}

function toCommittedCommand({ index, term, timestampMs }: Entry): CommittedCommand {
  return { index, term, timestampMs, duplicate: false }
}

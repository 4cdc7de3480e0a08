// Proposals of this node's clients that have no answer yet. `become` makes every change of state, so that the queue,
// the forwarding window and the set of lookups always match the states.

import type { ProposalError } from '../../base/errors.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { AppliedCommand, CommittedCommand, NewCommand, ProposalWait } from '../contract.ts'
import { type ForwardedProposal, maxForwardedProposals } from '../peer-messages.ts'

type Stage =
  | { readonly state: 'queued'; readonly sinceMs: number }
  /**
   * The leader of this term has the proposal, so only an entry of this term can belong to it. `windowBytes`: the part
   * of the forwarding window that it uses.
   */
  | { readonly state: 'sent'; readonly term: number; readonly windowBytes: number }
  /** The leader of this term has an entry with the same key, committed or not. */
  | { readonly state: 'repeating'; readonly term: number; readonly first: EntryId }
  /**
   * `isLookedUp`: the reader of the entry does not report the result, because the key is repeated or the answer was
   * lost. A proposal that waits for a listener is always looked up.
   */
  | { readonly state: 'committed'; readonly command: CommittedCommand; readonly isLookedUp: boolean }

/** A callback, because a promise for each command of a batch is slow. */
export type OnAnswer = (answer: AppliedCommand | ProposalError) => void

export interface Pending extends ForwardedProposal {
  readonly origin: number
  readonly wait: ProposalWait
  readonly arrivedMs: number
  readonly deadlineMs: number
  readonly answer: OnAnswer
  /** Null for a command that was proposed alone. */
  readonly batch: LineOrder | null
  stage: Stage
  /**
   * Why the log may already contain the proposal although it is proposed again. A refusal then does not prove that it
   * was not applied. Null when this is impossible.
   */
  doubt: string | null
}

/**
 * Keeps the lines of one request in order. A line goes to a leader only when each earlier line is committed, or goes in
 * the same message. A leader appends a message from its start, and never skips a line that may take effect later. So
 * the order holds whichever messages are lost, late or refused, and whichever node leads.
 *
 * A line that fails ends the batch. Suppose that line 2 is refused, and line 3 were committed. The client repeats the
 * request with the same keys, and line 2 would take effect after line 3.
 */
export class LineOrder {
  /** Lines that are neither committed nor answered, in order. */
  readonly open = new Set<Pending>()
  #failure: { readonly sequence: number; readonly error: ProposalError } | null = null

  /** This line has got its error, but a repeat of the request may still commit it. */
  failed({ sequence }: Pending, error: ProposalError): void {
    if (this.#failure === null || sequence < this.#failure.sequence) this.#failure = { sequence, error }
  }

  /** The error of an earlier line that keeps this line from being sent, or null. */
  failureBefore({ sequence }: Pending): ProposalError | null {
    return this.#failure !== null && this.#failure.sequence < sequence ? this.#failure.error : null
  }
}

/**
 * Approximate size of a command in a message without its payload and texts. Without it, many tiny commands could exceed
 * the window.
 */
const overheadBytes = 32

export class PendingProposals {
  readonly #origin: number
  #all = new Map<number, Pending>()
  /** Oldest first, unless `#isShuffled`. */
  #queued = new Set<Pending>()
  /** Whether a proposal has returned to the end of the queue. */
  #isShuffled = false
  #lookups = new Set<Pending>()
  #lastSequence = 0
  #renewedAtSequence = 0
  #bytes = 0
  #windowBytes = 0

  /** `origin` identifies the entries of this process's clients. */
  constructor(origin: number) {
    this.#origin = origin
  }

  get size(): number {
    return this.#all.size
  }

  get bytes(): number {
    return this.#bytes
  }

  get queuedCount(): number {
    return this.#queued.size
  }

  /** Proposals whose result is looked up in the store and in delivery. */
  get lookups(): ReadonlySet<Pending> {
    return this.#lookups
  }

  /** The proposal that belongs to an entry with this origin and sequence. */
  find(origin: number, sequence: number): Pending | undefined {
    return origin === this.#origin ? this.#all.get(sequence) : undefined
  }

  [Symbol.iterator](): Iterator<Pending> {
    return this.#all.values()
  }

  add(
    { kind, payload, key = null, traceparent = null }: NewCommand,
    wait: ProposalWait,
    nowMs: number,
    timeoutMs: number,
    answer: OnAnswer,
    batch: LineOrder | null,
  ): Pending {
    const pending: Pending = {
      origin: this.#origin,
      sequence: ++this.#lastSequence,
      kind,
      payload,
      key,
      traceparent,
      wait,
      arrivedMs: nowMs,
      deadlineMs: nowMs + timeoutMs,
      answer,
      batch,
      stage: { state: 'queued', sinceMs: nowMs },
      doubt: null,
    }
    this.#all.set(pending.sequence, pending)
    this.#queued.add(pending)
    batch?.open.add(pending)
    this.#bytes += payload.length
    return pending
  }

  become(pending: Pending, stage: Stage): void {
    this.#leave(pending)
    pending.stage = stage
    if (stage.state === 'queued') {
      this.#queued.add(pending)
      this.#isShuffled = true
    } else if (stage.state === 'sent') this.#windowBytes += stage.windowBytes
    else if (stage.state === 'committed') pending.batch?.open.delete(pending)
    const isLookedUp = stage.state === 'repeating' || (stage.state === 'committed' && stage.isLookedUp)
    if (isLookedUp) this.#lookups.add(pending)
    else if (this.#lookups.size > 0) this.#lookups.delete(pending)
  }

  remove(pending: Pending): void {
    this.#leave(pending)
    if (this.#lookups.size > 0) this.#lookups.delete(pending)
    this.#all.delete(pending.sequence)
    pending.batch?.open.delete(pending)
    this.#bytes -= pending.payload.length
  }

  /**
   * Replaces the collections by copies. V8 links each outgrown table of a Map or Set to the next one. So once a table
   * is in the old generation of the heap, all later ones stay in memory until the next full garbage collection, with
   * every proposal that was in them.
   */
  renewCollections(): void {
    if (this.#all.size === 0 && this.#renewedAtSequence === this.#lastSequence) return
    this.#renewedAtSequence = this.#lastSequence
    this.#all = new Map(this.#all)
    this.#queued = new Set(this.#queued)
    this.#lookups = new Set(this.#lookups)
  }

  /** Takes the queued proposals that may be sent, oldest first. This node appends them as the leader of this term. */
  takeQueued(term: number): readonly Pending[] {
    const taken = this.#sendable(() => true)
    const sent = { state: 'sent', term, windowBytes: 0 } as const
    // A set that loses one item after the other shrinks many times.
    if (taken.length === this.#queued.size) this.#queued = new Set()
    for (const pending of taken) this.become(pending, sent)
    return taken
  }

  /**
   * Takes the oldest queued proposals for one message to the leader of this term. The window limits the bytes that the
   * leader has neither appended nor refused yet. A command that is larger than the window is forwarded alone.
   */
  takeForwarded(term: number, maxWindowBytes: number): readonly Pending[] {
    let usedBytes = this.#windowBytes
    let count = 0
    const taken = this.#sendable((pending) => {
      const isAlone = usedBytes === 0
      usedBytes += forwardedSize(pending)
      return ++count <= maxForwardedProposals && (isAlone || usedBytes <= maxWindowBytes)
    })
    for (const pending of taken) this.become(pending, { state: 'sent', term, windowBytes: forwardedSize(pending) })
    return taken
  }

  /** The queued proposals to send together (see LineOrder), oldest first. Ends at the first that does not fit. */
  #sendable(fits: (pending: Pending) => boolean): readonly Pending[] {
    if (this.#isShuffled) this.#queued = new Set([...this.#queued].sort((a, b) => a.sequence - b.sequence))
    this.#isShuffled = false
    const sendable: Pending[] = []
    let lastBatch: LineOrder | null = null
    for (const pending of this.#queued) {
      const { batch } = pending
      if (batch === null) {
        if (!fits(pending)) break
        sendable.push(pending)
      } else if (batch !== lastBatch) {
        // The lines of a batch are neighbours in the queue.
        lastBatch = batch
        for (const line of batch.open) {
          if (line.stage.state !== 'queued' || batch.failureBefore(line) !== null) break
          if (!fits(line)) return sendable
          sendable.push(line)
        }
      }
    }
    return sendable
  }

  #leave(pending: Pending): void {
    const { stage } = pending
    if (stage.state === 'queued') this.#queued.delete(pending)
    else if (stage.state === 'sent') this.#windowBytes -= stage.windowBytes
  }
}

function forwardedSize({ key, traceparent, payload }: ForwardedProposal): number {
  return overheadBytes + (key?.length ?? 0) + (traceparent?.length ?? 0) + payload.length
}

// Proposals of this node's clients that have no answer yet. `become` makes every change of state, so that the queue,
// the forwarding window and the set of lookups always match the states.

import type { ProposalError } from '../errors.ts'
import type { EntryId } from '../raft/entry.ts'
import type { AppliedCommand, CommittedCommand, NewCommand } from './contract.ts'
import type { ForwardedProposal } from './peer-messages.ts'

export type Stage =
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
   * lost.
   */
  | { readonly state: 'committed'; readonly command: CommittedCommand; readonly isLookedUp: boolean }

/** A callback, because a promise for each command of a batch is slow. */
export type Answer = (answer: AppliedCommand | ProposalError) => void

export interface Pending extends ForwardedProposal {
  readonly origin: number
  readonly wait: 'applied' | 'committed'
  readonly arrivedMs: number
  readonly deadlineMs: number
  readonly answer: Answer
  stage: Stage
  /**
   * Why the log may already contain the proposal although it is proposed again. A refusal then does not prove that it
   * was not applied. Null when this is impossible.
   */
  doubt: string | null
}

/**
 * Approximate size of a command in a message without its payload and texts. Without it, many tiny commands could exceed
 * the window.
 */
const overheadBytes = 32

export class PendingProposals {
  readonly #origin: number
  #all = new Map<number, Pending>()
  /** Oldest first. */
  #queued = new Set<Pending>()
  #lookups = new Set<Pending>()
  #lastSequence = 0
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
  get lookups(): Iterable<Pending> {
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
    wait: 'applied' | 'committed',
    nowMs: number,
    timeoutMs: number,
    answer: Answer,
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
      stage: { state: 'queued', sinceMs: nowMs },
      doubt: null,
    }
    this.#all.set(pending.sequence, pending)
    this.#queued.add(pending)
    this.#bytes += payload.length
    return pending
  }

  become(pending: Pending, stage: Stage): void {
    this.#leave(pending)
    pending.stage = stage
    if (stage.state === 'queued') this.#queued.add(pending)
    else if (stage.state === 'sent') this.#windowBytes += stage.windowBytes
    const isLookedUp = stage.state === 'repeating' || (stage.state === 'committed' && stage.isLookedUp)
    if (isLookedUp) this.#lookups.add(pending)
    else if (this.#lookups.size > 0) this.#lookups.delete(pending)
  }

  remove(pending: Pending): void {
    this.#leave(pending)
    if (this.#lookups.size > 0) this.#lookups.delete(pending)
    this.#all.delete(pending.sequence)
    this.#bytes -= pending.payload.length
  }

  /**
   * Replaces the collections by copies. V8 links each outgrown table of a Map or Set to the next one. So once a table
   * is in the old generation of the heap, all later ones stay in memory until the next full garbage collection, with
   * every proposal that was in them.
   */
  renewCollections(): void {
    this.#all = new Map(this.#all)
    this.#queued = new Set(this.#queued)
    this.#lookups = new Set(this.#lookups)
  }

  /** Takes all queued proposals, oldest first. This node appends them as the leader of this term. */
  takeQueued(term: number): readonly Pending[] {
    const taken = [...this.#queued]
    const sent = { state: 'sent', term, windowBytes: 0 } as const
    // A set that loses one item after the other shrinks many times.
    this.#queued = new Set()
    for (const pending of taken) this.become(pending, sent)
    return taken
  }

  /**
   * Takes the oldest queued proposals, to forward them to the leader of this term. The window limits the bytes that the
   * leader has neither appended nor refused yet. A command that is larger than the window is forwarded alone.
   */
  takeForwarded(term: number, maxWindowBytes: number): readonly Pending[] {
    const taken: Pending[] = []
    for (const pending of this.#queued) {
      const windowBytes = forwardedSize(pending)
      if (this.#windowBytes > 0 && this.#windowBytes + windowBytes > maxWindowBytes) break
      this.become(pending, { state: 'sent', term, windowBytes })
      taken.push(pending)
    }
    return taken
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

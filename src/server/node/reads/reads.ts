// Linearizable reads. One question to the quorum (ReadIndex) is open at a time, and all
// reads that arrive meanwhile share the next one. Then each read waits until its reader on this node has applied the
// index in the answer. A read under a lease needs no question.

import { ReadError } from '../../base/errors.ts'
import type { DeliveredBarrier, Reader, ReadMode } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'
import { IndexWaits, stopping } from './index-waits.ts'

type Uses = CoreWith<
  | 'appliedIndex'
  | 'firstIndex'
  | 'gate'
  | 'leaseReadIndex'
  | 'listenerDelays'
  | 'raft'
  | 'schedule'
  | 'store'
  | 'wakeBy',
  'clock' | 'delivery' | 'listener' | 'observer'
>

/**
 * Number of questions that are remembered. Without a quorum, a read may wait for days, and its question is repeated at
 * every heartbeat interval. An answer that arrives after so many repetitions is ignored.
 */
const maxQuestions = 1000

/** After a read or a proposal, a node expects more of them for this time. */
export const usedForMs = 5000

interface Question {
  readonly readId: number
  readonly askedMs: number
  /** The answer is valid for all reads that had arrived before the question. This is the number of the last one. */
  readonly through: number
}

export class Reads implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  /**
   * Reads that wait for the quorum. Reads are numbered in the order of their arrival, and each waits until its number
   * is confirmed.
   */
  readonly #asking: IndexWaits
  readonly #waits: Readonly<Record<Reader, IndexWaits>>
  /** Barriers that wait for the listener. */
  readonly #delivered: IndexWaits
  /** Clients that follow the log, and wait for the next commit. */
  readonly #followers: IndexWaits
  /**
   * Questions that may still be answered, oldest first. A repeated question stays while reads wait for it. Otherwise no
   * answer would count when every round trip takes longer than the interval of the repetitions.
   */
  #questions: Question[] = []
  /** Whether the next question must wait for the answer to the newest one. */
  #isPatient = false
  #lastReadId: number
  #lastArrival = 0
  /** Number of the last read that a quorum has confirmed, and the index in the answer. */
  #confirmed = { through: 0, index: 0 }
  #lastReadMs = Number.NEGATIVE_INFINITY
  #lastLocalMs = Number.NEGATIVE_INFINITY
  #answeredMs = Number.NEGATIVE_INFINITY

  /** `firstReadId` is random, because an answer to an earlier process may still arrive. */
  constructor(core: Uses, firstReadId: number) {
    const { maxPendingProposals: maxWaiting } = core.options.limits
    this.#core = core
    this.#lastReadId = firstReadId
    this.#asking = new IndexWaits(maxWaiting)
    this.#waits = { store: new IndexWaits(maxWaiting), application: new IndexWaits(maxWaiting) }
    this.#delivered = new IndexWaits(maxWaiting)
    this.#followers = new IndexWaits(maxWaiting)
  }

  /** See Node.readBarrier. */
  async barrier(reader: Reader, timeoutMs: number, mode: ReadMode): Promise<number> {
    this.#noteUse()
    const deadlineMs = this.#lastReadMs + timeoutMs
    if (reader === 'application') this.#passGate()
    const index = (mode === 'lease' ? this.#core.leaseReadIndex() : null) ?? (await this.#askQuorum(deadlineMs))
    await this.#waitFor(reader, index, deadlineMs, 'read-timeout')
    if (reader === 'application') await this.#confirmApplication(index, deadlineMs)
    // The gate may have closed while the read waited.
    if (reader === 'application') this.#passGate()
    return index
  }

  /** See Node.deliveredBarrier. */
  async deliveredBarrier(timeoutMs: number, mode: ReadMode): Promise<DeliveredBarrier> {
    const { listener, delivery } = this.#core.options
    const nowMs = this.#nowMs
    const deadlineMs = nowMs + timeoutMs
    this.#core.listenerDelays.awaited(nowMs)
    const index = await this.barrier('application', timeoutMs, mode)
    if (!listener) return { index, position: delivery?.position ?? 0 }
    // The listener may be set back between the end of a wait and this check. Its position would then be too low.
    while (this.#deliveredIndex < index) {
      this.#core.wakeBy(deadlineMs)
      await this.#delivered.wait(index, this.#deliveredIndex, deadlineMs, () => {
        const why = this.#core.listenerDelays.timedOut(listener, index, this.#nowMs)
        return new ReadError('read-timeout', `Cannot read: the listener is not known to be up to date. ${why}`)
      })
    }
    return { index, position: listener.progress.position }
  }

  /** In a quiet cluster, only APP_HEALTH shows that a listener is down. */
  get #deliveredIndex(): number {
    const { listener } = this.#core.options
    return listener?.progress.isHealthy ? listener.acknowledgedIndex : 0
  }

  /** Like `release`, for the listener. */
  releaseDelivered(): void {
    if (this.#delivered.newest > 0) this.#delivered.update(this.#deliveredIndex, this.#nowMs)
  }

  #passGate(): void {
    if (this.#core.gate.isClosed) throw new ReadError(...this.#core.gate.refusal('read'))
  }

  /** See Node.waitApplied. */
  async waitApplied(reader: Reader, index: number, timeoutMs: number): Promise<void> {
    this.noteRead()
    await this.#waitFor(reader, index, this.#nowMs + timeoutMs, 'index-not-reached')
  }

  /** See Node.waitCommitted. */
  waitCommitted(after: number, timeoutMs: number, signal?: AbortSignal): Promise<number> {
    this.noteRead()
    this.#core.wakeBy(this.#nowMs + timeoutMs)
    return this.#followers.wait(after + 1, this.#core.appliedIndex('store'), this.#nowMs + timeoutMs, null, signal)
  }

  /** A client reads what this node has, without a question to the quorum. */
  noteRead(): void {
    if (!this.followsCommits(this.#nowMs)) this.#core.schedule()
    this.#noteUse()
    this.#lastLocalMs = this.#lastReadMs
  }

  /**
   * Whether a client would notice a late commit. A linearizable read does not: its question brings the commit index.
   */
  followsCommits(nowMs: number): boolean {
    return this.#followers.newest > 0 || nowMs - this.#lastLocalMs < usedForMs || this.awaitsEntries
  }

  #noteUse(): void {
    const nowMs = this.#nowMs
    // The next turn asks for entries or applies them, if this node has put that off.
    if (!this.isUsed(nowMs)) this.#core.schedule()
    this.#lastReadMs = nowMs
  }

  /** Whether a client follows the log, or has read lately. */
  isUsed(nowMs: number): boolean {
    return this.#followers.newest > 0 || nowMs - this.#lastReadMs < usedForMs
  }

  /** Whether a read waits for entries that this node does not know to be committed. */
  get awaitsEntries(): boolean {
    const { store, application } = this.#waits
    return Math.max(store.newest, application.newest) > this.#core.raft.commitIndex
  }

  /** When the quorum has last answered a question, even if that was too late for its reads. */
  get answeredMs(): number {
    return this.#answeredMs
  }

  /** Id of the next question for the algorithm. Null when no question is due. */
  takeQuestion(nowMs: number): number | null {
    if (this.#isPatient || this.#asking.oldest > this.#lastArrival) return null
    this.#lastReadId += 1
    this.#questions.push({ readId: this.#lastReadId, askedMs: nowMs, through: this.#lastArrival })
    if (this.#questions.length > maxQuestions) this.#questions.shift()
    this.#isPatient = true
    return this.#lastReadId
  }

  /**
   * `index` is null when no answer is possible now. The question is then repeated a little later, or when another
   * leader is known.
   */
  answered(readId: number, index: number | null): void {
    if (index === null) return
    this.#answeredMs = this.#nowMs
    const question = this.#questions.find((asked) => asked.readId === readId)
    if (question === undefined) return
    this.#observe('confirmed', question.askedMs)
    this.#confirmed = { through: question.through, index }
    this.#endReads()
    // Reads that arrived after the question can be asked now. Otherwise they would wait for the next tick.
    if (this.#asking.oldest <= this.#lastArrival) this.#core.schedule()
  }

  /** Ends the waits that are over. Call this when the reader has applied more entries, or time has passed. */
  release(reader: Reader): void {
    const index = this.#core.appliedIndex(reader)
    this.#waits[reader].update(index, this.#nowMs)
    if (reader === 'store') this.#followers.update(index, this.#nowMs)
  }

  /** Repeats the open question in the next turn, because another leader may be known. */
  repeat(): void {
    this.#isPatient = false
  }

  dueMs(): number {
    const { store, application } = this.#waits
    const repeatMs = (this.#questions.at(-1)?.askedMs ?? never) + this.#core.options.raft.heartbeatIntervalMs
    const readersMs = Math.min(store.dueMs, application.dueMs, this.#delivered.dueMs)
    return Math.min(repeatMs, this.#asking.dueMs, this.#followers.dueMs, readersMs)
  }

  /** Repeats a question without an answer, because messages may be lost. Rejects reads whose time is over. */
  tick(nowMs: number): void {
    const youngest = this.#questions.at(-1)
    if (youngest !== undefined && nowMs - youngest.askedMs >= this.#core.options.raft.heartbeatIntervalMs) this.repeat()
    this.release('store')
    this.release('application')
    this.releaseDelivered()
    this.#endReads()
  }

  /** The node has stopped: rejects all reads, including later ones. */
  abandon(): void {
    for (const waits of [this.#asking, this.#followers, this.#delivered, ...Object.values(this.#waits)]) waits.abandon()
    this.#forgetIdle()
  }

  get #nowMs(): number {
    return this.#core.options.clock.monotonicMs()
  }

  async #askQuorum(deadlineMs: number): Promise<number> {
    this.#lastArrival += 1
    const confirmed = this.#asking.wait(this.#lastArrival, 0, deadlineMs, () => {
      return this.#core.raft.leader === null
        ? new ReadError('no-leader', 'Cannot read: this node knows no leader. `raft-sidecar status` says why')
        : new ReadError(
            'read-timeout',
            'Cannot read: no quorum confirmed the leader in time. `raft-sidecar status` says why',
          )
    })
    // A turn that cannot ask a question would only cost time.
    if (!this.#isPatient) this.#core.schedule()
    else this.#core.wakeBy(deadlineMs)
    await confirmed
    // The answer to a later question may have replaced the first one. Its index is valid too, because this read had
    // arrived before that question.
    return this.#confirmed.index
  }

  /** Ends the reads that the quorum has confirmed, and those whose time is over. */
  #endReads(): void {
    const askedMs = this.#questions[0]?.askedMs ?? this.#nowMs
    if (this.#asking.update(this.#confirmed.through, this.#nowMs)) this.#observe('failed', askedMs)
    this.#forgetIdle()
  }

  async #waitFor(reader: Reader, index: number, deadlineMs: number, code: ReadError['code']): Promise<void> {
    const reached = this.#core.appliedIndex(reader)
    if (reached >= index) return
    // The next turn asks for the entries, if this node fetches them.
    if (index > this.#core.raft.commitIndex) this.#core.schedule()
    else this.#core.wakeBy(deadlineMs)
    await this.#waits[reader].wait(index, reached, deadlineMs, (applied) => {
      return new ReadError(
        code,
        `Cannot read at index ${index}: this node has applied only ${applied}. Try again later`,
      )
    })
  }

  /**
   * The application must confirm its position after the read has arrived. Otherwise the read could return old data from
   * an application that was restarted unnoticed.
   */
  async #confirmApplication(index: number, deadlineMs: number): Promise<void> {
    const { delivery, clock } = this.#core.options
    const confirmation = delivery?.confirm() ?? null
    if (confirmation === null) return
    let cancel = () => {}
    const timeout = new Promise<never>((_resolve, reject) => {
      cancel = clock.after(Math.max(deadlineMs - clock.monotonicMs(), 0), () => {
        const why = delivery?.blocked ?? 'it did not answer in time'
        reject(new ReadError('read-timeout', `Cannot read: the application has not confirmed its position: ${why}`))
      })
    })
    try {
      await Promise.race([confirmation, timeout])
    } catch (error) {
      throw error instanceof ReadError ? error : stopping()
    } finally {
      cancel()
    }
    // If the application had lost commands, they are delivered again, so wait for its position once more.
    await this.#waitFor('application', index, deadlineMs, 'read-timeout')
  }

  #observe(outcome: 'confirmed' | 'failed', askedMs: number): void {
    this.#core.options.observer.event({ type: 'read', outcome, durationMs: this.#nowMs - askedMs })
  }

  /** Forgets questions that no read waits for. */
  #forgetIdle(): void {
    const youngest = this.#questions.at(-1)
    this.#questions = this.#questions.filter(({ through }) => through >= this.#asking.oldest)
    if (this.#questions.at(-1) !== youngest) this.#isPatient = false
  }
}

// Handles an operator's order to send earlier commands to the listener again. A redelivery begins between two requests,
// because the answer to a request in progress would undo it. Invariant: a refused order changes nothing.

import { RedeliveryError } from '../../base/errors.ts'
import type { Clock, ListenerSource, Redelivered } from '../../node/ports.ts'
import { isCommand } from '../../raft/entry.ts'
import { entryAt, mayHideGap, oldestStart, type Start } from './log-start.ts'
import type { Place } from './place.ts'

interface Order {
  /** `sending`: the earlier position is saved, and the operator waits for the listener's first answer. */
  stage: 'queued' | 'saving' | 'sending'
  readonly after: number
  readonly end: (outcome: Redelivered | RedeliveryError) => void
}

export class Redelivery {
  readonly #place: Place
  readonly #clock: Pick<Clock, 'after'>
  #order: Order | null = null

  constructor(place: Place, clock: Pick<Clock, 'after'>) {
    this.#place = place
    this.#clock = clock
  }

  /** Whether an operator has requested a redelivery that has not begun yet. */
  get isQueued(): boolean {
    return this.#order?.stage === 'queued'
  }

  /** Queues a redelivery of the commands after `after`. Resolves with the outcome of its first request. */
  order(after: number, timeoutMs: number): Promise<Redelivered> {
    return new Promise((resolve, reject) => {
      if (this.#order !== null) throw refusal(after, 'another redelivery is beginning. Try again in a moment')
      const cancel = this.#clock.after(timeoutMs, () => this.giveUp('The listener has not answered yet'))
      const end: Order['end'] = (outcome) => {
        cancel()
        if (this.#order?.end === end) this.#order = null
        if (outcome instanceof RedeliveryError) reject(outcome)
        else resolve(outcome)
      }
      this.#order = { stage: 'queued', after, end }
    })
  }

  /** Begins the queued redelivery. Resolves with whether delivery was set back. */
  async begin(source: ListenerSource, commitIndex: number): Promise<boolean> {
    const order = this.#order
    if (order === null) return false
    const start = await this.#startAfter(order.after, source, commitIndex)
    if (this.#order !== order) return false
    if (typeof start === 'string') {
      order.end(refusal(order.after, start))
      return false
    }
    const before = this.#place.now
    order.stage = 'saving'
    this.#place.move(before.position > 0 && mayHideGap(start, source) ? { ...start, missed: 1 } : start)
    // Keep the new position even if saving it failed, when the operator's request has timed out meanwhile. The operator
    // was then told that the redelivery continues.
    if ((await this.#place.flush()) || this.#order !== order) {
      order.stage = 'sending'
      return true
    }
    this.#place.move(before)
    order.end(refusal(order.after, 'this node cannot save the new position. Free some space on its disk'))
    return false
  }

  /** Answers the call that waits for a redelivery's first request, if there is one. */
  report(outcome: Redelivered): void {
    if (this.#order?.stage === 'sending') this.#order.end(outcome)
  }

  /** Ends the operator's wait with this reason. A redelivery that has begun continues, and a queued one is refused. */
  giveUp(reason: string): void {
    const order = this.#order
    if (order?.stage === 'saving')
      order.end({ outcome: 'failing', reason: 'The new position is not saved yet, so a restart may undo it' })
    else if (order?.stage === 'sending') order.end({ outcome: 'failing', reason })
    else order?.end(refusal(order.after, `an earlier request is still in progress. ${reason}. Try again`))
  }

  /** Returns where a redelivery after this position starts, or a sentence that says why it cannot. */
  async #startAfter(after: number, source: ListenerSource, commitIndex: number): Promise<Start | string> {
    const { position, foreign } = this.#place.now
    // Refuse a position from another cluster history: the listener would accept the request, and continue on that data.
    if (after > 0 && after === foreign)
      return "the listener's database was refused at that position. Run `raft-sidecar why`"
    const notReady = 'this node has not caught up with the cluster yet. Try again in a moment'
    if (commitIndex < Math.max(position, source.firstIndex - 1)) return notReady
    // The store has no record of commands from before release 0.7. Only the position shows that some have left the log.
    if (source.commandBeforeLog === 0 && position > source.beginning.index && position < source.firstIndex)
      return 'the log no longer has any command that the listener has got'
    if (after <= position) {
      const entry = await entryAt(source, after)
      const { kept } = source
      if (after === kept?.after) return { index: Math.max(kept.from, 1), position: after }
      if (entry && kept && after <= kept.through) return { index: after, position: after }
      if (after === source.commandBeforeLog) return { index: source.firstIndex - 1, position: after }
      // The log may have been compacted during the read.
      if (entry && isCommand(entry) && after >= source.firstIndex - 1) return { index: after, position: after }
    }
    const oldest = (await oldestStart(source, commitIndex))?.position
    if (oldest === undefined) return notReady
    if (oldest >= position) return `the oldest choice is ${oldest}, and the listener has got nothing after that`
    const choices = `The oldest choice is ${oldest}. The others are the commands through ${position}, which \`raft-sidecar commands --no-follow\` lists`
    if (after > position) return `the listener is only at ${position}. ${choices}`
    return `${after < oldest ? 'the log no longer reaches back that far' : 'that entry is not a command'}. ${choices}`
  }
}

/** Returns the error that refuses a redelivery of the commands after `after`. */
function refusal(after: number, why: string): RedeliveryError {
  return new RedeliveryError('cannot-redeliver', `Cannot redeliver the commands after ${after}: ${why}`)
}

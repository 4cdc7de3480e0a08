// Sends one batch or one probe to the listener, and acts on its answer.

import type { DeliveryOutcome, ListenerEvents, ListenerProgress, ListenerSource } from '../../node/ports.ts'
import { type Batch, rangeOf } from '../batches/batches.ts'
import { attemptOf } from '../batches/requests.ts'
import type { Exchange, HookFailure } from '../hooks.ts'
import { isWebPage, type ListenerOutcome, refusedInPlace } from '../http/answers.ts'
import type { FailedAttempt } from '../shared/obstacle.ts'
import { type ListenerParts, maxBackoffMs } from './parts.ts'
import { maxIndex } from './place.ts'

const maxRetryAfterMs = 30_000
/** Pause before the next probe, if the listener is at a command whose commit this node will learn in a moment. */
const aheadRetryMs = 100

export class ListenerSender {
  lastAnswer: ListenerProgress['lastAnswer'] = null
  /** Whether the last request got no connection. */
  isDown = false
  /** Whether the last answer has named a position from which delivery cannot continue. */
  isRefused = false
  readonly #parts: ListenerParts
  /** Monotonic time at which a batch last failed. */
  #failedMs = Number.POSITIVE_INFINITY

  constructor(parts: ListenerParts) {
    this.#parts = parts
  }

  /** Sends a batch, and then advances, pauses, or moves to the position in a 409. */
  async post(batch: Batch, source: ListenerSource, events: ListenerEvents): Promise<void> {
    const { clock, place, batches, tracker, probing, redelivery, gate } = this.#parts
    const { position: after, missed } = place.now
    const sentMs = clock.monotonicMs()
    // A proxy may have answered the health check with 429, so only an answer without a warning proves anything.
    const isWell = gate?.health.type === 'healthy' && gate.health.warning === undefined
    if (isWell && (gate.askedMs ?? 0) > this.#failedMs) batches.suspects.worked()
    const answer = await this.#send(batch, after)
    const durationMs = clock.monotonicMs() - sentMs
    const record = (outcome: DeliveryOutcome, error: string | null) =>
      events.answered(attemptOf(batch, answer, { after, missed: missed === 1, outcome, durationMs, error }))
    batches.answered(batch, answer.load ?? 0)
    const outcome = answer.type === 'elsewhere' && answer.position === after ? refusedInPlace(after) : answer
    if (outcome.type === 'acknowledged') {
      tracker.advance(batch)
      probing.schedule.confirmed(sentMs, 'batch')
      redelivery.report({ outcome: 'taken' })
      record('applied', null)
    } else if (outcome.type === 'failed') {
      this.#fail(batch, outcome)
      record('failed', outcome.reason)
    } else {
      const refusal = await tracker.follow(source, outcome)
      this.isRefused = isFinal(refusal)
      if (refusal === null) probing.schedule.confirmed(sentMs, 'batch')
      if (refusal === null) redelivery.report({ outcome: 'overruled', position: outcome.position })
      else this.pause(refusal)
      record(refusal === null || refusal.kind === 'ahead' ? 'elsewhere' : 'failed', refusal?.reason ?? null)
    }
  }

  /** Asks the listener for its position. The delivery loop waits for the answer, so no batch races with a probe. */
  async probe(source: ListenerSource): Promise<void> {
    const { clock, tracker, obstacle, probing } = this.#parts
    const sentMs = clock.monotonicMs()
    const answer = await this.#send(null, probing.after(source))
    const probes = probing.active
    // A listener that knows nothing of probes has confirmed nothing, so a gap stays open.
    if (obstacle.isClosed || probes === null) return
    if (answer.type === 'failed') {
      probes.failed(answer, Math.min(Math.max(answer.retryAfterMs ?? 0, maxBackoffMs), maxRetryAfterMs))
      // An earlier refusal of the position may be outdated, because the listener is stopped to replace its database.
      if (tracker.isAstray) obstacle.meet(answer.kind, answer.reason)
      return
    }
    const isExpected = answer.type === 'acknowledged' || (await tracker.isExpected(source, answer))
    const refusal = isExpected ? null : await tracker.follow(source, answer)
    this.isRefused = isFinal(refusal)
    if (refusal !== null) {
      probes.rejected(refusal.kind === 'ahead' ? aheadRetryMs : maxBackoffMs)
      return obstacle.meet(refusal.kind, refusal.reason)
    }
    if (isExpected) tracker.settle(answer.type === 'elsewhere')
    probes.confirmed(sentMs, 'probe')
    obstacle.overcome()
  }

  /** Pauses delivery after a failure, reports the reason, and schedules a retry. */
  pause({ kind, reason, retryAfterMs }: FailedAttempt): void {
    const { obstacle, redelivery, sleeper } = this.#parts
    if (obstacle.isClosed) return
    redelivery.report({ outcome: 'failing', reason })
    obstacle.meet(kind, reason)
    obstacle.retry(retryAfterMs && Math.min(retryAfterMs, maxRetryAfterMs), () => sleeper.wake())
  }

  /** Posts a batch, or with null a probe, and records the answer for the status. */
  async #send(batch: Batch | null, after: number): Promise<ListenerOutcome & Exchange> {
    const { clock, hook, place, probing, requests, tracker } = this.#parts
    probing.schedule.sending()
    const request = hook.post({ after, isMissed: place.now.missed === 1, commands: batch?.commands ?? [] })
    const answer = await requests.answerTo(batch, request)
    probing.learn(answer, batch === null ? 'probe' : 'batch')
    if (answer.http) this.lastAnswer = { status: answer.http.status, atMs: clock.monotonicMs() }
    this.isDown = answer.type === 'failed' && answer.cause === 'refused' && !answer.isRunning
    if (answer.type === 'elsewhere') tracker.note({ type: 'names', position: Math.min(answer.position, maxIndex) })
    else this.isRefused = false
    return answer
  }

  /** Records a failed batch and pauses delivery. Notes if the listener may have the batch nevertheless. */
  #fail(batch: Batch, failure: HookFailure & Exchange): void {
    const { place, batches, clock } = this.#parts
    this.#failedMs = clock.monotonicMs()
    const isAnswerLost = failure.cause === 'timeout' || (failure.http === null && failure.cause !== 'refused')
    if (isAnswerLost || (failure.http && isWebPage(failure.http))) place.doubt(rangeOf(batch).last)
    // A listener that has refused every request so far is more likely set up wrongly than stopped by one command.
    const isGeneral = failure.http?.status === 400 && place.takenIndex === 0
    batches.fail(batch, isGeneral ? { ...failure, cause: 'general' } : failure)
    this.pause(failure)
  }
}

/** Whether waiting cannot make the position usable. With a shared database, it is often `ahead` for a moment. */
function isFinal(refusal: FailedAttempt | null): boolean {
  return refusal?.kind === 'foreign' || refusal?.kind === 'unreadable'
}

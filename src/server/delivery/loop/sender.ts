// Sends one batch to the application, and acts on its answer.

import type { Batch } from '../batches/batches.ts'
import { attemptOf } from '../batches/requests.ts'
import type { ApplyOutcome } from '../hooks.ts'
import { refusedInPlace } from '../http/answers.ts'
import { differs } from '../release/machine.ts'
import { failed, pollMs } from '../shared/obstacle.ts'
import type { Locator } from './locator.ts'
import type { DeliveryParts } from './parts.ts'
import type { Restorer } from './restorer.ts'
import type { Stage } from './state.ts'

export class Sender {
  readonly #parts: DeliveryParts
  readonly #locator: Locator
  readonly #restorer: Restorer
  /** Number of batches in a row that the application answered with another position. */
  #moves = 0

  constructor(parts: DeliveryParts, locator: Locator, restorer: Restorer) {
    this.#parts = parts
    this.#locator = locator
    this.#restorer = restorer
  }

  async send(batch: Batch): Promise<void> {
    const { state, clock, release, source, requests, hooks, at, events, batches } = this.#parts
    const before = state.stage
    const askedMs = clock.monotonicMs()
    const versionAt = release.machine === null ? undefined : source.rules.versionAt
    release.watchConnection()
    const answer = await requests.answerTo(batch, hooks.apply(at.position, batch.commands, versionAt))
    const outcome =
      answer.type === 'elsewhere' && answer.position === at.position ? refusedInPlace(at.position) : answer
    if (answer.type !== 'elsewhere') this.#locator.sent(batch.lastIndex)
    const durationMs = clock.monotonicMs() - askedMs
    const error = 'reason' in outcome ? outcome.reason : null
    events.answered(
      attemptOf(batch, answer, { after: at.position, missed: false, outcome: outcome.type, durationMs, error }),
    )
    batches.answered(batch, answer.load ?? 0)
    if (state.phase !== 'stopped') this.#judge(outcome, batch, before)
  }

  /** `before` is the stage when the application got the batch. */
  #judge(outcome: ApplyOutcome, batch: Batch, before: Stage): void {
    const { state, release, hooks, batches, clock, source } = this.#parts
    switch (outcome.type) {
      case 'applied': {
        const stoppedAt = source.rules.compare(batch.commands, outcome.results, release.machine?.deterministic === true)
        if (stoppedAt === null) this.#acknowledge(batch, outcome.results)
        else state.pause(differs(stoppedAt))
        break
      }
      case 'elsewhere':
        if (release.machine !== null || hooks.isReconnected) release.doubt()
        if (!this.#locator.continueAfter(outcome.position, before) || ++this.#moves === 1) break
        state.pause(failed('malformed', `The application answered ${this.#moves} times in a row with another position`))
        break
      case 'rejected':
        batches.reject(outcome.index, outcome.reason, clock.monotonicMs())
        break
      case 'failed':
        batches.fail(batch, outcome)
        state.pause(outcome)
        break
      default:
        outcome satisfies never
    }
  }

  #acknowledge({ commands, lastIndex }: Batch, results: readonly string[]): void {
    const { source, results: kept, clock, at, release, state, batches } = this.#parts
    const { rules } = source
    const nowMs = clock.monotonicMs()
    // The clients of an instance that is set aside get their results from the other members.
    if (!rules.isSetAside) kept.keepAll(commands, results)
    kept.sweep(source)
    kept.trim(source.store.oldestKeyIndex)
    this.#locator.acknowledged(nowMs)
    release.doubtIfOlder(pollMs, nowMs)
    this.#moves = 0
    this.#restorer.forgetFailure()
    state.obstacle.overcome()
    batches.advance(lastIndex)
    at.advance(lastIndex, commands, rules.isSetAside ? null : results)
  }
}

// Sends the commands that a restore or a recovery has kept, with their original indexes and versions. After a failure,
// the next attempt continues at the position that the application reports.

import type { Entry } from '../../raft/entry.ts'
import { BatchSize } from '../batches/batch-size.ts'
import { held, waysOut } from '../batches/batches.ts'
import type { ApplyAnswer } from '../hooks.ts'
import { hasReached } from '../http/answers.ts'
import { maxRequestBytes, requestBytesOf } from '../http/apply-request.ts'
import { unanswered } from '../http/no-answer.ts'
import { outdated } from '../release/machine.ts'
import { type FailedAttempt, failed, pollMs } from '../shared/obstacle.ts'
import type { KeptRecords } from '../snapshots/restoration.ts'
import type { DeliveryParts } from './parts.ts'

/** Sends the application the old cluster's commands, which a restore or a recovery has saved in the first snapshot. */
export class Replay {
  readonly #parts: DeliveryParts
  readonly #size = new BatchSize()
  /**
   * Indexes of the last failed batch. Its commands are sent one by one, so that the status can name the failing one.
   */
  #suspects = { first: 0, last: 0 }

  #rejectedIndex = 0

  constructor(parts: DeliveryParts) {
    this.#parts = parts
  }

  /** Sends the commands after `position`. Resolves with the application's position once it has all of them. */
  async send(kept: KeptRecords, position: number, onProgress: (at: number) => void): Promise<FailedAttempt | number> {
    const { hooks, source, release, results, state, at, batches } = this.#parts
    const { rules } = source
    let after = position
    at.replayed(after)
    for await (const batch of this.#batches(kept, position)) {
      if (state.phase !== 'running') return failed('restoring', 'This node is closing')
      onProgress(after)
      const obstacle = await this.#checkRelease()
      if (obstacle !== null) return obstacle
      // A pending skip must stop its command at once, so nothing is awaited between this check and the request.
      const heldAt = batch.findIndex(({ index }) => source.isHeld(index))
      const commands = batch
        .slice(0, heldAt === -1 ? undefined : heldAt)
        .filter(({ index }) => !source.isSkipped(index))
      const stop = heldAt === -1 ? null : waiting((batch[heldAt] as Entry).index)
      if (commands.length === 0 && stop !== null) return stop
      if (commands.length === 0) continue
      const answer = await hooks.apply(after, commands, release.machine === null ? undefined : rules.versionAt)
      this.#size.answered(commands.length, answer.load ?? 0)
      if (answer.type !== 'applied') return this.#failure(answer, commands)
      if (!rules.isSetAside) results.keepAll(commands, answer.results)
      results.sweep(source)
      results.trim(source.store.oldestKeyIndex)
      after = commands.at(-1)?.index ?? after
      at.replayed(after)
      batches.advance(after)
      if (stop !== null) return stop
    }
    return after
  }

  /**
   * Yields the commands after `position` in batches within the size limits. A command suspected of failing goes alone.
   */
  async *#batches({ commands }: KeptRecords, position: number): AsyncGenerator<readonly Entry[]> {
    const { maxBatchCommands, maxBatchBytes } = this.#parts
    let batch: Entry[] = []
    let [bytes, requestBytes] = [0, 0]
    for await (const command of commands) {
      if (command.index <= position) continue
      const isFull =
        batch.length >= Math.min(maxBatchCommands, this.#size.maxCommands) ||
        bytes + command.record.length > maxBatchBytes ||
        requestBytes + requestBytesOf(command) > maxRequestBytes
      if (batch[0] !== undefined && (isFull || this.#isSuspect(batch[0]) || this.#isSuspect(command))) {
        yield batch
        batch = []
        bytes = 0
        requestBytes = 0
      }
      batch.push(command)
      bytes += command.record.length
      requestBytes += requestBytesOf(command)
    }
    if (batch.length > 0) yield batch
  }

  /** Whether this command must be sent alone, because it was rejected or was in the last failed batch. */
  #isSuspect({ index }: Entry): boolean {
    return index === this.#rejectedIndex || (index >= this.#suspects.first && index <= this.#suspects.last)
  }

  /**
   * Returns a failure if the application is too old or does not answer. A deployment may roll it back between batches.
   */
  async #checkRelease(): Promise<FailedAttempt | null> {
    const { hooks, release, clock } = this.#parts
    release.watchConnection()
    if (!release.isInDoubt) return null
    try {
      await hooks.position()
    } catch (error) {
      return unanswered(error, 'Cannot learn the position of the application: ')
    }
    release.described(clock.monotonicMs())
    return release.isOutdated ? outdated(release.machine, release.versionInForce) : null
  }

  /** Returns the failure for a batch that was not applied, and records which commands may have caused it. */
  #failure(outcome: Exclude<ApplyAnswer, { type: 'applied' }>, commands: readonly Entry[]): FailedAttempt {
    if (outcome.type === 'elsewhere')
      return failed('unavailable', `The application has moved to ${outcome.position} while it was being restored`)
    if (outcome.type === 'rejected') return this.#rejected(outcome.index, outcome.reason)
    if (outcome.cause === 'refused' || outcome.kind === 'misconfigured') return outcome
    const [first, last] = [commands[0], commands.at(-1)] as [Entry, Entry]
    if (this.#isSuspect(first)) {
      if (outcome.cause === 'general' || hasReached(outcome.http) === false) return outcome
      this.#parts.batches.suspects.failed({ first: first.index, last: first.index }, true)
      return { ...outcome, reason: failsOn(first.index, outcome.reason) }
    }
    this.#suspects = { first: first.index, last: last.index }
    return outcome
  }

  /** Records that the application rejects this command. The next batch ends before it, so all earlier ones arrive. */
  #rejected(index: number, reason: string): FailedAttempt {
    const { source, batches, clock } = this.#parts
    const isFirstTime = this.#rejectedIndex !== index
    this.#rejectedIndex = index
    batches.reject(index, reason, clock.monotonicMs())
    return source.isHeld(index) ? waiting(index) : failed('rejected', failsOn(index, reason), isFirstTime ? 0 : null)
  }
}

/** Returns the failure that makes the replay wait while the skip of this command is being decided. */
function waiting(index: number): FailedAttempt {
  return failed('held', held(index).reason, pollMs)
}

/** Returns the error message for a command, kept by a restore, on which the application fails. */
function failsOn(index: number, reason: string): string {
  return `The application fails on command ${index}, which the restore has kept: ${reason}. ${waysOut(index)}`
}

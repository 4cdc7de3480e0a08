// What delivery knows about the application, and every transition of that knowledge.

import { Sleeper } from '../../base/sleeper.ts'
import { type FailedAttempt, Obstacle, type ObstacleKind } from '../shared/obstacle.ts'
import type { LoopOptions } from './options.ts'

/** The stage of delivery. Each transition makes a new object, so a caller can detect a change during its request. */
export type Stage =
  /** The application must report its position before anything else. */
  | { readonly type: 'unlocated'; readonly mayBeRestarted: boolean }
  /** The application gets no commands until a timer ends the pause, or until `untilCommitted` is committed. */
  | { readonly type: 'paused'; readonly mayBeRestarted: boolean; readonly untilCommitted: number }
  /** The application has no commands. The newest snapshot restores it faster than the log. */
  | { readonly type: 'empty'; readonly mayBeRestarted: boolean }
  /** The application may have been restarted, and gets the missing commands through this index. */
  | { readonly type: 'refilling'; readonly through: number }
  | { readonly type: 'current' }

/** Tracks the stage of delivery to the application, the commit index, and what blocks delivery. */
export class DeliveryState {
  readonly obstacle: Obstacle
  readonly sleeper: Sleeper
  /** `stopping`: no new request begins, but the answer to the one in progress still counts. */
  phase: 'running' | 'stopping' | 'stopped' = 'running'
  readonly #options: LoopOptions
  readonly #release: { forget(): void }
  #stage: Stage = { type: 'unlocated', mayBeRestarted: false }
  #commitIndex = 0

  constructor(options: LoopOptions, release: { forget(): void }) {
    this.#options = options
    this.#release = release
    this.obstacle = new Obstacle({ ...options, activity: 'delivery' })
    this.sleeper = new Sleeper(options.clock)
  }

  /** The current stage of delivery, such as waiting for the application's position, paused, or delivering normally. */
  get stage(): Stage {
    return this.#stage
  }

  /** Commands through this index may be delivered. */
  get commitIndex(): number {
    return this.#commitIndex
  }

  /** Raises the index through which commands may be delivered. */
  commit(index: number): void {
    this.#commitIndex = Math.max(this.#commitIndex, index)
  }

  /** Records that the application may have been restarted. A pause of delivery stays in force. */
  doubt(): void {
    const stage = this.#stage
    this.#stage = { ...(stage.type === 'paused' ? stage : { type: 'unlocated' }), mayBeRestarted: true }
    this.sleeper.wake()
  }

  /** Advances the stage after the application has reported its position. `before` is the stage when it was asked. */
  located(before: Stage, { isRewound, isEmpty }: { readonly isRewound: boolean; readonly isEmpty: boolean }): void {
    // If the stage changed meanwhile, the application may have been restarted after it was asked.
    if (this.#stage !== before || !(isRewound || before.type === 'unlocated')) return
    const mayBeRestarted = isRewound || isDoubted(before)
    this.#stage = isEmpty ? { type: 'empty', mayBeRestarted } : this.#stageForDelivery(mayBeRestarted)
  }

  /** Continues delivery from the log after a restore. `before` is the stage when the restore began. */
  restored(before: Stage): void {
    if (this.#stage === before) this.#stage = this.#stageForDelivery(isDoubted(before))
  }

  /** Records that an application that may have restarted has got all the commands that it lacked. */
  refilled(): void {
    this.#stage = { type: 'current' }
    this.#options.onRefilled()
  }

  /** Stops delivery because the health check fails. The application must report its position again afterwards. */
  unhealthy(sentence: string, isRunning?: boolean): void {
    this.#stage = { type: 'unlocated', mayBeRestarted: true }
    this.#release.forget()
    this.#options.confirmations.refuse('urgent', sentence)
    this.block('unhealthy', sentence, isRunning)
  }

  /** Pauses delivery, then tries again. */
  pause({ kind, reason, retryAfterMs, isRunning }: FailedAttempt, untilCommitted = Number.POSITIVE_INFINITY): void {
    if (this.phase !== 'running') return
    const isFailure = kind === 'unavailable' || kind === 'malformed' || kind === 'misconfigured'
    this.#stage = { type: 'paused', mayBeRestarted: isFailure || isDoubted(this.#stage), untilCommitted }
    if (isFailure) this.#options.gate?.doubt()
    if (isFailure) this.#release.forget()
    // Fail the urgent requests for the application's position, unless a command is rejected or its skip is pending. In
    // those cases the application still answers, and a skip needs its position.
    if (kind !== 'held' && kind !== 'rejected') this.#options.confirmations.refuse('urgent', reason)
    this.block(kind, reason, isRunning)
    this.obstacle.retry(retryAfterMs, () => this.resume())
  }

  /** Ends a pause. */
  resume(): void {
    if (this.#stage.type === 'paused') {
      this.obstacle.stopTimer()
      this.#stage = { type: 'unlocated', mayBeRestarted: this.#stage.mayBeRestarted }
    }
    this.sleeper.wake()
  }

  /** Reports why no commands are delivered. A snapshot that waits for them fails. */
  block(kind: ObstacleKind, reason: string, isRunning?: boolean): void {
    this.#options.marker.refuse(reason)
    this.obstacle.meet(kind, reason, isRunning)
  }

  /**
   * Returns the stage in which commands flow: `refilling` (catching up) after a possible restart, otherwise `current`.
   */
  #stageForDelivery(mayBeRestarted: boolean): Stage {
    return mayBeRestarted ? { type: 'refilling', through: this.#commitIndex } : { type: 'current' }
  }
}

/** Whether the application may have been restarted, and has not caught up since. */
function isDoubted(stage: Stage): boolean {
  return stage.type === 'refilling' || (stage.type !== 'current' && stage.mayBeRestarted)
}

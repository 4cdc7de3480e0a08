// The steps of delivery that replace the state of the application: a restore from the newest snapshot, and a repair.

import { messageOf } from '../../base/errors.ts'
import type { DeliveredInstance } from '../../node/shared/application-views.ts'
import type { FailedAttempt } from '../shared/obstacle.ts'
import { Repair, saveReplacedState } from '../snapshots/repair.ts'
import { restoreNewest } from '../snapshots/restoration.ts'
import type { DeliveryParts } from './parts.ts'
import { Replay } from './replay.ts'

/** An upload that fails after this long may have hit the request timeout of the application's server. */
const longUploadMs = 10_000
/** Interval between progress reports of a restore. Each report also writes a log line. */
const progressEveryMs = 5000

/**
 * Replaces the application's state from a snapshot, when the application is too far behind, empty or being repaired.
 */
export class Restorer {
  readonly #parts: DeliveryParts
  readonly #repair = new Repair()
  readonly #replay: Replay
  /**
   * Why the application was not restored, as a sentence. The next attempt may take long, and the status shows this
   * meanwhile.
   */
  #failure: string | null = null
  /**
   * Log index of the last repair that `noticeRepair` has handled, so that each repair triggers only one early retry.
   */
  #noticedIndex = 0

  constructor(parts: DeliveryParts) {
    this.#parts = parts
    this.#replay = new Replay(parts)
  }

  /** The restorer's fields of the instance's status: the repair's progress, and whether the last restore failed. */
  get view(): Pick<DeliveredInstance, 'repair' | 'refusesSnapshot'> {
    return { repair: this.#repair.progress, ...(this.#failure !== null && { refusesSnapshot: true }) }
  }

  /** Ends the pause after a failed restore, which may last 30 s, when a new repair has been ordered. */
  noticeRepair(): void {
    if (this.#failure === null) return
    const { source, state } = this.#parts
    const index = source.rules.repair?.index ?? 0
    if (index <= this.#noticedIndex) return
    this.#noticedIndex = index
    state.resume()
  }

  /** Whether an ordered repair has a step to take now: saving the application's state, or replacing it. */
  get isRepairDue(): boolean {
    return this.#repair.nextStep(this.#parts.source.rules) !== null
  }

  /** Takes the next step of the running repair. Call it right after the application has described itself. */
  async repair(): Promise<void> {
    const next = this.#repair.nextStep(this.#parts.source.rules)
    if (next?.step === 'save') await this.#saveState(next.index)
    else if (next?.step === 'restore') await this.#replaceState()
  }

  /** Clears the last restore failure. Call it when the application accepts commands, and so needs no restore. */
  forgetFailure(): void {
    this.#failure = null
  }

  /** Restores the application from the newest snapshot if needed. Resolves with whether its state was replaced. */
  async restore(isRepair = false): Promise<boolean> {
    const { hooks, source, at, release, state, batches, clock, trust } = this.#parts
    const before = state.stage
    const askedMs = clock.monotonicMs()
    let snapshotIndex: number | null = null
    let isUploaded = false
    let shownMs = askedMs
    const show = (progress: string) => {
      shownMs = clock.monotonicMs()
      const failure = this.#failure === null ? '' : `. The last attempt failed: ${this.#failure}`
      state.block(
        'restoring',
        `The application is being restored from the snapshot at ${snapshotIndex}${progress}${failure}`,
      )
    }
    const outcome = await restoreNewest({
      hooks,
      source,
      at,
      trust,
      machine: release.machine,
      isRepair,
      begun: (index) => {
        snapshotIndex = index
        show('')
      },
      replay: (kept, position) => {
        isUploaded = true
        return this.#replay.send(kept, position, (reached) => {
          if (clock.monotonicMs() - shownMs >= progressEveryMs) show(`, with ${kept.through - reached} entries to go`)
        })
      },
      saveReplaced: (index) => this.#saveReplaced(index),
      isClosing: () => state.phase !== 'running',
    })
    if (state.phase === 'stopped') return false
    if (outcome.type === 'failed') {
      const reason =
        snapshotIndex === null || isUploaded ? outcome.reason : explained(outcome, clock.monotonicMs() - askedMs)
      if (snapshotIndex !== null) this.#failure = reason
      // Count the failure, so that the repair gives up after a few attempts.
      if (isRepair) this.#repair.restoreFailed(reason)
      state.pause({ ...outcome, reason })
      // Skip the pause if a repair has become due during this failed restore, so that the repair starts at once.
      if (!isRepair && this.isRepairDue) state.resume()
      return false
    }
    this.#failure = null
    // Ask again which release of the application runs. A new connection normally hints at a new release, but the
    // restore's own position request may have hidden that hint.
    if (outcome.type === 'restored' && release.machine !== null) release.doubt()
    if (outcome.type !== 'replay') {
      // Everything in a snapshot is committed, even if this node does not know the commit index yet.
      state.commit(outcome.appliedIndex)
      batches.advance(outcome.appliedIndex)
      if (outcome.type === 'restored') at.restore(outcome.appliedIndex, outcome.position)
      else if (outcome.appliedIndex > at.appliedIndex) at.skipTo(outcome.appliedIndex)
    }
    state.restored(before)
    return outcome.type === 'restored'
  }

  /**
   * Saves the application's state to a file before a restore replaces it. The restore continues even if this fails,
   * because the log no longer has what the old state needs.
   */
  async #saveReplaced(index: number): Promise<void> {
    const { hooks, replacedStates, logger } = this.#parts
    const outcome = await saveReplacedState(index, hooks, replacedStates).then(
      (path) => `Its own state is saved in ${path}`,
      (error: unknown) => `Its own state could not be saved: ${messageOf(error)}`,
    )
    logger.warn(
      { event: 'state-replaced' },
      `The application has a finding, and gets the state of another member. ${outcome}`,
    )
  }

  /** First step of a repair: saves the application's current state to a file, before a snapshot replaces it. */
  async #saveState(repairIndex: number): Promise<void> {
    const { hooks, replacedStates, release } = this.#parts
    await this.#repair.save(repairIndex, hooks, replacedStates)
    // Make delivery ask for the position again. The last answer was not used, because this repair step ran instead, and
    // the application may have lost commands.
    release.doubt()
  }

  /** Second step of a repair: replaces the application's state with the newest snapshot. */
  async #replaceState(): Promise<void> {
    const { state, batches, at, source, onRepaired } = this.#parts
    state.doubt()
    batches.clear()
    at.reset()
    if (!(await this.restore(true))) return
    source.rules.replaced()
    // The report that ends the repair must not say that the application is still being restored.
    if (state.stage.type !== 'paused') state.obstacle.overcome()
    this.#repair.restored()
    onRepaired()
  }
}

/**
 * The reason for a failed upload, with a hint after a long one. A server's request timeout only closes the connection.
 */
function explained({ kind, reason }: FailedAttempt, durationMs: number): string {
  if (kind !== 'unavailable' || durationMs < longUploadMs) return reason
  const seconds = Math.round(durationMs / 1000)
  return `${reason}. This was after ${seconds} s: the server of the application may limit the time for a request (in Node: server.requestTimeout)`
}

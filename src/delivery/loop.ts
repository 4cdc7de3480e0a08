// Delivers commands to the application in order, one request at a time. Invariant: delivery moves forward only after an
// acknowledgement, a position that the application reports, or a snapshot that it restored. Only commands that the
// cluster skips are left out.

import { FatalError, messageOf } from '../base/errors.ts'
import { Sleeper } from '../base/sleeper.ts'
import type { DeliveredInstance, Machine } from '../node/application/views.ts'
import type { Clock, Delivery, DeliveryEvents, DeliverySource } from '../node/ports.ts'
import type { Entry } from '../raft/entry.ts'
import { unanswered } from './answers.ts'
import { atMost } from './at-most.ts'
import { type Batch, Batches } from './batches.ts'
import type { Confirmations } from './confirmations.ts'
import type { CursorSaver } from './cursor.ts'
import { DigestMarker } from './digest-marker.ts'
import type { HealthGate } from './health.ts'
import type { ApplicationHooks, ApplyOutcome } from './hooks.ts'
import type { Logger } from './logger.ts'
import { outdated } from './machine.ts'
import { type FailedAttempt, Obstacle, type ObstacleKind } from './obstacle.ts'
import { ApplicationPosition } from './position.ts'
import { Repair, type ReplacedStates } from './repair.ts'
import { restoreNewest } from './restoration.ts'
import type { KeptResults } from './results.ts'
import type { SnapshotMarker } from './snapshot-marker.ts'

export interface LoopOptions {
  readonly hooks: ApplicationHooks
  readonly results: KeptResults
  readonly marker: SnapshotMarker
  readonly confirmations: Confirmations
  readonly replacedStates: ReplacedStates
  /** Saved position of an application that does not report its own. */
  readonly cursor: CursorSaver
  readonly clock: Pick<Clock, 'after' | 'defer' | 'monotonicMs'>
  /** Returns a random number in [0, 1). */
  readonly random: () => number
  readonly maxBatchCommands: number
  readonly maxBatchBytes: number
  readonly logger: Logger
  /** While the application is not known to be healthy, it gets no requests. Null when it has no health check. */
  readonly gate: HealthGate | null
  /** Called after the application may have been restarted, when it has every command that was committed by then. */
  readonly onRefilled: () => void
  /** Called when a repair has replaced the state, so that the kept results of the old state are wrong. */
  readonly onRepaired: () => void
  /** The log or a snapshot is damaged: nothing more is delivered, and the process must end. */
  readonly onFatal: (error: FatalError) => void
}

/** What delivery knows about the application. */
type DeliveryState =
  /** The application must report its position before anything else. */
  | { readonly type: 'unlocated'; readonly mayBeRestarted: boolean }
  /**
   * The application gets no requests until a timer ends the pause, or until the index `untilCommitted` is committed.
   */
  | { readonly type: 'paused'; readonly mayBeRestarted: boolean; readonly untilCommitted: number }
  /** The application has no commands. The newest snapshot restores it faster than the log. */
  | { readonly type: 'empty'; readonly mayBeRestarted: boolean }
  /** The application may have been restarted, and gets the missing commands through this index. */
  | { readonly type: 'refilling'; readonly through: number }
  | { readonly type: 'current' }

/**
 * After this time without an answer, an idle application is asked for its position, because it may have been restarted.
 */
const pollMs = 1000
const stopTimeoutMs = 2000
/** Servers allow a request at least this long. */
const longUploadMs = 10_000

export class DeliveryLoop {
  readonly #options: LoopOptions
  readonly #source: DeliverySource
  readonly #events: DeliveryEvents
  readonly #at: ApplicationPosition
  readonly #obstacle: Obstacle
  readonly #batches = new Batches()
  readonly #digestMarker = new DigestMarker()
  readonly #repair = new Repair()
  /** The last valid description of the application. */
  #machine: Machine | null = null
  /** `stale`: another release may run now, so the application is asked for its position before anything else. */
  #description: 'unknown' | 'stale' | 'current' = 'unknown'
  #describedMs = 0
  /** A server may close the connection after each answer. It must not be asked again and again because of that. */
  #hasClosedWithAnswer = false
  /**
   * An application without a position may get the commands through this index a second time, and rightly answer them
   * differently. Null until the first batch.
   */
  #mayRepeatThrough: number | null = null
  #state: DeliveryState = { type: 'unlocated', mayBeRestarted: false }
  #commitIndex = 0
  /**
   * Why the application was not restored, as a sentence. The next attempt may take long, and the status shows this
   * meanwhile.
   */
  #restoreFailure: string | null = null
  /** A majority is being asked whether this position is committed. */
  #checked: number | null = null
  /**
   * This position is from another cluster. It still is when this cluster has passed it: the application lacks the
   * commands before it.
   */
  #foreignPosition: number | null = null
  /** Number of batches in a row that the application answered with another position. */
  #moves = 0
  /** Monotonic time at which the application last reported its position or acknowledged a batch. */
  #answeredMs = 0
  #unanswered: Delivery['unanswered'] = null
  #phase: 'running' | 'stopping' | 'stopped' = 'running'
  readonly #sleeper: Sleeper
  readonly #running: Promise<void>

  constructor(options: LoopOptions, source: DeliverySource, events: DeliveryEvents) {
    this.#options = options
    this.#source = source
    this.#events = events
    this.#at = new ApplicationPosition(options.cursor, events)
    this.#obstacle = new Obstacle({ ...options, activity: 'delivery' })
    this.#sleeper = new Sleeper(options.clock)
    options.gate?.watch(() => this.wake())
    this.#running = this.#run().catch((error: unknown) => {
      if (!(error instanceof FatalError)) throw error
      options.onFatal(error)
    })
  }

  get appliedIndex(): number {
    return this.#at.appliedIndex
  }

  get tellsPosition(): boolean {
    return !this.#at.usesCursor
  }

  get obstacle(): string | null {
    return this.#obstacle.sentence
  }

  get unanswered(): Delivery['unanswered'] {
    return this.#unanswered
  }

  get rejected(): { readonly index: number; readonly reason: string } | null {
    const { rejection } = this.#batches
    if (rejection === null || this.#source.isSkipped(rejection.index)) return null
    return { index: rejection.index, reason: rejection.reason }
  }

  get instance(): DeliveredInstance {
    const { machine, problem: machineProblem } = this.#options.hooks.description
    const knownVersion = this.#description === 'unknown' || machine === undefined ? null : (machine?.version ?? 1)
    const { digest } = this.#digestMarker
    return { machine: this.#machine, machineProblem, knownVersion, digest, repair: this.#repair.progress }
  }

  commit(index: number): void {
    this.#commitIndex = Math.max(this.#commitIndex, index)
    const isAwaited = this.#state.type === 'paused' && this.#commitIndex >= this.#state.untilCommitted
    if (isAwaited && this.#checked === null) this.resume()
    else this.#sleeper.wake()
  }

  /** Call it when something that the loop waits for may have changed. */
  wake(): void {
    this.#sleeper.wake()
  }

  /** Ends a pause early. */
  resume(): void {
    if (this.#state.type === 'paused') {
      this.#obstacle.stopTimer()
      this.#state = { type: 'unlocated', mayBeRestarted: this.#state.mayBeRestarted }
    }
    this.#sleeper.wake()
  }

  /**
   * Call it when the application may have been restarted. `onRefilled` follows when the application has all committed
   * commands.
   */
  doubt(): void {
    const state = this.#state
    this.#state = { ...(state.type === 'paused' ? state : { type: 'unlocated' }), mayBeRestarted: true }
    this.#sleeper.wake()
  }

  /** Stops the loop. The request in progress still counts if the application answers soon. */
  async stop(): Promise<void> {
    if (this.#phase === 'running') this.#phase = 'stopping'
    this.#sleeper.wake()
    await atMost(stopTimeoutMs, this.#running, this.#options.clock)
    this.#phase = 'stopped'
    this.#obstacle.stopTimer()
  }

  /** Decides what comes next. Each step makes one request or waits. */
  async #run(): Promise<void> {
    const { marker, confirmations, onRefilled } = this.#options
    while (this.#phase === 'running') {
      if (this.#state.type === 'refilling' && this.appliedIndex >= this.#state.through) {
        this.#state = { type: 'current' }
        onRefilled()
      } else if (this.#state.type === 'paused' || !this.#isHealthy()) {
        await this.#sleeper.sleep()
      } else if (this.#state.type === 'unlocated' || confirmations.isWanted || this.#mustAskFirst) {
        await this.#locate()
      } else if (this.#state.type === 'empty' || this.#isOutOfReach) {
        await this.#restore()
      } else if (this.appliedIndex >= marker.index) {
        await this.#capture()
      } else if (this.appliedIndex === this.#digestIndex) {
        await this.#askForDigest()
      } else if (this.appliedIndex < this.#commitIndex) {
        await this.#deliver()
      } else {
        this.#obstacle.overcome()
        await this.#rest()
      }
    }
  }

  #isHealthy(): boolean {
    const health = this.#options.gate?.health ?? { type: 'healthy' }
    if (health.type === 'unhealthy') {
      this.#state = { type: 'unlocated', mayBeRestarted: true }
      this.#description = 'unknown'
      this.#options.confirmations.refuse('urgent', health.sentence)
      this.#stop('unhealthy', health.sentence)
    }
    return health.type === 'healthy'
  }

  /** Whether the log no longer has the next entry that the application needs. */
  get #isOutOfReach(): boolean {
    return this.appliedIndex + 1 < this.#source.firstIndex
  }

  /** Whether the next step depends on which release of the application runs now. */
  get #mustAskFirst(): boolean {
    const { rules } = this.#source
    if (this.#description === 'stale' || this.#repair.nextStep(rules) !== null) return true
    return this.#isOutdated || (this.#version > 1 && this.#options.hooks.isReconnected && !this.#hasClosedWithAnswer)
  }

  /** The application version that is in force. */
  get #version(): number {
    return this.#source.rules.versionAt(Number.POSITIVE_INFINITY)
  }

  get #isOutdated(): boolean {
    return this.#version > (this.#machine?.version ?? 1)
  }

  get #digestIndex(): number {
    const wanted = this.#machine?.digest ? this.#source.rules.digestIndex : 0
    return this.#digestMarker.indexFor(wanted, this.appliedIndex)
  }

  async #locate(): Promise<void> {
    const before = this.#state
    const confirm = this.#options.confirmations.asked()
    let told: number | null
    try {
      told = await this.#answerTo(null, this.#options.hooks.position())
    } catch (error) {
      this.#pause(unanswered(error, 'Cannot learn the position of the application: '))
      return
    }
    if (this.#phase !== 'running') return
    const { rules } = this.#source
    const { machine = this.#machine } = this.#options.hooks.description
    this.#machine = machine
    this.#description = 'current'
    this.#hasClosedWithAnswer = this.#options.hooks.isReconnected
    this.#describedMs = this.#options.clock.monotonicMs()
    const position = this.#at.locate(told)
    if (told !== null) rules.located(told)
    const next = this.#repair.nextStep(rules)
    if (this.#isOutdated) this.#pause(outdated(machine, this.#version))
    else if (next?.step === 'save') await this.#saveState(next.index)
    else if (next?.step === 'restore') await this.#replaceState()
    else if (rules.stoppedAt !== null) this.#pause(differs(rules.stoppedAt))
    else if (this.#continueAfter(position, before)) confirm()
  }

  async #saveState(repairIndex: number): Promise<void> {
    await this.#repair.save(repairIndex, this.#options.hooks, this.#options.replacedStates)
    // Delivery has not taken over the reported position, and the application may have lost commands.
    this.#description = 'stale'
  }

  async #replaceState(): Promise<void> {
    this.#state = { type: 'unlocated', mayBeRestarted: true }
    this.#batches.clear()
    this.#at.reset()
    if (!(await this.#restore(true))) return
    this.#source.rules.replaced()
    this.#repair.restored()
    this.#options.onRepaired()
  }

  async #askForDigest(): Promise<void> {
    const marker = { index: this.appliedIndex, position: this.#at.position, version: this.#machine?.version ?? 1 }
    if (!(await this.#answerTo(null, this.#digestMarker.ask(this.#options.hooks, marker)))) this.doubt()
  }

  /**
   * Continues after the `position` that the application reported. `before` is the state when it was asked. False when
   * the position is not known to be committed.
   */
  #continueAfter(position: number, before: DeliveryState): boolean {
    this.#answeredMs = this.#options.clock.monotonicMs()
    if (position === this.#foreignPosition) {
      this.#pause({ type: 'failed', kind: 'foreign', reason: foreign(position), retryAfterMs: pollMs })
      return false
    }
    if (position > this.#commitIndex || position === this.#checked) {
      if (this.#checked === null) void this.#check(position)
      this.#pause({ type: 'failed', kind: 'ahead', reason: unconfirmed(position), retryAfterMs: pollMs }, position)
      return false
    }
    // This application may reach the foreign position later, with the commands of this cluster.
    if (this.tellsPosition) this.#foreignPosition = null
    const isRewound = position < this.#at.position
    if (this.#at.adopt(position, this.#batches.unacknowledged(position, this.#source.isSkipped))) {
      if (isRewound) this.#batches.clear()
      else this.#batches.advance(position)
    }
    // If the state changed meanwhile, the application may have been restarted after it was asked.
    if (this.#state === before && (isRewound || before.type === 'unlocated')) {
      const mayBeRestarted = isRewound || isDoubted(before)
      this.#state = this.appliedIndex === 0 ? { type: 'empty', mayBeRestarted } : this.#located(mayBeRestarted)
    }
    return true
  }

  /**
   * The application reported a position that this node does not know to be committed. A majority knows. Until it has
   * answered, delivery waits, because the log could pass the position of another cluster in the meantime.
   */
  async #check(position: number): Promise<void> {
    this.#checked = position
    try {
      if ((await this.#source.confirmCommitted()) < position) this.#foreignPosition = position
    } catch {
      // The next report of the application begins another check.
    } finally {
      this.#checked = null
      if (position === this.#foreignPosition || position <= this.#commitIndex) this.resume()
    }
  }

  #located(mayBeRestarted: boolean): DeliveryState {
    return mayBeRestarted ? { type: 'refilling', through: this.#commitIndex } : { type: 'current' }
  }

  /** Resolves with whether a snapshot has replaced the state. */
  async #restore(isRepair = false): Promise<boolean> {
    const before = this.#state
    const { clock } = this.#options
    const askedMs = clock.monotonicMs()
    let snapshotIndex: number | null = null
    const outcome = await restoreNewest({
      hooks: this.#options.hooks,
      source: this.#source,
      at: this.#at,
      machine: this.#machine,
      isRepair,
      begun: (index) => {
        snapshotIndex = index
        const before = this.#restoreFailure === null ? '' : `. The last attempt failed: ${this.#restoreFailure}`
        this.#stop('restoring', `The application is being restored from the snapshot at ${index}${before}`)
      },
      isClosing: () => this.#phase !== 'running',
    })
    if (this.#phase === 'stopped') return false
    if (outcome.type === 'failed') {
      const reason = snapshotIndex === null ? outcome.reason : explained(outcome, clock.monotonicMs() - askedMs)
      if (snapshotIndex !== null) this.#restoreFailure = reason
      // Delivery cannot continue for an application whose position is unknown now.
      if (isRepair && this.tellsPosition) this.#repair.restoreFailed(reason)
      this.#pause({ ...outcome, reason })
      return false
    }
    this.#restoreFailure = null
    // The restoration has asked for the position itself, so `isReconnected` no longer tells of another release.
    if (outcome.type === 'restored' && this.#machine !== null) this.#description = 'stale'
    if (outcome.type !== 'replay') {
      // Everything in a snapshot is committed, even if this node does not know the commit index yet.
      this.#commitIndex = Math.max(this.#commitIndex, outcome.appliedIndex)
      this.#batches.advance(outcome.appliedIndex)
      if (outcome.type === 'restored') this.#at.restore(outcome.appliedIndex, outcome.position)
      else if (outcome.appliedIndex > this.appliedIndex) this.#at.skipTo(outcome.appliedIndex)
    }
    if (this.#state === before) this.#state = this.#located(isDoubted(before))
    return outcome.type === 'restored'
  }

  async #capture(): Promise<void> {
    const { marker, hooks, results } = this.#options
    // An application may have applied a command, and lost it again before the cluster skipped it.
    const resultsThrough = (last: number) => results.through(last).filter(({ index }) => !this.#source.isSkipped(index))
    if (this.appliedIndex > marker.index) marker.refuse(`the application is already at ${this.appliedIndex}`)
    else if (!(await marker.capture(hooks, this.#at.position, resultsThrough))) this.doubt()
  }

  async #deliver(): Promise<void> {
    if (this.#batches.isEmpty && !(await this.#read())) return
    // During the read, the store may have raised the version, or another release may have started.
    if (this.#mustAskFirst) return
    const { marker, clock, hooks } = this.#options
    const through = Math.min(this.#commitIndex, marker.index, this.#digestIndex)
    const next = this.#batches.next(through, this.#source, clock.monotonicMs())
    if (next.type === 'stop') {
      this.#stop(next.kind, next.reason)
      await this.#rest()
    } else if (next.commands.length === 0) {
      this.#batches.advance(next.lastIndex)
      this.#at.skipTo(next.lastIndex)
      // The log may hold many entries that are not for the application. This pause keeps them from blocking the event
      // loop.
      await new Promise<void>((resolve) => clock.defer(resolve))
    } else {
      const before = this.#state
      const askedMs = clock.monotonicMs()
      const index = next.commands[0]?.index ?? null
      const versionAt = this.#machine === null ? undefined : this.#source.rules.versionAt
      this.#mayRepeatThrough ??= this.#commitIndex
      this.#hasClosedWithAnswer = false
      const outcome = await this.#answerTo(index, hooks.apply(this.#at.position, next.commands, versionAt))
      if (outcome.type !== 'applied') this.#mayRepeatThrough = Math.max(this.#mayRepeatThrough, next.lastIndex)
      this.#events.answered(outcome.type, clock.monotonicMs() - askedMs)
      this.#batches.answered(next, outcome.load ?? 0)
      if (this.#phase !== 'stopped') this.#judge(outcome, next, before)
    }
  }

  /** `index` is that of the first command in the request. */
  async #answerTo<T>(index: number | null, request: Promise<T>): Promise<T> {
    this.#unanswered = { index, sinceMs: this.#options.clock.monotonicMs() }
    try {
      return await request
    } finally {
      this.#unanswered = null
    }
  }

  /** Reads the next entries. False when there is nothing to deliver. */
  async #read(): Promise<boolean> {
    const from = this.appliedIndex + 1
    const through = Math.min(this.#commitIndex, this.appliedIndex + this.#options.maxBatchCommands)
    let entries: readonly Entry[]
    try {
      entries = await this.#source.read(from, through, this.#options.maxBatchBytes)
    } catch (error) {
      if (error instanceof FatalError) throw error
      this.#pause(failed('unreadable', `Cannot read the log from ${from} on: ${messageOf(error)}`))
      return false
    }
    if (entries.length > 0) this.#batches.add(entries, from, through)
    else if (!this.#isOutOfReach) this.#pause(failed('unreadable', `The log lacks the entries from ${from} on`))
    return entries.length > 0 && this.#phase === 'running'
  }

  /** `before` is the state when the application got the batch. */
  #judge(outcome: ApplyOutcome, batch: Batch, before: DeliveryState): void {
    switch (outcome.type) {
      case 'applied':
        this.#acknowledge(batch, outcome.results)
        break
      case 'elsewhere':
        if (this.#machine !== null || this.#options.hooks.isReconnected) this.#description = 'stale'
        if (!this.#continueAfter(outcome.position, before) || ++this.#moves === 1) break
        this.#pause(failed('malformed', `The application answered ${this.#moves} times in a row with another position`))
        break
      case 'rejected':
        this.#batches.reject(outcome.index, outcome.reason, this.#options.clock.monotonicMs())
        break
      case 'failed':
        this.#pause(outcome.kind === 'misconfigured' ? outcome : this.#batches.fail(batch, outcome))
        break
      default:
        outcome satisfies never
    }
  }

  #acknowledge({ commands, lastIndex }: Batch, results: readonly string[]): void {
    const { rules } = this.#source
    if (this.tellsPosition || (commands[0]?.index ?? 0) > (this.#mayRepeatThrough ?? 0))
      rules.compare(commands, results, this.#machine?.deterministic === true)
    if (rules.stoppedAt !== null) {
      this.#pause(differs(rules.stoppedAt))
      return
    }
    // The clients of an instance that is set aside get their results from the other members.
    if (!rules.isSetAside) this.#options.results.keepAll(commands, results)
    this.#options.results.sweep(this.#source)
    this.#options.results.trim(this.#source.oldestKeyIndex)
    this.#answeredMs = this.#options.clock.monotonicMs()
    // Under constant load, nothing else would reveal a new release that has kept the state.
    if (this.tellsPosition && this.#answeredMs - this.#describedMs >= pollMs) this.#description = 'stale'
    this.#moves = 0
    this.#restoreFailure = null
    this.#obstacle.overcome()
    this.#batches.advance(lastIndex)
    this.#at.advance(lastIndex, commands, rules.isSetAside ? null : results)
  }

  /** Waits while nothing can be delivered, and asks the application for its position about every second. */
  async #rest(): Promise<void> {
    const restMs = this.#answeredMs + pollMs - this.#options.clock.monotonicMs()
    if (!this.tellsPosition) await this.#sleeper.sleep(pollMs)
    else if (restMs > 0) await this.#sleeper.sleep(restMs)
    else return await this.#locate()
    this.#hasClosedWithAnswer = false
  }

  /** Pauses all requests to the application, then tries again. */
  #pause({ kind, reason, retryAfterMs }: FailedAttempt, untilCommitted = Number.POSITIVE_INFINITY): void {
    if (this.#phase !== 'running') return
    const isFailure = kind === 'unavailable' || kind === 'malformed' || kind === 'misconfigured'
    this.#state = { type: 'paused', mayBeRestarted: isFailure || isDoubted(this.#state), untilCommitted }
    if (isFailure) this.#options.gate?.doubt()
    if (isFailure) this.#description = 'unknown'
    this.#options.confirmations.refuse('urgent', reason)
    this.#stop(kind, reason)
    this.#obstacle.retry(retryAfterMs, () => this.resume())
  }

  #stop(kind: ObstacleKind, reason: string): void {
    this.#options.marker.refuse(reason)
    this.#obstacle.meet(kind, reason)
  }
}

function isDoubted(state: DeliveryState): boolean {
  return state.type === 'refilling' || (state.type !== 'current' && state.mayBeRestarted)
}

/** A server that limits the time for a request closes the connection, which alone says little. */
function explained({ kind, reason }: FailedAttempt, durationMs: number): string {
  if (kind !== 'unavailable' || durationMs < longUploadMs) return reason
  const seconds = Math.round(durationMs / 1000)
  return `${reason}. This was after ${seconds} s: the server of the application may limit the time for a request (in Node: server.requestTimeout)`
}

function unconfirmed(position: number): string {
  return (
    `The application is at ${position}, and this node does not know yet whether the cluster has committed that: ` +
    'delivery waits until a majority of the members answers'
  )
}

function foreign(position: number): string {
  return (
    `The application was at ${position} before this cluster had committed that much, so it has the state of another cluster. ` +
    'Keep a copy of its state, and start it with an empty one: it then gets every command of this cluster'
  )
}

function differs(index: number): FailedAttempt {
  const reason = `On a replay, the application answered command ${index} differently than before. Run "raft-sidecar why"`
  return { type: 'failed', kind: 'differs', reason, retryAfterMs: pollMs }
}

/** A failure after which the loop waits for the backoff and tries again. */
function failed(kind: ObstacleKind, reason: string): FailedAttempt {
  return { type: 'failed', kind, reason, retryAfterMs: null }
}

// Posts the committed commands to a listener, in order and at least once. Nothing else in the node waits for it.
// Invariant: a command is left out only if the cluster skips it, or if the next request says `missed`.

import { FatalError } from '../../base/errors.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { Clock, Listener, ListenerEvents, ListenerProgress, ListenerSource } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { type ListenerOutcome, refusedInPlace } from '../answers.ts'
import { atMost } from '../at-most.ts'
import { type Batch, Batches } from '../batches.ts'
import type { HealthGate } from '../health.ts'
import type { Logger } from '../logger.ts'
import { type FailedAttempt, failed, Obstacle, pollMs } from '../obstacle.ts'
import { type BatchLimits, readEntries } from '../read-entries.ts'
import { Requests } from '../requests.ts'
import { Suspects } from '../suspects.ts'
import { oldestStart, startAfter, whyNoStart } from './log-start.ts'
import { Place, type PlaceStore } from './place.ts'

export interface ListenerRequest {
  readonly after: number
  readonly isMissed: boolean
  readonly commands: readonly Entry[]
}

/** The one route of a listener. */
export interface ListenerHook {
  /** See ApplyAnswer for `load`. */
  post(request: ListenerRequest): Promise<ListenerOutcome & { readonly load?: number }>
  close(): Promise<void>
}

export interface ListenerOptions extends BatchLimits {
  readonly hook: ListenerHook
  readonly place: PlaceStore
  /** Null without APP_HEALTH. */
  readonly gate: HealthGate | null
  readonly clock: Clock
  /** Returns a random number in [0, 1). */
  readonly random: () => number
  readonly logger: Logger
  /** The log is damaged, or the disk has failed: the process must end. */
  readonly onFatal: (error: FatalError) => void
}

/** A listener has no route that shows when it is back, so its pauses are short. */
const maxBackoffMs = 2000
const maxRetryAfterMs = 30_000
const stopTimeoutMs = 2000

export class ListenerDelivery implements Listener {
  readonly #options: ListenerOptions
  readonly #place: Place
  readonly #batches = new Batches(new Suspects(null))
  readonly #requests: Requests
  readonly #obstacle: Obstacle
  readonly #sleeper: Sleeper
  #state: 'delivering' | 'paused' | 'closed' = 'delivering'
  #commitIndex = 0
  /** Number of batches in a row that the listener answered with another position. */
  #moves = 0
  #running = Promise.resolve()

  constructor(options: ListenerOptions) {
    const { clock } = options
    this.#options = options
    this.#place = new Place(options)
    this.#requests = new Requests(clock, this.#batches.suspects)
    this.#obstacle = new Obstacle({ ...options, activity: 'delivery', maxBackoffMs })
    this.#sleeper = new Sleeper(clock)
  }

  get progress(): ListenerProgress {
    const { index, position, missedAtMs } = this.#place.now
    const health = this.#options.gate?.health ?? { type: 'healthy' }
    return {
      deliveredIndex: index,
      safeIndex: this.#place.safeIndex,
      position,
      isHealthy: health.type === 'healthy',
      blocked: health.type === 'healthy' ? this.#obstacle.sentence : health.sentence,
      unanswered: this.#requests.unanswered,
      stopsAt: this.#batches.suspects.stopsAt,
      missedAtMs: missedAtMs || null,
    }
  }

  start(source: ListenerSource, events: ListenerEvents): void {
    // A listener that is healthy again has been restarted, so its `Retry-After` no longer counts.
    this.#options.gate?.watch(() => this.#resume())
    this.#running = this.#run(source, events).catch((error: unknown) => {
      if (this.#state === 'closed') return
      if (!(error instanceof FatalError)) throw error
      this.#options.onFatal(error)
    })
  }

  commit(index: number): void {
    this.#commitIndex = index
    if (this.#state === 'delivering') this.#sleeper.wake()
  }

  /** The request in progress still counts if the listener answers soon. */
  async close(): Promise<void> {
    const { clock, gate, hook } = this.#options
    this.#state = 'closed'
    this.#resume()
    await atMost(stopTimeoutMs, this.#running, clock)
    await Promise.all([gate?.close(), hook.close()])
    await atMost(stopTimeoutMs, this.#place.close(), clock)
  }

  async #run(source: ListenerSource, events: ListenerEvents): Promise<void> {
    const { gate } = this.#options
    while (this.#state !== 'closed') {
      const { index } = this.#place.now
      // While a snapshot of the leader is being loaded, the log begins after what the store has applied.
      const isLoading = this.#commitIndex < source.firstIndex - 1
      if (this.#state === 'paused' || isLoading || index >= this.#commitIndex) await this.#sleeper.sleep()
      else if (index < source.firstIndex - 1 && this.#batches.isEmpty) await this.#passGap(source)
      else if (gate !== null && gate.health.type !== 'healthy') await this.#sleeper.sleep()
      else if (this.#batches.isEmpty) await this.#read(source)
      else await this.#deliver(source, events)
    }
  }

  /** The log no longer has the next entries. */
  async #passGap(source: ListenerSource): Promise<void> {
    const { clock, logger } = this.#options
    const { beginning } = source
    const start = await oldestStart(source, this.#commitIndex)
    if (start === null) return await this.#sleeper.sleep(pollMs)
    this.#batches.advance(start.index)
    const { index, position } = this.#place.now
    const isWhole = beginning.isEmpty && start.index === beginning.index
    // Position 0 proves nothing, because the store does not know the commands from before release 0.7.
    if (isWhole || (start.position === position && position > 0)) return this.#place.move(start)
    const isFirstDelivery = index === 0 || index < beginning.index
    if (isFirstDelivery || start.position === position) return this.#place.move({ ...start, missed: 1 })
    this.#place.move({ ...start, missed: 1, missedAtMs: Math.max(Math.round(clock.unixMs()), 1) })
    const sentence = `The listener misses the commands after ${position} through ${start.position}, which have left the log`
    logger.warn({ event: 'listener-missed' }, sentence)
  }

  async #read(source: ListenerSource): Promise<void> {
    const read = await readEntries(
      source,
      { after: this.#place.now.index, commitIndex: this.#commitIndex },
      this.#options,
    )
    if (read.type === 'failed') this.#pause(read)
    else this.#batches.add(read.entries)
  }

  async #deliver(source: ListenerSource, events: ListenerEvents): Promise<void> {
    const { clock, hook } = this.#options
    const batch = this.#batches.next(this.#commitIndex, source, clock.monotonicMs())
    if (batch.type === 'stop') return await this.#sleeper.sleep(pollMs)
    if (batch.commands.length === 0) {
      this.#advance(batch)
      // The log may hold many entries that are not commands. They must not block the event loop.
      return await new Promise<void>((resolve) => clock.defer(resolve))
    }
    const { position: after, missed } = this.#place.now
    const request = hook.post({ after, isMissed: missed === 1, commands: batch.commands })
    const answer = await this.#requests.answerTo(batch, request)
    this.#batches.answered(batch, answer.load ?? 0)
    const outcome = answer.type === 'elsewhere' && answer.position === after ? refusedInPlace(after) : answer
    if (outcome.type === 'elsewhere') return await this.#continueAfter(source, outcome.position)
    events.delivered(outcome.type === 'failed' ? outcome.reason : null)
    if (outcome.type === 'acknowledged') return this.#advance(batch)
    this.#batches.fail(batch, outcome)
    this.#pause(outcome)
  }

  #advance({ commands, lastIndex: index }: Batch): void {
    const last = commands.at(-1)
    this.#place.move(last === undefined ? { index } : { index, position: last.index, missed: 0 })
    this.#batches.advance(index)
    if (last !== undefined) this.#moves = 0
    this.#obstacle.overcome()
  }

  async #continueAfter(source: ListenerSource, position: number): Promise<void> {
    const start = await startAfter(source, position, this.#commitIndex)
    if (start === 'gone' && this.#hasTaken(source, position)) return this.#catchUp(position)
    if (typeof start === 'string') {
      const reason = whyNoStart(start, position, { place: this.#place.now, beginning: source.beginning })
      return this.#pause(failed(start === 'gone' ? 'unreadable' : start, reason))
    }
    const isAhead = position > this.#place.now.position
    this.#place.move(start)
    this.#batches.clear()
    this.#batches.advance(start.index)
    if (isAhead) this.#obstacle.overcome()
    else if (++this.#moves > 1)
      this.#pause(failed('malformed', 'The listener keeps answering with an earlier position'))
  }

  /**
   * Whether the listener has a command that this node does not count as delivered, and that has left the log. The node
   * forgets deliveries in a crash, and the cluster may skip a command whose answer was lost.
   */
  #hasTaken(source: ListenerSource, position: number): boolean {
    const place = this.#place.now
    if (position <= place.index) return position > place.position && source.isSkipped(position)
    return place.index < source.firstIndex - 1
  }

  /** Continues with the rest of the batch, or at the gap. Advice then never names a position before the listener's. */
  #catchUp(position: number): void {
    const { index } = this.#place.now
    const isInBatch = this.#batches.unacknowledged(position, () => false).at(-1)?.index === position
    if (position > index && !isInBatch) this.#batches.clear()
    this.#place.move({ index: Math.max(index, position), position })
    this.#batches.advance(position)
    this.#obstacle.overcome()
  }

  #pause({ kind, reason, retryAfterMs }: FailedAttempt): void {
    if (this.#state === 'closed') return
    this.#state = 'paused'
    this.#obstacle.meet(kind, reason)
    this.#obstacle.retry(retryAfterMs && Math.min(retryAfterMs, maxRetryAfterMs), () => this.#resume())
  }

  #resume(): void {
    if (this.#state === 'paused') this.#state = 'delivering'
    this.#obstacle.stopTimer()
    this.#sleeper.wake()
  }
}

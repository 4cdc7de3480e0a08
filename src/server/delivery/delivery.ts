// Implements the interface through which the node uses the application. DeliveryLoop delivers the commands. This class
// keeps the results and the requests that wait for the application.

import { atMost } from '../../common/timeout.ts'
import { FatalError, messageOf } from '../base/errors.ts'
import type { ApplicationResult, DeliveryEvents, DeliverySource, HookReceiver, KeptResult } from '../node/ports.ts'
import type { DeliveredInstance } from '../node/shared/application-views.ts'
import { Confirmations } from './loop/confirmations.ts'
import { DeliveryLoop } from './loop/loop.ts'
import type { LoopOptions } from './loop/options.ts'
import type { DeliveryParts } from './loop/parts.ts'
import { KeptResults, type ResultStore } from './results.ts'
import { SnapshotMarker } from './snapshots/snapshot-marker.ts'

export interface DeliveryOptions extends Omit<LoopOptions, 'results' | 'marker' | 'confirmations' | 'onRepaired'> {
  readonly resultStore: ResultStore
}

const unknownInstance = { machine: null, machineProblem: null, knownVersion: null, digest: null, repair: null }

/** Limit for saving the highest position and the results at a stop. */
const saveTimeoutMs = 2000

export class ApplicationDelivery implements HookReceiver {
  readonly #options: DeliveryOptions
  readonly #results: KeptResults
  readonly #marker = new SnapshotMarker()
  readonly #confirmations = new Confirmations()
  /** Null until the start. */
  #loop: DeliveryLoop | null = null
  #closing: Promise<void> | null = null

  constructor(options: DeliveryOptions) {
    this.#options = options
    this.#results = new KeptResults(options.resultStore)
  }

  start(source: DeliverySource, events: DeliveryEvents): void {
    if (this.#loop !== null) throw new Error('Delivery is started twice')
    const kept = { results: this.#results, marker: this.#marker, confirmations: this.#confirmations }
    const onRepaired = () => {
      this.#results.clear()
      this.installed()
    }
    this.#loop = new DeliveryLoop({ ...this.#options, ...kept, onRepaired }, source, events)
    void this.#learnFromSnapshot(this.#loop.parts)
  }

  commit(index: number): void {
    this.#loop?.commit(index)
  }

  get appliedIndex(): number {
    return this.#loop?.parts.at.appliedIndex ?? 0
  }

  get position(): number {
    return this.#loop?.parts.at.position ?? 0
  }

  get blocked(): string | null {
    const health = this.#options.gate?.health
    return this.#loop?.obstacle ?? (health?.type === 'unknown' ? health.sentence : null)
  }

  get unanswered(): HookReceiver['unanswered'] {
    return this.#loop?.parts.requests.unanswered ?? null
  }

  get warning(): string | null {
    const health = this.#options.gate?.health
    return this.#marker.doubt ?? (health?.type === 'healthy' ? (health.warning ?? null) : null)
  }

  get rejected(): HookReceiver['rejected'] {
    const rejection = this.#loop?.parts.batches.rejection
    if (!rejection || this.#loop?.parts.source.isSkipped(rejection.index)) return null
    return { index: rejection.index, reason: rejection.reason }
  }

  get stopsAt(): number | null {
    const index = this.#loop?.parts.batches.suspects.stopsAt
    return !index || this.#loop?.parts.source.isSkipped(index) ? null : index
  }

  get hasSeen(): boolean {
    return this.stopsAt !== null && this.#loop?.parts.batches.suspects.hasSeen === true
  }

  get isRunning(): boolean {
    return this.#loop?.parts.state.obstacle.isRunning === true
  }

  get instance(): DeliveredInstance {
    return this.#loop?.instance ?? unknownInstance
  }

  confirm(): Promise<void> {
    const confirmation = this.#confirmations.wait()
    if (this.#closing === null) this.#loop?.parts.state.sleeper.wake()
    else this.#confirmations.refuse('all', 'this node is closing')
    return confirmation
  }

  async stateOfCommand(index: number): Promise<'applied' | 'rejected' | 'waiting'> {
    if (this.#loop === null || this.#closing !== null) throw new Error('this node is starting or closing')
    const { state, at, highest } = this.#loop.parts
    if (index <= highest.position) return 'applied'
    const confirmation = this.#confirmations.wait(true)
    // The application may answer now, even if the last request failed.
    state.resume()
    await confirmation
    if (index <= at.appliedIndex) return 'applied'
    return this.rejected?.index === index ? 'rejected' : 'waiting'
  }

  answerTo(index: number): ApplicationResult {
    return this.#results.answerTo(index)
  }

  learn(results: readonly KeptResult[]): boolean {
    return this.#results.learn(results)
  }

  snapshotAt(index: number): Promise<AsyncIterable<Uint8Array> | null> {
    const part = this.#marker.place(index)
    const loop = this.#loop
    if (loop === null || this.#closing !== null) this.#marker.refuse('this node is starting or closing')
    else if (loop.obstacle !== null && loop.parts.at.appliedIndex < index) this.#marker.refuse(loop.obstacle)
    else loop.parts.state.sleeper.wake()
    return part
  }

  installed(): void {
    this.#marker.refuse('a snapshot of the leader has replaced the log')
    if (this.#loop === null) return
    void this.#learnFromSnapshot(this.#loop.parts)
    this.#loop.parts.state.resume()
  }

  /**
   * Call it when the application may have been restarted. `onRefilled` follows when the application has all committed
   * commands again.
   */
  doubt(): void {
    this.#loop?.parts.state.doubt()
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    this.#marker.refuse('this node is closing')
    this.#confirmations.refuse('all', 'this node is closing')
    if (this.#loop === null) return
    const { source } = this.#loop.parts
    await this.#loop.stop()
    const saved = this.#results.save(source).catch((error) => this.#warn('Cannot save the results of commands', error))
    const { highest, clock } = this.#options
    await atMost(saveTimeoutMs, Promise.all([highest.close(), saved]), clock)
  }

  async #learnFromSnapshot({ source, events }: DeliveryParts): Promise<void> {
    try {
      if (await this.#results.learnFromSnapshot(source)) events.resultsLearned()
    } catch (error) {
      if (this.#closing !== null) return
      if (error instanceof FatalError) this.#options.onFatal(error)
      else this.#warn('Cannot read the results of commands from the newest snapshot', error)
    }
  }

  #warn(what: string, error: unknown): void {
    this.#options.logger.warn({ event: 'results-unknown' }, `${what}: ${messageOf(error)}. Other nodes may know them`)
  }
}

// Virtual time. The events of one queue run one at a time, each followed by all promise reactions that it made ready.
// Nothing else runs code, so a seed always gives the same history.

import type { Excuse } from '../exemptions.ts'
import type { Situation, SituationCounts } from '../model/findings.ts'
import { drain } from './drain.ts'
import { EventQueue } from './event-queue.ts'
import { Random } from './random.ts'
import { Trace } from './trace.ts'

/** The process that an event belongs to. It can be paused, and runs no events after its end. */
export class Owner {
  readonly name: string
  readonly number: number
  isAlive = true
  isPaused = false
  /** When its last pause ended. */
  resumedMs = Number.NEGATIVE_INFINITY
  readonly parked: ScheduledEvent[] = []
  readonly #mourners = new Set<() => void>()

  constructor(name: string, number: number) {
    this.name = name
    this.number = number
  }

  die(): void {
    if (!this.isAlive) return
    this.isAlive = false
    for (const mourner of this.#mourners) mourner()
    this.#mourners.clear()
  }

  /** Runs a function when the process ends. The returned function cancels this. */
  whenDead(run: () => void): () => void {
    if (this.isAlive) this.#mourners.add(run)
    else run()
    return () => this.#mourners.delete(run)
  }
}

export interface ScheduledEvent {
  atMs: number
  sequence: number
  readonly owner: Owner
  readonly run: () => void
  isCancelled: boolean
}

export interface Violation {
  readonly invariant: string
  readonly message: string
  readonly atMs: number
  readonly event: number
}

/** Beyond this, time would stand still for good. On a real machine, the process would take a whole core. */
const maxEventsAtOnce = 200_000
/** Several times as many as the longest history has. A flood of messages would otherwise look like a slow run. */
const maxEvents = 5_000_000

export class World {
  readonly seed: number
  readonly trace: Trace
  /** Owner of the events that belong to no process. It never ends. */
  readonly nature = new Owner('', 0)
  /**
   * True milliseconds per simulated one. At a higher pace, the clocks run faster than networks, disks and faults. So a
   * history with the same number of events lasts long enough for the fixed times of sessions.
   */
  readonly pace: number
  nowMs = 0
  /** The owner of the event in progress, and of the promise reactions that follow it. */
  running = this.nature
  #lastTimedEvent = 0
  /** Total time for which all machines were suspended. No event ran in that time, but the clocks went on. */
  suspendedMs = 0
  events = 0
  violation: Violation | null = null
  /** Says whether an invariant still applies. See disks/aftermath.ts. */
  applies: (invariant: string) => boolean = () => true
  readonly situations: SituationCounts = {}
  readonly excuses = new Set<Excuse>()
  readonly #queue = new EventQueue<ScheduledEvent>()
  #soon: ScheduledEvent[] = []
  #soonHead = 0
  #sequence = 0

  constructor(seed: number, listener: ((line: string) => void) | null, pace = 1) {
    this.seed = seed
    this.pace = pace
    this.trace = new Trace(listener)
  }

  /** What a perfect clock shows. */
  get trueMs(): number {
    return this.nowMs * this.pace + this.suspendedMs
  }

  random(purpose: string): Random {
    return new Random(this.seed, purpose)
  }

  after(owner: Owner, delayMs: number, run: () => void): ScheduledEvent {
    return this.at(owner, this.nowMs + delayMs, run)
  }

  at(owner: Owner, atMs: number, run: () => void): ScheduledEvent {
    const event = { atMs, sequence: ++this.#sequence, owner, run, isCancelled: false }
    this.#queue.push(event)
    return event
  }

  /** Runs at the current time, after the event in progress and all earlier calls of `soon`. */
  soon(owner: Owner, run: () => void): void {
    this.#soon.push({ atMs: this.nowMs, sequence: ++this.#sequence, owner, run, isCancelled: false })
  }

  pause(owner: Owner): void {
    owner.isPaused = true
  }

  /** Runs all events that were due during the pause, in their order. */
  resume(owner: Owner): void {
    if (owner.isPaused) owner.resumedMs = this.nowMs
    owner.isPaused = false
    for (const event of owner.parked) {
      event.atMs = this.nowMs
      event.sequence = ++this.#sequence
      this.#queue.push(event)
    }
    owner.parked.length = 0
  }

  /** Keeps only the first violation, because the others may follow from it. */
  violated(invariant: string, message: string): void {
    if (this.violation !== null || !this.applies(invariant)) return
    this.violation = { invariant, message, atMs: this.nowMs * this.pace, event: this.events }
    this.tell('', `VIOLATED ${invariant}: ${message}`)
  }

  /** Notes that an exemption touches this run. Returns true, so that it can end the condition of the exemption. */
  excuse(name: Excuse): true {
    if (!this.excuses.has(name)) this.tell('', `EXCUSED ${name}`)
    this.excuses.add(name)
    return true
  }

  reached(situation: Situation): void {
    this.situations[situation] = (this.situations[situation] ?? 0) + 1
  }

  tell(who: string, what: string): void {
    if (this.trace.isTold) this.trace.tell(this.nowMs * this.pace, who, what)
  }

  /** Runs until `untilMs`, until `isOver` returns true, or until a violation. Must be called from a macrotask. */
  run(untilMs: number, isOver: () => boolean): void {
    while (this.violation === null) {
      const event = this.#next(untilMs)
      if (event === null) {
        this.nowMs = untilMs
        return
      }
      if (event.isCancelled || !event.owner.isAlive) continue
      if (event.owner.isPaused) {
        event.owner.parked.push(event)
        continue
      }
      if (++this.events > maxEvents) this.violated('a history ends', `${maxEvents} events have run`)
      this.trace.mix((this.nowMs * 1000) | 0)
      this.trace.mix(event.owner.number)
      this.running = event.owner
      try {
        event.run()
        drain()
      } catch (error) {
        this.violated(
          'nothing throws',
          `${event.owner.name} threw ${error instanceof Error ? error.stack : String(error)}`,
        )
      }
      this.running = this.nature
      if (isOver()) return
    }
  }

  #next(untilMs: number): ScheduledEvent | null {
    if (this.#soonHead < this.#soon.length) {
      if (this.events - this.#lastTimedEvent > maxEventsAtOnce)
        this.violated('no process spins', `${maxEventsAtOnce} events have followed each other without a pause`)
      const event = this.#soon[this.#soonHead++] as ScheduledEvent
      if (this.#soonHead === this.#soon.length) {
        this.#soon = []
        this.#soonHead = 0
      }
      return event
    }
    const first = this.#queue.peek()
    if (first === undefined || first.atMs > untilMs) return null
    this.#queue.pop()
    this.#lastTimedEvent = this.events
    this.nowMs = first.atMs
    return first
  }
}

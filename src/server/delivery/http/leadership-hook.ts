// Tells the application which node leads, without delaying its commands. It sends one event at a time and repeats it
// until the application acknowledges it. A newer event replaces an older one. Invariants: An application that may have
// received `acquired` receives `lost`, also from the next process if this one is killed. And `acquired` is sent only
// right after delivery found that the application has all committed commands. Otherwise an application that was
// restarted could lead with an old state.

import { atMost } from '../../../common/timeout.ts'
import { messageOf } from '../../base/errors.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { Clock } from '../../node/ports.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { AppHeaders } from '../hooks.ts'
import type { Logger } from '../shared/logger.ts'
import { Obstacle } from '../shared/obstacle.ts'
import { type EventOutcome, judgeEventAnswer } from './answers.ts'
import { HookClient } from './hook-client.ts'
import { unanswered } from './no-answer.ts'
import type { WebhookSigner } from './webhook-signature.ts'

/**
 * `acquired`: this node leads. `lost`: this node no longer leads. `changed`: another node leads, or no leader is known.
 */
export interface LeadershipEvent {
  readonly event: 'acquired' | 'lost' | 'changed'
  readonly leader: { readonly id: NodeId } | null
  readonly term: number
}

/**
 * Keeps the term of the last `acquired` that has no acknowledged `lost`, across restarts of this process. 0: there is
 * none.
 */
export interface AcquiredStore {
  load(): number
  /** Resolves when the term is durable. */
  save(term: number): Promise<void>
}

export interface LeadershipHookOptions {
  /** APP_URL: http or https, with or without a path. */
  readonly url: string
  readonly clock: Pick<Clock, 'after' | 'unixMs'>
  readonly random: () => number
  readonly timeoutMs: number
  readonly signer: WebhookSigner | null
  readonly headers?: AppHeaders | undefined
  readonly acquired: AcquiredStore
  /** The newest term that this node knew when it started. */
  readonly startTerm: number
  /** Checks whether the application has all committed commands, and calls `repeat` when it does. */
  readonly recheck: () => void
  readonly logger: Logger
}

interface Message {
  readonly event: LeadershipEvent['event']
  readonly leader: NodeId | null
  readonly term: number
  /** Identifies the message in its signature. A message that is sent again keeps its name. */
  readonly name: string
}

const maxResponseBytes = 64 * 1024
/**
 * Pause after the application answered that it does not have the hook. A newer version of the application may have it.
 */
const notOfferedRetryMs = 10 * 60 * 1000
/** Limit for sending the last events at a stop. */
const closeTimeoutMs = 1000

export class LeadershipHook {
  readonly #options: LeadershipHookOptions
  readonly #client: HookClient
  readonly #path: string
  readonly #obstacle: Obstacle
  /** The newest event about the current leader, with the type `acquired` or `changed`. Null until a leader is known. */
  #current: Message | null = null
  /** What the application knows. Null when this is unknown. */
  #known: Message | null = null
  /**
   * Term of the last `acquired`, if the application may have received it and has not acknowledged a later `lost`.
   * Otherwise 0.
   */
  #acquiredTerm: number
  /** A `lost` that must be sent before `#current`. */
  #lost: Message | null = null
  /** Number of calls of `repeat`. */
  #refills = 0
  /**
   * `refilled`: `repeat` was just called, so `acquired` may be sent. `paused`: nothing is sent until a timer ends the
   * pause.
   */
  #state: 'open' | 'refilled' | 'paused' | 'closing' = 'open'
  readonly #sleeper: Sleeper
  readonly #running: Promise<void>

  constructor(options: LeadershipHookOptions) {
    const { url, clock, timeoutMs, signer, headers } = options
    const { origin, pathname } = new URL(url)
    this.#options = options
    this.#path = `${pathname.replace(/\/+$/, '')}/leadership`
    this.#client = new HookClient({ origin, clock, timeoutMs, maxResponseBytes, signer, headers })
    this.#obstacle = new Obstacle({ ...options, activity: 'leadership' })
    this.#sleeper = new Sleeper(clock)
    this.#acquiredTerm = options.acquired.load()
    // The last process was killed while its node led. The application may have heard of later terms since, and the
    // fencing token must not decrease.
    const term = Math.max(this.#acquiredTerm, options.startTerm)
    if (this.#acquiredTerm > 0) this.#lost = this.#message({ event: 'lost', leader: null, term })
    this.#running = this.#run()
  }

  tell({ event, leader, term }: LeadershipEvent): void {
    const about = { leader: leader?.id ?? null, term }
    if (event === 'lost' && this.#acquiredTerm > 0) this.#lost = this.#message({ event, ...about })
    this.#current = this.#message({ event: event === 'acquired' ? event : 'changed', ...about })
    this.#sleeper.wake()
  }

  /**
   * Call it when the application has all committed commands. Sends the current event again, because the application may
   * have been restarted.
   */
  repeat(): void {
    if (this.#state === 'closing') return
    this.#refills++
    this.#remind()
    this.#obstacle.stopTimer()
    this.#state = 'refilled'
    this.#sleeper.wake()
  }

  /** Sends the remaining events first, if the application answers soon. */
  async close(): Promise<void> {
    this.#state = 'closing'
    this.#obstacle.stopTimer()
    this.#sleeper.wake()
    await atMost(closeTimeoutMs, this.#running, this.#options.clock)
    await this.#client.close()
  }

  async #run(): Promise<void> {
    while (true) {
      const message = this.#next()
      if (message !== null && this.#maySend(message)) {
        // There may be a newer message after the save.
        if (message.event === 'acquired' && message.term !== this.#acquiredTerm) await this.#remember(message.term)
        else await this.#send(message)
      } else if (this.#state === 'closing') {
        return
      } else {
        const woken = this.#sleeper.sleep()
        if (message?.event === 'acquired' && this.#state === 'open') this.#options.recheck()
        await woken
      }
    }
  }

  #next(): Message | null {
    if (this.#lost !== null || this.#current === null) return this.#lost
    return isSame(this.#current, this.#known) ? null : this.#current
  }

  #maySend({ event }: Message): boolean {
    return this.#state === 'refilled' || (this.#state !== 'paused' && event !== 'acquired')
  }

  async #send(message: Message): Promise<void> {
    this.#useRefill()
    const refills = this.#refills
    // The application may receive this message even if its acknowledgement is lost.
    this.#known = null
    const outcome = await this.#request(message)
    this.#useRefill()
    switch (outcome.type) {
      case 'acknowledged':
        this.#obstacle.overcome()
        this.#acknowledge(message)
        if (this.#refills > refills) this.#remind()
        if (message.event === 'lost') await this.#remember(0)
        break
      case 'not-offered':
        this.#obstacle.overcome()
        // An application without the hook has never received `acquired`.
        this.#lost = null
        this.#pause(notOfferedRetryMs)
        await this.#remember(0)
        break
      case 'failed':
        this.#obstacle.meet(outcome.kind, `Cannot tell the application which node leads: ${outcome.reason}`)
        this.#pause(outcome.retryAfterMs)
        break
      default:
        outcome satisfies never
    }
  }

  async #remember(term: number): Promise<void> {
    if (term === this.#acquiredTerm) return
    this.#acquiredTerm = term
    try {
      await this.#options.acquired.save(term)
    } catch (error) {
      const sentence = `Cannot save that the application ${term === 0 ? 'knows that it lost' : 'acquires'} leadership: ${messageOf(error)}`
      this.#options.logger.warn({ event: 'leadership-unsaved' }, sentence)
    }
  }

  async #request({ event, leader, term, name }: Message): Promise<EventOutcome> {
    // The term rises with each leader, so a resource can use it to fence off older leaders.
    const body = Buffer.from(JSON.stringify({ event, leader, term, fencingToken: term }))
    try {
      const answer = await this.#client.request({ method: 'POST', path: this.#path, name, body })
      return judgeEventAnswer(answer, this.#options.clock.unixMs())
    } catch (error) {
      return unanswered(error)
    }
  }

  #pause(retryAfterMs: number | null): void {
    if (this.#state === 'closing') {
      this.#lost = null
      this.#known = this.#current
      return
    }
    this.#state = 'paused'
    this.#obstacle.retry(retryAfterMs, () => {
      this.#state = 'open'
      this.#sleeper.wake()
    })
  }

  #useRefill(): void {
    if (this.#state === 'refilled') this.#state = 'open'
  }

  #acknowledge(message: Message): void {
    // A `lost` also names the new leader, so the `changed` with the same leader need not follow.
    this.#known = message.event === 'lost' ? { ...message, event: 'changed' } : message
    if (this.#lost === message) this.#lost = null
  }

  /** Sends the current event again, as a new message. */
  #remind(): void {
    if (this.#current !== null && this.#next() === null) this.#current = this.#message(this.#current)
    this.#known = null
  }

  #message({ event, leader, term }: Omit<Message, 'name'>): Message {
    const moment = this.#options.signer?.moment() ?? 0
    return { event, leader, term, name: `leadership-${term}-${moment}` }
  }
}

function isSame(message: Message, other: Message | null): boolean {
  return message.event === other?.event && message.leader === other.leader && message.term === other.term
}

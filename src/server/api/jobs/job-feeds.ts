// Keeps the recent events of each queue or job that has listeners, in a buffer called a feed. Its listeners share the
// feed, each at its own position, so a slow one needs no copy. Without listeners, a feed is soon dropped.

import { randomBytes } from 'node:crypto'
import { pushAll } from '../../../common/lists.ts'
import type { Node } from '../../node/contract.ts'
import type { Job } from '../../store/jobs/job.ts'
import type { JobChange, Publication } from '../../store/jobs/queues.ts'
import type { StoreView } from '../../store/store.ts'
import type { ErrorLog } from '../http/error-log.ts'
import { eventText, portionBytes } from '../http/event-stream.ts'
import { guarded } from '../http/guarded.ts'
import { eventsOf, jobEventJson } from './job-events.ts'

/**
 * How long a feed is kept after its last listener has left. A client that reconnects within this time misses nothing.
 */
const lingerMs = 60_000
/** Limit on the memory for the events of all feeds together. */
const maxKeptBytes = 16 * 1024 * 1024
const eventOverheadBytes = 128
/**
 * Limit on feeds without listeners. Clients that come and go quickly, each for another job, must not fill the memory.
 */
const maxLingering = 2048
/** Interval of the check whether a snapshot has replaced the store. The node reports no changes in that case. */
const checkStoreMs = 500

/** The events of one queue, or of one job. A position is the feed's name and the number of events before it. */
export class Feed {
  listeners = 0
  sizeBytes = 0
  /** The last internal error that may have lost an event. It ends the streams that joined this feed before it. */
  failure: { readonly error: unknown } | null = null
  /**
   * The feed's random name, which is part of each position (event id). So a client's position is invalid on another
   * node, after a restart, or after the feed has missed events.
   */
  #name = newName()
  #dropped = 0
  #events: string[] = []
  readonly #waiting = new Set<() => void>()

  /** The position after the last event. */
  get end(): string {
    return this.#positionAt(this.#events.length)
  }

  /** Returns the text of the next events after `position`, and the new position. Null for an unknown position. */
  after(position: string): { readonly text: string; readonly position: string } | null {
    const [, name, count] = /^(\w+)-(\d{1,15})$/.exec(position) ?? []
    let at = Number(count) - this.#dropped
    if (name !== this.#name || at < 0 || at > this.#events.length) return null
    let text = ''
    while (at < this.#events.length && text.length < portionBytes) text += this.#events[at++]
    return { text, position: this.#positionAt(at) }
  }

  /** Resolves when the feed gets an event or restarts, after `waitMs`, or when the signal aborts. */
  changed(waitMs: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer)
        signal.removeEventListener('abort', wake)
        this.#waiting.delete(wake)
        resolve()
      }
      const timer = setTimeout(wake, waitMs)
      signal.addEventListener('abort', wake)
      this.#waiting.add(wake)
    })
  }

  /** Appends an event, and wakes the streams that wait for one. */
  add(type: string, json: string): void {
    const event = eventText(type, json, this.#positionAt(this.#events.length + 1))
    this.#events.push(event)
    this.sizeBytes += bytesOf(event)
    for (const wake of this.#waiting) wake()
  }

  dropOlderHalf(): void {
    const dropped = this.#events.splice(0, Math.ceil(this.#events.length / 2))
    this.#dropped += dropped.length
    for (const event of dropped) this.sizeBytes -= bytesOf(event)
  }

  /** Forgets all events and positions. */
  restart(): void {
    this.#name = newName()
    this.#events = []
    this.sizeBytes = 0
    for (const wake of this.#waiting) wake()
  }

  /** Returns the position (event id) that follows the first `at` kept events. */
  #positionAt(at: number): string {
    return `${this.#name}-${this.#dropped + at}`
  }
}

interface WatchedQueue {
  /** The queue's feeds by job id. The key null has the feed of the whole queue. */
  readonly feeds: Map<string | null, Feed>
  readonly stop: () => void
}

/** Keeps a buffer of recent events (a feed) for each queue or job that clients stream. */
export class JobFeeds {
  readonly #node: Pick<Node, 'store' | 'watchJobs'>
  readonly #errors: Pick<ErrorLog, 'failed'>
  readonly #queues = new Map<string, WatchedQueue>()
  /** Feeds without listeners, oldest first. */
  readonly #lingering = new Map<Feed, { readonly timer: NodeJS.Timeout; readonly close: () => void }>()
  /** The queues that the log entry at `#drainedAtIndex` has emptied, and whose listeners have not been told yet. */
  readonly #drained = new Set<string>()
  #drainedAtIndex = 0
  #sizeBytes = 0
  /** The store whose changes the feeds hold. Null without feeds. */
  #watched: { store: StoreView; readonly timer: NodeJS.Timeout } | null = null

  constructor(node: Pick<Node, 'store' | 'watchJobs'>, errors: Pick<ErrorLog, 'failed'>) {
    this.#node = node
    this.#errors = errors
  }

  /**
   * Adds a listener to the feed of a queue or a job, and returns the feed. The listener is removed when `left` aborts,
   * so that signal must not be aborted yet.
   */
  join(queue: string, job: string | null, left: AbortSignal): Feed {
    this.#restartIfStoreReplaced()
    const { feeds } = this.#queues.get(queue) ?? this.#watch(queue)
    const feed = feeds.getOrInsertComputed(job, () => new Feed())
    feed.listeners++
    this.#endLingering(feed)
    const fail = (error: unknown) => this.#fail([feed], error)
    const leave = () => {
      if (--feed.listeners > 0) return
      const close = guarded(() => this.#close(queue, job, feed), fail)
      this.#lingering.set(feed, { timer: setTimeout(close, lingerMs).unref(), close })
      if (this.#lingering.size > maxLingering) this.#lingering.values().next().value?.close()
    }
    left.addEventListener('abort', guarded(leave, fail))
    return feed
  }

  /** Subscribes to a queue's changes, and starts the timer that notices when a snapshot replaces the store. */
  #watch(queue: string): WatchedQueue {
    const feeds: WatchedQueue['feeds'] = new Map()
    const stop = this.#node.watchJobs(
      queue,
      (job, change) => {
        try {
          this.#record(feeds, job, change)
        } catch (error) {
          this.#fail([feeds.get(null), feeds.get(job.id)], error)
        }
      },
      guarded(
        (publication) => this.#publish(feeds.get(null), publication),
        (error) => this.#fail([feeds.get(null)], error),
      ),
    )
    const watched = { feeds, stop }
    this.#queues.set(queue, watched)
    this.#watched ??= {
      store: this.#node.store,
      timer: setInterval(
        this.#forAll(() => this.#restartIfStoreReplaced()),
        checkStoreMs,
      ).unref(),
    }
    return watched
  }

  /** Adds the events for a job's change to the feed of its queue and to the feed of the job. */
  #record(feeds: WatchedQueue['feeds'], job: Job, change: JobChange): void {
    this.#restartIfStoreReplaced()
    if (change.index !== this.#drainedAtIndex) this.#tellDrained()
    if (!change.isIdle) this.#drained.delete(change.queue)
    const concerned = [feeds.get(null), feeds.get(job.id)].filter((feed) => feed !== undefined)
    const events = concerned.length === 0 ? [] : eventsOf(change)
    if (events.length === 0) return
    const isGone = this.#node.store.queues.get(change.queue)?.jobs.get(job.id) === undefined
    const json = jobEventJson(change.queue, job, change.old, isGone)
    if (change.isIdle && (events.includes('done') || events.includes('failed'))) this.#noteDrained(change)
    for (const feed of concerned) {
      this.#resize(feed, () => {
        for (const type of events) feed.add(type, json)
      })
    }
    this.#keepLimit()
  }

  /** Adds what a transaction has sent with `publish` to the queue's feed, if the queue has one. */
  #publish(feed: Feed | undefined, { event, json }: Publication): void {
    this.#restartIfStoreReplaced()
    if (feed === undefined) return
    this.#resize(feed, () => feed.add('published', `{"event":${JSON.stringify(event)},"data":${json}}`))
    this.#keepLimit()
  }

  /**
   * Drops old events until all feeds fit into `maxKeptBytes`. The largest feed loses them, so a busy feed does not
   * displace the others.
   */
  #keepLimit(): void {
    while (this.#sizeBytes > maxKeptBytes) {
      const largest = this.#allFeeds().reduce((a, b) => (b.sizeBytes > a.sizeBytes ? b : a))
      this.#resize(largest, () => largest.dropOlderHalf())
    }
  }

  /**
   * Plans the event `drained`. It is sent after the whole log entry is applied, because a later change in that entry
   * may add a job.
   */
  #noteDrained({ queue, index }: JobChange): void {
    if (this.#drained.size === 0) queueMicrotask(this.#forAll(() => this.#tellDrained()))
    this.#drained.add(queue)
    this.#drainedAtIndex = index
  }

  /** Adds the event `drained` to the feed of each queue that has run out of waiting and running jobs. */
  #tellDrained(): void {
    if (this.#drained.size === 0) return
    for (const queue of this.#drained) {
      const feed = this.#queues.get(queue)?.feeds.get(null)
      if (feed !== undefined) this.#resize(feed, () => feed.add('drained', JSON.stringify({ queue })))
    }
    this.#drained.clear()
  }

  #restartIfStoreReplaced(): void {
    if (this.#watched === null || this.#watched.store === this.#node.store) return
    this.#watched.store = this.#node.store
    for (const feed of this.#allFeeds()) this.#resize(feed, () => feed.restart())
  }

  /** Wraps `run` so that an error in it ends the streams of all feeds, and does not stop the node. */
  #forAll(run: () => void): () => void {
    return guarded(run, (error) => {
      this.#drained.clear()
      this.#fail(this.#allFeeds(), error)
    })
  }

  /**
   * Ends the streams of these feeds after a bug. A client that reconnects gets `reset`, because its position is lost.
   */
  #fail(feeds: readonly (Feed | undefined)[], error: unknown): void {
    this.#errors.failed('A feed of job events', error)
    for (const feed of feeds) {
      if (feed === undefined) continue
      feed.failure = { error }
      this.#resize(feed, () => feed.restart())
    }
  }

  /** Deletes a feed without listeners. The queue's subscription and the timer stop when no feed needs them. */
  #close(queue: string, job: string | null, feed: Feed): void {
    const { feeds, stop } = this.#queues.get(queue) as WatchedQueue
    this.#endLingering(feed)
    this.#sizeBytes -= feed.sizeBytes
    feeds.delete(job)
    if (feeds.size > 0) return
    stop()
    this.#queues.delete(queue)
    if (this.#queues.size > 0) return
    clearInterval(this.#watched?.timer)
    this.#watched = null
  }

  /** Cancels the timer that would delete this feed for lack of listeners. */
  #endLingering(feed: Feed): void {
    clearTimeout(this.#lingering.get(feed)?.timer)
    this.#lingering.delete(feed)
  }

  /** Runs `change` on a feed, and updates the total size of all feeds. */
  #resize(feed: Feed, change: () => void): void {
    this.#sizeBytes -= feed.sizeBytes
    change()
    this.#sizeBytes += feed.sizeBytes
  }

  #allFeeds(): readonly Feed[] {
    const all: Feed[] = []
    for (const { feeds } of this.#queues.values()) pushAll(all, feeds.values())
    return all
  }
}

/** Returns a random name for a feed, which makes the event ids of other feeds invalid in it. */
function newName(): string {
  return randomBytes(6).toString('hex')
}

/** Estimates the memory that an event takes, at two bytes per character. */
function bytesOf(event: string): number {
  return eventOverheadBytes + 2 * event.length
}

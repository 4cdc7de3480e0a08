// Brings committed entries to the two readers of the log, the store and the application, and tells waiting requests how
// far each reader is.

import { assert } from '../../raft/assert.ts'
import { type Entry, isCommand, type NodeId } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import type { StoreResult } from '../../store/store.ts'
import type { SnapshotTaker } from '../disk/snapshot-taker.ts'
import type { Events } from '../members/events.ts'
import type { DeliveryAttempt, DeliveryEvents, ListenerEvents } from '../ports.ts'
import type { Reads } from '../reads/reads.ts'
import type { CoreWith } from '../shared/core.ts'
import { Deliveries } from '../shared/deliveries.ts'
import type { Lags } from '../shared/lag.ts'
import type { Symptoms } from '../shared/symptoms.ts'
import type { Proposals } from '../writes/proposals.ts'
import type { Routing } from '../writes/routing.ts'

type Uses = CoreWith<
  'brokenParts' | 'configurations' | 'connectedMembers' | 'gate' | 'guard' | 'raft' | 'schedule' | 'state' | 'store',
  'clock' | 'delivery' | 'listener' | 'observer' | 'storage' | 'transport'
>

interface Neighbours {
  readonly proposals: Proposals
  readonly routing: Routing
  readonly reads: Reads
  readonly events: Events
  readonly snapshotTaker: SnapshotTaker
  readonly lags: Lags
  readonly listeners: { storeLoaded(): void; deliverThrough(index: number): void }
  readonly symptoms: Symptoms
}

/** Passes committed entries to the store and the application, and wakes the requests that wait for either of them. */
export class Readers implements DeliveryEvents, ListenerEvents {
  readonly deliveries = new Deliveries()
  readonly #core: Uses
  readonly #proposals: Proposals
  readonly #routing: Routing
  readonly #reads: Reads
  readonly #events: Events
  readonly #snapshotTaker: SnapshotTaker
  readonly #lags: Lags
  readonly #listeners: Neighbours['listeners']
  readonly #symptoms: Symptoms
  #commitIndex: number
  /** The last index that was passed to delivery. */
  #deliverableIndex = 0
  #catchUp: 'due' | 'asking' | 'done' = 'due'
  /**
   * Number of times that `interrupt` has demanded a new catch-up with the leader. A read barrier that began under a
   * lower number is outdated, and does not let delivery continue.
   */
  #interruptions = 0
  #leader: NodeId | null = null
  #term = 0

  constructor(core: Uses, { proposals, routing, reads, events, snapshotTaker, lags, listeners, symptoms }: Neighbours) {
    this.#core = core
    this.#proposals = proposals
    this.#routing = routing
    this.#reads = reads
    this.#events = events
    this.#snapshotTaker = snapshotTaker
    this.#lags = lags
    this.#listeners = listeners
    this.#symptoms = symptoms
    this.#commitIndex = core.raft.commitIndex
  }

  /**
   * Records that everything through this index is committed. Returns the new entries in memory, or null if none is new.
   */
  takeCommitted(commitIndex: number, nowMs: number): readonly Entry[] | null {
    if (commitIndex <= this.#commitIndex) return null
    const { raft, options } = this.#core
    const from = this.#commitIndex + 1
    this.#commitIndex = commitIndex
    if (this.#core.configurations.committedIndex >= from) this.#followCommittedMembers()
    // Mark the pending proposals as committed now, while their entries are still in memory. Only entries from before
    // this node started can be missing, and no proposal waits for those.
    const entries =
      raft.cachedEntries(from, commitIndex, Number.POSITIVE_INFINITY) ?? this.#cachedTail(from, commitIndex)
    const { count, oldestArrivalMs } = this.#proposals.markCommitted(entries, nowMs)
    if (count > 0) {
      options.observer.event({ type: 'committed', proposals: count, latencyMs: nowMs - oldestArrivalMs })
    }
    return entries
  }

  /**
   * Moves the commit index to the end of the leader's snapshot. Tells the pending proposals, because this node cannot
   * see whether the snapshot covers their entries.
   */
  jumpTo({ lastIncluded: { index, term } }: SnapshotMetadata, nowMs: number): void {
    this.#proposals.installed(term, nowMs)
    this.#commitIndex = index
  }

  // Events from the store

  /**
   * Called when the store has applied these entries. Gives proposals their results, and continues delivery and reads.
   */
  storeApplied(entries: readonly Entry[], results: readonly (StoreResult | null)[]): void {
    const { store, options } = this.#core
    const nowMs = options.clock.monotonicMs()
    this.#routing.endBatch(entries)
    this.#snapshotTaker.count(entries)
    // Without an application, a command is done when the store has applied its entry.
    const answers = options.delivery === null ? results : results.map((result) => result ?? undefined)
    this.#proposals.giveResults(entries, answers, nowMs)
    for (const result of results) {
      if (result !== null && 'skippedIndex' in result) this.#proposals.skipped(result.skippedIndex)
    }
    // Until this node has caught up, delivery waits, because the cluster may have skipped a command. Entries without
    // commands need not wait. Otherwise a member without a majority could take no snapshot after an election, because a
    // snapshot waits until delivery reaches its index.
    if (entries[0]?.index === this.#deliverableIndex + 1 && !entries.some(isCommand))
      this.#deliverThrough(store.appliedIndex)
    this.#followStore()
  }

  /** Call it after the store was replaced by the store in the leader's snapshot. */
  storeInstalled(): void {
    const { store, options } = this.#core
    const nowMs = options.clock.monotonicMs()
    this.#proposals.answersLost('store', store.appliedIndex, 'a snapshot has replaced its entry', nowMs)
    options.delivery?.installed()
    this.#listeners.storeLoaded()
    this.#followStore()
  }

  /** Continues delivery, reads and writes that wait for the store. Call it when the store advances or has caught up. */
  #followStore(): void {
    const { store, options } = this.#core
    const { delivery } = options
    if (this.isCaughtUp) this.#deliverThrough(store.appliedIndex)
    this.#reads.release('store')
    if (delivery === null) {
      this.#reads.release('application')
      this.#events.updateLeadership()
    }
    if (this.#routing.isWaiting) this.#core.schedule()
  }

  /** Lets the application or the listener get the commands through this index. */
  #deliverThrough(index: number): void {
    this.#deliverableIndex = index
    this.#core.options.delivery?.commit(index)
    this.#listeners.deliverThrough(index)
  }

  // Catching up. After a start, a lost connection or a change of leader, delivery waits until the store has applied
  // everything that was committed by then. The cluster may have skipped a command in the meantime, and this node's
  // application must not receive it.

  /** Whether the store has caught up with the leader since the last start, lost connection or change of leader. */
  get isCaughtUp(): boolean {
    return this.#catchUp === 'done'
  }

  /** Makes delivery wait for another catch-up, because entries may now be committed without this node's knowledge. */
  interrupt(): void {
    this.#interruptions++
    this.#catchUp = 'due'
  }

  /**
   * Starts a read barrier if this node must catch up before it delivers commands. Called in each turn of the node's
   * loop.
   */
  catchUp(): void {
    const { leader, currentTerm: term } = this.#core.raft
    if (leader !== this.#leader || term !== this.#term) this.interrupt()
    this.#leader = leader
    this.#term = term
    // Ask only when a leader is known. Otherwise each new term of a long outage would add another waiting read.
    if (this.#catchUp !== 'due' || leader === null) return
    this.#catchUp = 'asking'
    const interruptions = this.#interruptions
    const become = (state: 'due' | 'done') => {
      if (interruptions === this.#interruptions) this.#catchUp = state
    }
    this.#reads.barrier('store', Number.POSITIVE_INFINITY, 'read-index').then(
      () => {
        this.#core.gate.mayBeOutdated = false
        become('done')
        if (this.isCaughtUp) this.#core.guard(() => this.#followStore())
      },
      // Retry after a delay: too many reads may be waiting, and an immediate retry would keep the node busy.
      () => {
        const { clock, raft } = this.#core.options
        if (this.#core.state !== 'running') return
        clock.after(raft.heartbeatIntervalMs, () => {
          become('due')
          this.#core.schedule()
        })
      },
    )
  }

  // Events from the application and the listener: see DeliveryEvents and ListenerEvents.

  /** Called when the application has applied these commands. Answers the writes and reads that wait for them. */
  applied(appliedIndex: number, entries: readonly Entry[], results: readonly string[] | null): void {
    const { options } = this.#core
    this.#core.guard(() => {
      const nowMs = options.clock.monotonicMs()
      // Update leadership before the clients get their answers, so that the application learns first that it leads.
      this.#events.updateLeadership()
      if (results !== null) this.#proposals.giveResults(entries, results, nowMs)
      else
        this.#proposals.answersLost('application', appliedIndex, 'no usable answer of the application arrived', nowMs)
      this.#reads.release('application')
      if (entries.length > 0) options.observer.event({ type: 'applied', commands: entries.length })
    })
  }

  /** Called when the application has lost commands, which are then delivered again. */
  rewound(): void {
    const { options } = this.#core
    this.#core.guard(() => {
      this.#lags.rewound(options.clock.monotonicMs())
      this.#events.updateLeadership()
    })
  }

  /** Called when a snapshot has restored the application. The results of the commands in the snapshot are unknown. */
  restored(appliedIndex: number): void {
    const { options } = this.#core
    this.#core.guard(() => {
      const nowMs = options.clock.monotonicMs()
      this.#proposals.answersLost('application', appliedIndex, 'the application was restored from a snapshot', nowMs)
      this.#reads.release('application')
      this.#events.updateLeadership()
    })
  }

  /** Called when delivery has learned earlier results from a snapshot. Waiting proposals look for theirs again. */
  resultsLearned(): void {
    const { options } = this.#core
    this.#core.guard(() => this.#proposals.lookUp(options.clock.monotonicMs()))
  }

  /** Called when the listener's progress or health may have changed. Continues the calls with `wait=delivered`. */
  listenerMoved(): void {
    this.#core.guard(() => {
      if (this.#proposals.hasLookups) this.#proposals.lookUp(this.#core.options.clock.monotonicMs())
      this.#reads.releaseDelivered()
    })
  }

  /** Records an attempt to deliver commands, for the status and the metrics. */
  answered(attempt: DeliveryAttempt): void {
    const { clock, listener, observer } = this.#core.options
    const { outcome, durationMs, error, commands } = attempt
    const remember = () => {
      this.deliveries.add(attempt, clock.unixMs())
      if (outcome !== 'elsewhere') this.#symptoms.delivered(error)
    }
    this.#core.brokenParts.run(listener ? 'status.listener' : 'status.application', remember, 'answered')
    observer.event({ type: 'answered', outcome, durationMs })
    if (listener && outcome === 'applied') observer.event({ type: 'applied', commands })
  }

  /**
   * Returns the entries through `commitIndex` that are still in memory. Only entries from before this node started can
   * be missing, and no pending proposal waits for those.
   */
  #cachedTail(from: number, commitIndex: number): readonly Entry[] {
    const { raft, options } = this.#core
    assert(
      from <= options.storage.recovered.lastIndex,
      () => `Entry ${from} left memory before it was known to be committed`,
    )
    return raft.cachedEntries(raft.log.cachedFrom, commitIndex, Number.POSITIVE_INFINITY) ?? []
  }

  /** Updates the connections after another configuration is committed. */
  #followCommittedMembers(): void {
    const { raft, options } = this.#core
    // After a start, old configurations are committed again one by one. Accept connections from their members at once,
    // so that no member is wrongly told that it was removed.
    if (raft.log.configuration.index > raft.commitIndex) options.transport.setMembers(this.#core.connectedMembers)
    // A removed member stays connected for a moment, so that it gets the answer to its request.
    options.clock.after(options.raft.heartbeatIntervalMs, () => {
      if (this.#core.state !== 'stopped') options.transport.setMembers(this.#core.connectedMembers)
    })
  }
}

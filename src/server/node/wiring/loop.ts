// The main loop of a node. Each iteration passes all waiting inputs to Raft, and then sends, saves and applies the
// results once. So requests that arrive together share one append, one save and one message. The loop also starts and
// stops the node's components.

import { withNames } from '../../raft/configuration.ts'
import type { Work } from '../../raft/work.ts'
import { Core, type NodeOptions, type Turns } from '../shared/core.ts'
import { deliverySource } from './delivery-source.ts'
import { dutiesOf } from './duties.ts'
import { Latency } from './latency.ts'
import { createParts, type Parts } from './parts.ts'
import { PeerEvents } from './peer-events.ts'
import { Ticks } from './ticks.ts'

/** The main loop of a node: passes inputs to Raft, and does the work that Raft returns. */
export class Loop implements Turns {
  readonly core: Core
  readonly parts: Parts
  readonly ticks: Ticks
  readonly #latency: Latency
  readonly #options: NodeOptions

  constructor(options: NodeOptions) {
    this.#options = options
    this.core = new Core(options, this)
    this.parts = createParts(this.core)
    this.ticks = new Ticks(this.core, dutiesOf(this.core, this.parts), this.parts.fetcher)
    this.#latency = new Latency(this.core, this.parts, this.ticks)
  }

  /** The time for which the next tick is planned. */
  get nextTickMs(): number {
    return this.ticks.nextMs
  }

  /** Asks for a tick soon, even if no background task is due. */
  hurry(): void {
    this.ticks.hurry()
    this.core.schedule()
  }

  /** Loads the store from the newest snapshot, then starts command delivery, peer connections and ticks. */
  async start(): Promise<void> {
    const { storage, transport, delivery, observer } = this.#options
    const { raft } = this.core
    const { storeApplier, readers, rivals } = this.parts
    const { index, configuration } = raft.log.configuration
    observer.event({ type: 'configuration', index, configuration })
    this.parts.contacts.update(this.#options.clock.monotonicMs())
    transport.setMembers(this.core.connectedMembers)
    try {
      if (storage.newestSnapshot !== null) await storeApplier.load()
    } catch (error) {
      this.core.fail(error)
    }
    if (this.core.state !== 'new') return
    delivery?.start(deliverySource(this.core, this.parts), readers)
    this.parts.listeners.storeLoaded()
    this.#options.listener?.start(deliverySource(this.core, this.parts), readers)
    await transport.start(new PeerEvents(this.core, this.parts))
    // The node may have been stopped, or have failed, in the meantime.
    if (this.core.state !== 'new') return
    this.core.advanceLife('start')
    rivals.start(this.#options.clock.monotonicMs())
    this.ticks.start(this.#options.clock.monotonicMs())
    this.core.schedule()
  }

  /** Runs one iteration of the loop: passes all waiting inputs to Raft, then sends, saves and applies the results. */
  turn(): void {
    const { raft } = this.core
    if (this.#latency.isStoreDue) this.parts.storeApplier.applyPostponed()
    const nowMs = this.#options.clock.monotonicMs()
    const leaderBefore = raft.leader

    this.#passArrivedInputs(nowMs)
    this.#passOwnInputs(nowMs)

    const work = raft.takeWork()
    this.#send(work)
    this.#save(work, nowMs)
    this.#serveMembers(work, nowMs)
    this.#passToReaders(work, nowMs)

    if (raft.leader !== leaderBefore) this.parts.contacts.update(nowMs)
    this.#updateParts(nowMs)
    if (this.core.state !== 'stopped') this.ticks.plan(nowMs)
  }

  /**
   * Passes to Raft what has happened since the last turn: finished saves, queued inputs, and whether this follower
   * needs prompt commit notices.
   */
  #passArrivedInputs(nowMs: number): void {
    const { raft } = this.core
    const savedId = this.parts.saves.takeSaved()
    if (savedId !== null) raft.step(nowMs, { type: 'saved', id: savedId })
    if (raft.role.name === 'follower' && raft.isPatient !== this.#latency.isPatient(nowMs))
      raft.step(nowMs, { type: 'patience', isPatient: !raft.isPatient })
    for (const input of this.core.takeInputs()) {
      this.ticks.see(input, nowMs)
      this.parts.timeRecorder.see(input)
      if (input.type !== 'receive' || this.parts.forks.admits(input.message)) raft.step(nowMs, input)
    }
  }

  /** Runs this node's due background tasks, and passes its waiting writes and reads to Raft. */
  #passOwnInputs(nowMs: number): void {
    const { timekeeper, routing, timeRecorder, readers, reads } = this.parts
    timekeeper.silenceEarlierSessions(nowMs)
    if (this.ticks.isDue) this.ticks.run(nowMs)
    routing.proposeWaiting(nowMs)
    timeRecorder.recordIfDue(nowMs)
    readers.catchUp()
    const readId = reads.takeQuestion(nowMs)
    if (readId !== null) this.core.raft.step(nowMs, { type: 'readIndex', readId })
  }

  /** Sends the messages that need not wait for a save. */
  #send(work: Work): void {
    const { transport } = this.#options
    for (const { from, reason } of work.impossible) transport.reject(from, reason)
    for (const message of work.send) transport.send(this.parts.forks.withTestimony(message))
  }

  /** Begins the writes to the disk. A message that depends on a save leaves only after that save. */
  #save(work: Work, nowMs: number): void {
    const { storage, observer } = this.#options
    const { saves, installation, readers, storeApplier } = this.parts
    for (const save of work.saves) {
      const durable = saves.begin(save, nowMs)
      if (save.snapshot === null) continue
      const tables = installation.begin()
      readers.jumpTo(save.snapshot, nowMs)
      storeApplier.install(save.snapshot.lastIncluded.index, durable, tables)
    }
    installation.dropDeclined()
    const { commitState } = this.core.raft
    if (commitState !== null) storage.note(commitState, this.core.voters.length === 1)
    if (work.sendAfterSave.length > 0) saves.sendAfter(work.requiredSaveId, work.sendAfterSave)
    if (work.compactThrough !== null) {
      storage.compact(work.compactThrough)
      observer.event({ type: 'compacted', firstIndex: work.compactThrough.index + 1 })
    }
  }

  /** Connects to the members of a new configuration, and gets snapshots and old entries for followers that lag. */
  #serveMembers(work: Work, nowMs: number): void {
    const { transport, storage, observer } = this.#options
    const { snapshots, contacts, reports, events } = this.parts
    for (const snapshot of work.snapshots) snapshots.send(snapshot)
    if (work.configuration !== null) {
      const { index, configuration } = work.configuration
      contacts.update(nowMs)
      transport.setMembers(this.core.connectedMembers)
      reports.prune()
      observer.event({ type: 'configuration', ...work.configuration })
      events.publish({ type: 'membership', index, configuration: withNames(configuration) })
    }
    for (const { to, from, through, maxBytes } of work.loads) {
      storage.read(from, Math.min(through, this.core.raft.log.durableIndex), maxBytes).then(
        (entries) => this.core.enqueue({ type: 'loaded', to, from, entries }),
        (error) => this.core.fail(error),
      )
    }
  }

  /** Passes newly committed entries to the store, and gives each linearizable read the index that it must wait for. */
  #passToReaders(work: Work, nowMs: number): void {
    const { readers, storeApplier, reads } = this.parts
    const committed = readers.takeCommitted(work.commitIndex, nowMs)
    if (this.core.receiver !== null) this.core.raft.delivered(this.#deliveredIndex)
    if (committed !== null) {
      storeApplier.postpone(work.commitIndex, committed)
      // If this iteration of the loop saves entries, apply the committed ones in a later iteration. Saves and messages
      // must start first, because the next commit depends on them. If no client waits on this node, the end of the save
      // or a tick triggers that iteration.
      if (work.saves.length === 0) storeApplier.applyPostponed()
      else if (this.#latency.isStoreUsed(nowMs)) this.core.schedule()
    }
    for (const { readId, index } of work.reads) reads.answered(readId, index)
  }

  /** How far the application has got. Infinity while delivery is blocked, so that no entry waits for it in memory. */
  get #deliveredIndex(): number {
    const { delivery, listener } = this.#options
    if (delivery?.blocked === null) return delivery.appliedIndex
    return listener?.blocked === null ? listener.acknowledgedIndex : Number.POSITIVE_INFINITY
  }

  /** Lets the components that watch Raft's state, such as log fetching and snapshot transfers, react to its changes. */
  #updateParts(nowMs: number): void {
    const { fetcher, relay, snapshots, events } = this.parts
    fetcher.ask(nowMs)
    relay.answer(nowMs)
    this.core.gate.observe()
    snapshots.reconcile()
    events.update()
  }

  /** Transfers leadership, lets requests in progress finish, and closes everything. `graceMs` bounds the wait. */
  async stop(graceMs: number): Promise<void> {
    const { transport, storage, caches } = this.#options
    const { proposals, knownPeers, ownResults } = this.parts
    if (this.core.state === 'running') {
      this.core.advanceLife('begin-stop')
      proposals.refuseQueued()
      await this.#settled(graceMs)
    }
    if (this.core.state === 'stopped') return
    this.core.advanceLife('halt')
    await Promise.allSettled([this.core.receiver?.close()])
    await Promise.allSettled([transport.close(), knownPeers.close(), ownResults.save(), caches?.settled()])
    await Promise.allSettled([storage.close()])
  }

  /**
   * Resolves when every proposal has its answer, and this node has handed over its leadership or has no quorum.
   * Resolves after `graceMs` at the latest.
   */
  async #settled(graceMs: number): Promise<void> {
    const { clock, id: own } = this.#options
    const { raft } = this.core
    const { proposals, usefulLeader, timeRecorder } = this.parts
    const deadlineMs = clock.monotonicMs() + graceMs
    const timeIndex = timeRecorder.record(clock.monotonicMs()) ?? 0
    let to = usefulLeader.successor()
    while (clock.monotonicMs() < deadlineMs && this.core.state === 'stopping') {
      // Request the transfer again in each round, because the successor may die. `to: null` lets a transfer in progress
      // continue.
      this.core.enqueue({ type: 'transferLeadership', to })
      to = null
      // Wait until another node leads. Otherwise this node's application is never told that it lost leadership.
      const leads = this.core.voters.some((id) => id !== own) && raft.reachesQuorum(clock.monotonicMs())
      const isTimeSaved = raft.log.durableIndex >= Math.min(timeIndex, raft.log.lastIndex)
      if (!leads && proposals.size === 0 && isTimeSaved) return
      await new Promise<void>((resolve) => clock.after(this.ticks.intervalMs, resolve))
    }
  }

  /** Called when the node halts. Each request in progress gets an answer now, even if its outcome is unknown. */
  abandon(): void {
    const { snapshots, storeApplier, proposals, reads, membership } = this.parts
    this.ticks.stop()
    snapshots.stop()
    storeApplier.stop()
    proposals.abandon()
    reads.abandon()
    membership.stop()
  }
}

// The loop of a node: inputs → algorithm → (send ∥ save) → the readers of the log. Each turn of the event loop first
// passes all inputs to the algorithm (`raft/`), and then does the resulting work once. So requests that arrive together
// share one append, one save and one message.

import { since } from '../../../common/cluster-version.ts'
import { withNames } from '../../raft/configuration.ts'
import type { Work } from '../../raft/work.ts'
import { Core, type NodeOptions, type Turns } from '../shared/core.ts'
import { deliverySource } from './delivery-source.ts'
import { dutiesOf } from './duties.ts'
import { createParts, type Parts } from './parts.ts'
import { PeerEvents } from './peer-events.ts'
import { Ticks } from './ticks.ts'

export class Loop implements Turns {
  readonly core: Core
  readonly parts: Parts
  readonly ticks: Ticks
  readonly #options: NodeOptions

  constructor(options: NodeOptions) {
    this.#options = options
    this.core = new Core(options, this)
    this.parts = createParts(this.core)
    this.ticks = new Ticks(this.core, dutiesOf(this.core, this.parts), this.parts.fetcher)
  }

  get nextTickMs(): number {
    return this.ticks.nextMs
  }

  hurry(): void {
    this.ticks.hurry()
    this.core.schedule()
  }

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

  /** One turn: all inputs first, then all resulting work. */
  turn(): void {
    const { raft } = this.core
    const { saves, routing, readers, reads, snapshots, events, fetcher, relay, contacts } = this.parts
    if (this.parts.storeApplier.hasPostponed && this.#isStoreDue) this.parts.storeApplier.applyPostponed()
    const nowMs = this.#options.clock.monotonicMs()
    const { leader } = raft
    const savedId = saves.takeSaved()
    if (savedId !== null) raft.step(nowMs, { type: 'saved', id: savedId })
    if (raft.role.name === 'follower' && raft.isPatient !== this.#isPatient(nowMs))
      raft.step(nowMs, { type: 'patience', isPatient: !raft.isPatient })
    for (const input of this.core.takeInputs()) {
      this.ticks.see(input, nowMs)
      this.parts.timeRecorder.see(input)
      if (input.type !== 'receive' || this.parts.forks.admits(input.message)) raft.step(nowMs, input)
    }
    this.parts.timekeeper.silenceEarlierSessions(nowMs)
    if (this.ticks.isDue) this.ticks.run(nowMs)
    routing.proposeWaiting(nowMs)
    this.parts.timeRecorder.recordIfDue(nowMs)
    readers.catchUp()
    const readId = reads.takeQuestion(nowMs)
    if (readId !== null) raft.step(nowMs, { type: 'readIndex', readId })
    this.#perform(raft.takeWork(), nowMs)
    if (raft.leader !== leader) contacts.update(nowMs)
    fetcher.ask(nowMs)
    relay.answer(nowMs)
    this.core.gate.observe()
    snapshots.reconcile()
    events.update()
    if (this.core.state !== 'stopped') this.ticks.plan(nowMs)
  }

  /**
   * Whether the store must not wait for the next tick. On a busy follower that no client uses, it may: applying the
   * entries of a whole tick together takes less time, and delays fewer acknowledgements.
   */
  get #isStoreDue(): boolean {
    if (this.ticks.isDue || this.parts.storeApplier.hasManyPostponed) return true
    const nowMs = this.#options.clock.monotonicMs()
    return !this.ticks.isNear(nowMs) || this.#isStoreUsed(nowMs)
  }

  /** Whether a client or the application would notice that the store applies an entry late. */
  #isStoreUsed(nowMs: number): boolean {
    const { proposals, reads, sessions, fetcher } = this.parts
    if (this.core.raft.role.name !== 'follower' || fetcher.source !== undefined) return true
    return this.core.receiver !== null || proposals.size > 0 || reads.isUsed(nowMs) || sessions.needsNotices
  }

  /** Whether nothing here waits for the writes of other nodes. Any of them may give a session a job or a lock. */
  #isPatient(nowMs: number): boolean {
    const { proposals, reads, relay, jobs, sessions } = this.parts
    if (this.core.receiver !== null || sessions.needsNotices) return false
    // Members fetch the log in batches, so the leader's next tick is soon enough. Release 0.7 plans no such tick.
    if (relay.hasMembers && this.core.store.version < since.patientSources) return false
    if (!this.core.voters.includes(this.#options.id)) return false
    return jobs.watchers.isEmpty && !proposals.hasLookups && !reads.followsCommits(nowMs)
  }

  /** Does what the algorithm has decided. Votes and acknowledgements leave only after their save. */
  #perform(work: Work, nowMs: number): void {
    const { transport, storage, observer } = this.#options
    const { raft } = this.core
    const { saves, installation, snapshots, events, readers, storeApplier, reads } = this.parts
    for (const { from, reason } of work.impossible) transport.reject(from, reason)
    for (const message of work.send) transport.send(this.parts.forks.withTestimony(message))
    for (const save of work.saves) {
      const durable = saves.begin(save, nowMs)
      if (save.snapshot === null) continue
      installation.begin()
      readers.jumpTo(save.snapshot, nowMs)
      storeApplier.install(save.snapshot.lastIncluded.index, durable)
    }
    installation.dropDeclined()
    const { commitState } = raft
    if (commitState !== null) storage.note(commitState, this.core.voters.length === 1)
    if (work.sendAfterSave.length > 0) saves.sendAfter(work.requiredSaveId, work.sendAfterSave)
    if (work.compactThrough !== null) {
      storage.compact(work.compactThrough)
      observer.event({ type: 'compacted', firstIndex: work.compactThrough.index + 1 })
    }
    for (const snapshot of work.snapshots) snapshots.send(snapshot)
    if (work.configuration !== null) {
      const { index, configuration } = work.configuration
      this.parts.contacts.update(nowMs)
      transport.setMembers(this.core.connectedMembers)
      this.parts.reports.prune()
      observer.event({ type: 'configuration', ...work.configuration })
      events.publish({ type: 'membership', index, configuration: withNames(configuration) })
    }
    for (const { to, from, through, maxBytes } of work.loads) {
      storage.read(from, Math.min(through, raft.log.durableIndex), maxBytes).then(
        (entries) => this.core.enqueue({ type: 'loaded', to, from, entries }),
        (error) => this.core.fail(error),
      )
    }
    const committed = readers.takeCommitted(work.commitIndex, nowMs)
    if (committed !== null) {
      storeApplier.postpone(work.commitIndex, committed)
      // The next commit waits for the messages and saves of this turn, and they begin only after it. So the store
      // waits for a later turn. If no client waits here, the end of the save or a tick brings that turn.
      if (work.saves.length === 0) storeApplier.applyPostponed()
      else if (this.#isStoreUsed(nowMs)) this.core.schedule()
    }
    for (const { readId, index } of work.reads) reads.answered(readId, index)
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
   * Resolves when every client has its answer and another node leads, or none can lead without a quorum. Also resolves
   * when the time is over.
   */
  async #settled(graceMs: number): Promise<void> {
    const { clock, id: own } = this.#options
    const { raft } = this.core
    const { proposals, usefulLeader, timeRecorder } = this.parts
    const deadlineMs = clock.monotonicMs() + graceMs
    const timeIndex = timeRecorder.record(clock.monotonicMs()) ?? 0
    let to = usefulLeader.successor()
    while (clock.monotonicMs() < deadlineMs && this.core.state === 'stopping') {
      // Repeat this, because the node that should take over may die. Null keeps a transfer in progress.
      this.core.enqueue({ type: 'transferLeadership', to })
      to = null
      // Wait until another node leads. Otherwise this node's application is never told that it lost leadership.
      const leads = this.core.voters.some((id) => id !== own) && raft.reachesQuorum(clock.monotonicMs())
      const isTimeSaved = raft.log.durableIndex >= Math.min(timeIndex, raft.log.lastIndex)
      if (!leads && proposals.size === 0 && isTimeSaved) return
      await new Promise<void>((resolve) => clock.after(this.ticks.intervalMs, resolve))
    }
  }

  /** Requests in progress get the answers that are possible now. */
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

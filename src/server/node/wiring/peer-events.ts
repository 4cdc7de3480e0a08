// Passes each message of another node to the component that handles it. Refuses peers that claim an impossible term,
// and members that have lost their data.

import { exitCodes, FatalError } from '../../base/errors.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Fork, Testimony } from '../../raft/fork.ts'
import type { Message } from '../../raft/messages.ts'
import { testify } from '../members/forks.ts'
import type { PeerMessage } from '../peer-messages.ts'
import type { KnownConfigurations, Standing, TransportEvents } from '../ports.ts'
import type { Core } from '../shared/core.ts'
import type { Parts } from './parts.ts'

/** Handles what the peer transport reports: messages, handshakes, and connections that open or close. */
export class PeerEvents implements TransportEvents {
  readonly #core: Core
  readonly #neighbours: Parts

  constructor(core: Core, neighbours: Parts) {
    this.#core = core
    this.#neighbours = neighbours
  }

  /** Handles a message from another node, unless this node has stopped. */
  received(message: PeerMessage): void {
    if (this.#core.state !== 'stopped') this.#core.guard(() => this.#handle(message))
  }

  /** Passes a peer's message to the component that handles its type. */
  #handle(message: PeerMessage): void {
    const { routing, resultsOfOthers, proposals, skipping, membership, reports, installation, snapshots } =
      this.#neighbours
    const { roster, fetcher, relay, resultComparer, inquiries } = this.#neighbours
    const { options } = this.#core
    const nowMs = options.clock.monotonicMs()
    switch (message.type) {
      case 'ForwardedProposals':
      case 'ForwardRefused':
      case 'ForwardRepeated':
        routing.received(message, nowMs)
        this.#core.schedule()
        return
      case 'ResultsRequest':
        resultsOfOthers.answer(message)
        return
      case 'ResultsResponse':
        proposals.learned(message.results, nowMs)
        return
      case 'CommandStateRequest':
        skipping.requested(message)
        return
      case 'CommandStateResponse':
        skipping.answered(message)
        return
      case 'HashesRequest':
        resultComparer.requested(message)
        return
      case 'HashesResponse':
        resultComparer.answered(message, nowMs)
        return
      case 'QuoteRequest':
        inquiries.requested(message)
        return
      case 'QuoteResponse':
        inquiries.answered(message)
        return
      case 'MembersRequest':
        membership.requested(message)
        return
      case 'MembersResponse':
        membership.answered(message)
        return
      case 'MemberReport':
        reports.told(message, nowMs)
        roster.told(message)
        return
      case 'RelayedReports':
        reports.relayed(message, nowMs)
        return
      case 'FetchEntries':
        relay.requested(message, nowMs)
        return
      case 'SnapshotOffer':
      case 'SnapshotChunk':
        if (message.type === 'SnapshotOffer' && !this.#neighbours.forks.admits(message)) return
        installation.received(message, fetcher.source ?? null)
        return
      case 'SnapshotAck':
        snapshots.acknowledged(message)
        return
      default:
        this.#handleRaft(message, nowMs)
    }
  }

  /** Queues a peer's Raft message for the algorithm, after the components that watch such messages have seen it. */
  #handleRaft(message: Message, nowMs: number): void {
    const { raft } = this.#core
    if (message.type === 'ReadIndexRequest' && !this.#neighbours.timekeeper.admitQuestion(message.from, nowMs)) return
    this.#remember(message)
    if (message.type === 'CommittedEntries' && !this.#neighbours.fetcher.answered(message, nowMs)) return
    const isOfLeader =
      message.type === 'AppendEntries' || (message.type === 'CommittedEntries' && message.leader !== null)
    if (isOfLeader && message.term === raft.currentTerm) this.#neighbours.lags.observe(message.leaderCommit, nowMs)
    this.#core.enqueue({ type: 'receive', message })
  }

  peerUp(id: NodeId): void {
    const { reports, reporter, routing, snapshots, fetcher } = this.#neighbours
    const { options } = this.#core
    if (this.#core.state === 'stopped') return
    this.#core.guard(() => {
      options.observer.event({ type: 'peer', id, connected: true })
      this.#core.enqueue({ type: 'peerUp', id })
      reports.peerUp(id, options.clock.monotonicMs())
      reporter.tell([id])
      fetcher.peerUp(id)
      routing.peerUp(id, options.clock.monotonicMs())
      snapshots.peerUp(id)
    })
  }

  peerDown(id: NodeId): void {
    const { raft, options } = this.#core
    if (this.#core.state === 'stopped') return
    this.#core.guard(() => {
      options.observer.event({ type: 'peer', id, connected: false })
      this.#core.enqueue({ type: 'peerDown', id })
      if (id === raft.leader || id === this.#neighbours.fetcher.source) this.#neighbours.readers.interrupt()
    })
  }

  /** Notes the address of a non-member that has connected. It may belong to another cluster with the same name. */
  called(peerAddress: string): void {
    this.#neighbours.rivals.called(peerAddress)
  }

  /**
   * Returns this node's term and last index for a handshake. They are never below what it has acknowledged, or a
   * restarted peer would accuse it of losing data.
   */
  standing(): Standing {
    const { raft, options } = this.#core
    const { incarnation, run } = options
    const { durable } = this.#neighbours.saves
    const currentTerm = Math.max(raft.durableTerm, durable.term)
    return { incarnation, run, currentTerm, lastIndex: Math.max(raft.log.heldIndex, durable.lastIndex) }
  }

  /** Returns the membership configurations that this node knows, for the checks in a handshake. */
  configurations(): KnownConfigurations {
    return this.#core.configurations
  }

  /** Returns this node's log history for a handshake, from which the peer can detect that the two logs have forked. */
  testimony(): Testimony {
    return testify(this.#core)
  }

  /** Compares a peer's log history with this node's. Returns the fork if the logs have one, otherwise null. */
  testified(id: NodeId, testimony: Testimony | undefined): Fork | null {
    return this.#neighbours.forks.judge(id, testimony)
  }

  /** Records that a peer refuses this node because their logs have forked. */
  refusedForFork(by: NodeId, fork: Fork): void {
    this.#neighbours.forks.refused(by, fork)
  }

  /** Checks a member's handshake. Resolves to a sentence if the member has lost data, otherwise to null. */
  async greeted(id: NodeId, standing: Standing): Promise<string | null> {
    const { raft } = this.#core
    const wrongTerm = raft.whyImpossibleTerm(standing.currentTerm)
    // Do not remember an impossible term. Otherwise the real member would be refused later.
    if (wrongTerm !== null) throw new Error(wrongTerm)
    return await this.#neighbours.knownPeers.greeted(id, standing)
  }

  /**
   * Stops this node when a member says that this node has lost data. A member that has itself lost data is ignored,
   * because its memory of the cluster cannot be trusted.
   */
  accusedOfLostData(by: NodeId, standing: Standing, sentence: string): void {
    const { options } = this.#core
    if (this.#neighbours.knownPeers.judge(by, standing) !== null) return
    const end = `If ${by} has the wrong data directory instead, stop ${by} and start ${options.id} again.`
    this.#core.fail(new FatalError(exitCodes.dataError, `${by} refuses this node. ${sentence} ${end}`))
  }

  /**
   * Stops this node when a peer reports that it was removed from the cluster. The report is ignored while this node has
   * a leader, because the peer may run on an old disk image. It is also ignored after a fork, because this node may
   * hold the last copy of some writes.
   */
  removed(by: NodeId): void {
    const { raft, options } = this.#core
    if (raft.leader !== null || this.#neighbours.forks.status.length > 0) return
    const sentence = `${nodeName(options.id)} was removed from the cluster, as ${by} reports`
    const remedy = 'To join again as a new member, run `raft-sidecar reset` there, and start it.'
    this.#core.fail(new FatalError(exitCodes.removed, `${sentence}. ${remedy}`))
  }

  /** Handles a peer's notice that this node is no longer a member. If this node is leaving, that confirms it. */
  departed(): void {
    if (this.#core.isLeaving) this.#core.advanceLife('confirm-leaving')
  }

  /** Remembers the term and the index that the sender has acknowledged (members/known-peers.ts). */
  #remember(message: Message): void {
    if (message.type !== 'AppendEntriesResponse' && message.type !== 'RequestVoteResponse') return
    const { raft } = this.#core
    // The algorithm will refuse an impossible message.
    if (raft.whyImpossible(message) !== null) return
    const { role, currentTerm, commitIndex } = raft
    if (message.type === 'AppendEntriesResponse') {
      const isToThisLeader = role.name === 'leader' && message.term === currentTerm
      const index = message.success && isToThisLeader ? message.matchIndex : 0
      this.#neighbours.knownPeers.acknowledged(message.from, message.term, index, commitIndex)
    } else if (message.voteGranted) {
      this.#neighbours.knownPeers.acknowledged(message.from, message.term, 0, commitIndex)
    }
  }
}

// Passes the committed log on to the members that fetch it from this node (fetcher.ts), so that the leader sends each
// entry only to the voters. A request stays open until there is something to say. Members that wait for nothing get
// their entries together, ten times per second by default, because large batches cost little.

import { maxKeptEntries } from '../../raft/compaction.ts'
import { isVoter } from '../../raft/configuration.ts'
import type { Entry, EntryId, NodeId } from '../../raft/entry.ts'
import type { Snapshots } from '../disk/snapshots.ts'
import { testify } from '../members/forks.ts'
import type { FetchEntries } from '../peer-messages.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'
import type { Lags } from '../shared/lag.ts'

type Uses = CoreWith<
  'fail' | 'guard' | 'isManaged' | 'raft' | 'readLog' | 'schedule' | 'state',
  'clock' | 'storage' | 'transport'
>

interface Fetching {
  request: FetchEntries
  askedMs: number
  answeredMs: number
  state: 'open' | 'reading' | 'answered'
  /** The member has, or is about to get, everything through this index. */
  index: number
  /** When `index` rose last. */
  advancedMs: number
  /** The next entries do not wait for a batch. */
  isUrgent: boolean
  needsSnapshot: boolean
}

export class Relay implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #snapshots: Snapshots
  readonly #lags: Lags
  readonly #fetching = new Map<NodeId, Fetching>()
  #batchMs = Number.NEGATIVE_INFINITY

  constructor(core: Uses, snapshots: Snapshots, lags: Lags) {
    this.#core = core
    this.#snapshots = snapshots
    this.#lags = lags
  }

  /** The members that fetch from this node. */
  get ids(): readonly NodeId[] {
    return [...this.#fetching.keys()]
  }

  serves(id: NodeId): boolean {
    return this.#fetching.has(id)
  }

  /** Committed entries may wait for the next batch. */
  dueMs(): number {
    const { raft, options } = this.#core
    for (const { state, index } of this.#fetching.values())
      if (state === 'open' && index < raft.commitIndex) return this.#batchMs + options.raft.heartbeatIntervalMs / 3
    return never
  }

  tick(): void {
    // Every turn ends with `answer`.
  }

  /** First entry that should stay in memory. */
  get fetchedFrom(): number {
    const { cachedFrom } = this.#core.raft.log
    return this.#firstNeeded(({ index }) => index + 1 >= cachedFrom)
  }

  /** First entry that must stay in the log. A member that makes no progress does not hold back compaction. */
  neededFrom(nowMs: number): number {
    const { raft, options } = this.#core
    if (options.storage.isFull) return Number.POSITIVE_INFINITY
    const oldest = Math.max(raft.log.base.index, raft.commitIndex - maxKeptEntries)
    const sinceMs = nowMs - 10 * options.raft.electionTimeoutMaxMs
    const forEntries = this.#firstNeeded(({ index, advancedMs }) => index >= oldest && advancedMs >= sinceMs)
    return Math.min(forEntries, this.#snapshots.firstRelayedIndex + 1)
  }

  requested(request: FetchEntries, nowMs: number): void {
    const { configuration } = this.#core.raft.log.configuration
    const { from } = request
    // A voter gets the log from the leader.
    if (!this.#core.isManaged || isVoter(configuration, from)) return
    const before = this.#fetching.get(from)
    const index = this.#startOf(request)
    this.#fetching.set(from, {
      request,
      askedMs: nowMs,
      answeredMs: before?.answeredMs ?? Number.NEGATIVE_INFINITY,
      state: 'open',
      index,
      advancedMs: before !== undefined && this.#startOf(before.request) >= index ? before.advancedMs : nowMs,
      isUrgent: before?.isUrgent ?? true,
      needsSnapshot: before?.needsSnapshot ?? false,
    })
    this.#core.schedule()
  }

  /** The member waits for what this node has just applied. */
  hurry(id: NodeId): void {
    const fetching = this.#fetching.get(id)
    if (fetching === undefined) return
    fetching.isUrgent = true
    this.#core.schedule()
  }

  /** Called at the end of each turn. Answers the requests that are due. */
  answer(nowMs: number): void {
    if (this.#fetching.size === 0) return
    const { raft, options } = this.#core
    const { heartbeatIntervalMs, electionTimeoutMinMs, electionTimeoutMaxMs } = options.raft
    const isBatchDue = nowMs - this.#batchMs >= heartbeatIntervalMs / 3
    const leader = this.#vouchedLeader(nowMs)
    for (const [id, fetching] of this.#fetching) {
      const { request, askedMs, answeredMs, state, index, isUrgent } = fetching
      if (state === 'answered' && nowMs - askedMs > 3 * electionTimeoutMaxMs) this.#forget(id)
      if (state !== 'open') continue
      const needsSnapshot = index < raft.log.base.index
      const hasEntries = !needsSnapshot && index < raft.commitIndex
      // A member that ignores the answers, such as one with a newer term, must not get them in a fast loop.
      const isNews = leader !== null && request.leader !== leader && nowMs - answeredMs >= heartbeatIntervalMs / 3
      const hasWaited = nowMs - askedMs >= electionTimeoutMinMs * 0.9
      const isEntriesDue = hasEntries && (isBatchDue || isUrgent || request.isEager) && request.term <= raft.currentTerm
      if (!isEntriesDue && !hasWaited && !isNews && needsSnapshot === fetching.needsSnapshot) continue
      if (hasEntries && isBatchDue) this.#batchMs = nowMs
      fetching.needsSnapshot = needsSnapshot
      fetching.answeredMs = nowMs
      // This node withholds its snapshots, so the member must turn to another source.
      this.#send(fetching, hasEntries, needsSnapshot && this.#snapshots.isWithheld(id) ? null : leader)
      if (needsSnapshot) this.#snapshots.relay(id)
      else this.#snapshots.endRelay(id)
    }
  }

  #forget(id: NodeId): void {
    this.#fetching.delete(id)
    this.#snapshots.endRelay(id)
  }

  /**
   * After a restart, a member holds more of the committed log than it knows to be committed. Its last entry may have
   * been replaced since. But one leader wrote all entries of that term, so the member has the earlier ones.
   */
  #startOf({ commitIndex, lastEntry }: FetchEntries): number {
    const { raft } = this.#core
    if (lastEntry.index <= raft.commitIndex && raft.log.matches(lastEntry)) return lastEntry.index
    const shared = raft.log.lastAtMost(Math.min(lastEntry.index, raft.commitIndex), lastEntry.term)
    return shared?.term === lastEntry.term ? Math.max(shared.index, commitIndex) : commitIndex
  }

  /** A member that gets no leader from this node turns to another source. */
  #vouchedLeader(nowMs: number): NodeId | null {
    const { raft, options } = this.#core
    if (raft.role.name === 'leader') return raft.reachesQuorum(nowMs) ? raft.id : null
    const lagMs = this.#lags.ofStore(raft.commitIndex, nowMs)
    return raft.hearsLeader && lagMs !== null && lagMs <= options.raft.electionTimeoutMaxMs ? raft.leader : null
  }

  #send(fetching: Fetching, hasEntries: boolean, leader: NodeId | null): void {
    const { raft, options } = this.#core
    const { currentTerm: term, commitIndex } = raft
    const { request, needsSnapshot: sendsSnapshot } = fetching
    const index = sendsSnapshot ? 0 : Math.min(fetching.index, commitIndex)
    const prev: EntryId = { index, term: sendsSnapshot ? 0 : (raft.log.termAt(index) ?? 0) }
    // Logs that agree in the term and id of `prev` also agree before it. So this usually lists one term.
    const testimony = testify(this.#core, index)
    const send = (entries: readonly Entry[]) => {
      fetching.state = 'answered'
      fetching.index += entries.length
      // The rest did not fit into this message.
      fetching.isUrgent = hasEntries && fetching.index < commitIndex
      options.transport.send({
        type: 'CommittedEntries',
        from: options.id,
        to: request.from,
        term,
        fetchId: request.fetchId,
        prev,
        entries,
        sendsSnapshot,
        leader,
        leaderCommit: Math.max(this.#lags.commitIndex, commitIndex),
        testimony,
      })
    }
    const entries = hasEntries ? this.#core.readLog(index + 1, commitIndex, options.raft.maxMessageBytes) : []
    if (!(entries instanceof Promise)) {
      send(entries)
      return
    }
    fetching.state = 'reading'
    entries.then(
      (read) => {
        // The log may have been compacted meanwhile.
        if (this.#core.state !== 'stopped') this.#core.guard(() => send(read[0]?.index === index + 1 ? read : []))
      },
      (error: unknown) => this.#core.fail(error),
    )
  }

  #firstNeeded(counts: (fetching: Fetching) => boolean): number {
    let first = Number.POSITIVE_INFINITY
    for (const fetching of this.#fetching.values()) if (counts(fetching)) first = Math.min(first, fetching.index + 1)
    return first
  }
}

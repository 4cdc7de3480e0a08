// The listeners of all members, as this node sees them. Invariant: the log keeps every entry that one of them may lack,
// unless the disk is nearly full.
//
// The store lists the members that have a listener, and their reports say how far each is. A listed member that has not
// reported since this node started may lack anything. A listener gets its first command when its member is listed.

import { since } from '../../base/cluster-version.ts'
import { type Member, nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { ListenersCommand } from '../../store/listeners.ts'
import type { ListenerStatus } from '../contract.ts'
import type { DiskWatch } from '../disk/disk-watch.ts'
import { isNearlyFull } from '../disk/disk-watch.ts'
import type { MemberReports } from '../members/member-reports.ts'
import type { Core } from '../shared/core.ts'
import type { Lags } from '../shared/lag.ts'
import { some } from '../shared/problem.ts'

type Uses = Pick<
  Core,
  'beginning' | 'firstIndex' | 'listenerDelays' | 'members' | 'options' | 'peer' | 'raft' | 'startedMs' | 'store'
>

const warnOfGapMs = 24 * 60 * 60 * 1000
/** Longer than the pause between two relayed reports in the largest cluster. */
const maxReportAgeMs = 60_000

interface Neighbours {
  readonly reports: MemberReports
  readonly diskWatch: DiskWatch
  readonly lags: Lags
}

export class Listeners {
  readonly #core: Uses
  readonly #neighbours: Neighbours
  /** The snapshot from which the store was loaded last. */
  #loaded = { index: 0, lastCommand: 0 }

  constructor(core: Uses, neighbours: Neighbours) {
    this.#core = core
    this.#neighbours = neighbours
  }

  /** Call it when the store has been loaded from a snapshot, before it applies another entry. */
  storeLoaded(): void {
    const { appliedIndex: index, listeners } = this.#core.store
    this.#loaded = { index, lastCommand: listeners.lastCommand }
  }

  deliverThrough(index: number): void {
    const { store, options } = this.#core
    if (options.listener && store.listeners.members.includes(options.id)) options.listener.commit(index)
  }

  /** See ListenerSource. */
  get commandBeforeLog(): number | null {
    const { store, beginning, firstIndex } = this.#core
    const base = firstIndex - 1
    if (beginning.isEmpty && base === beginning.index) return 0
    const known = [{ index: store.appliedIndex, lastCommand: store.listeners.lastCommand }, this.#loaded]
    return known.find(({ index, lastCommand }) => lastCommand <= base && base <= index)?.lastCommand ?? null
  }

  /** First entry that must stay in the log. */
  get neededFrom(): number {
    let index = Number.POSITIVE_INFINITY
    if (this.#keepsLog) for (const { id } of this.#core.members) index = Math.min(index, this.#safeIndexOf(id))
    return index + 1
  }

  /** Names the absent members that hold the log back, as sentences. Null when there are none. */
  holders(nowMs: number): string | null {
    if (!this.#keepsLog) return null
    const { members, firstIndex, startedMs, options } = this.#core
    const wantedIndex = (options.storage.newestSnapshot?.lastIncluded.index ?? 0) - options.raft.maxLogEntries
    const isAbsent = ({ id, lostAtMs }: Member) =>
      lostAtMs !== undefined ||
      this.#core.peer(id)?.connected === false ||
      this.#neighbours.reports.of(id)?.leader === null ||
      nowMs - Math.max(this.#neighbours.reports.reportedMs(id), startedMs) > maxReportAgeMs
    const names = members
      .filter((member) => member.id !== options.id && this.#safeIndexOf(member.id) < wantedIndex && isAbsent(member))
      .map(({ id }) => nodeName(id))
    if (names.length === 0 || firstIndex > wantedIndex) return null
    const remedy = `Bring ${names.length === 1 ? 'it' : 'them'} back. If ${names[0]} is gone permanently, run \`raft-sidecar remove ${names[0]}\``
    return `It keeps the commands for the listener of ${some(names)}, which is down or cut off. ${remedy}`
  }

  /** The change of the list that a leader should propose. */
  nextChange(): ListenersCommand | null {
    const { store, members, options } = this.#core
    if (store.version < since.listeners) return null
    const listed = store.listeners
    const wanted: NodeId[] = []
    let { lastCommand } = listed
    for (const { id } of members) {
      const report = id === options.id ? { listener: options.listener?.progress } : this.#neighbours.reports.of(id)
      if (report === null ? listed.members.includes(id) : report.listener !== undefined) wanted.push(id)
      const position = report?.listener?.position ?? 0
      if (position <= store.appliedIndex) lastCommand = Math.max(lastCommand, position)
    }
    const isSame = wanted.length === listed.members.length && wanted.every((id, at) => id === listed.members[at])
    return isSame && lastCommand === listed.lastCommand ? null : { op: 'listeners', members: wanted, lastCommand }
  }

  /** The listener of this node. Null when it has none. */
  describe(nowMs: number): ListenerStatus | null {
    const { id, listener, clock } = this.#core.options
    if (!listener) return null
    const { unanswered } = listener
    const { lastAnswer, missedAtMs, ...progress } = listener.progress
    const { deliveredIndex } = progress
    const { lags } = this.#neighbours
    const missedAgoMs = missedAtMs === null ? warnOfGapMs : Math.abs(clock.unixMs() - missedAtMs)
    return {
      ...progress,
      safeIndex: this.#safeIndexOf(id),
      // After a restart, the commands that wait may be hours old, and the first attempt may still fail.
      lagMs: deliveredIndex === 0 ? lags.ofMember(0, nowMs) : lags.ofApplication(deliveredIndex, nowMs),
      unansweredMs: unanswered && nowMs - unanswered.sinceMs,
      missedAgoMs: missedAgoMs < warnOfGapMs ? missedAgoMs : null,
      lastAnswer: lastAnswer && { status: lastAnswer.status, agoMs: Math.max(nowMs - lastAnswer.atMs, 0) },
      ...(this.#core.listenerDelays.isStarving(nowMs) && { isStarving: true }),
    }
  }

  get #keepsLog(): boolean {
    const { store, options } = this.#core
    if (!options.listener && store.listeners.members.length === 0) return false
    return !options.storage.isFull && !isNearlyFull(this.#neighbours.diskWatch.status.room)
  }

  #safeIndexOf(id: NodeId): number {
    const { store, raft, options } = this.#core
    // A member that loses the end of its log in a crash would get a snapshot, which may pass its listener.
    if (id === options.id)
      return options.listener ? Math.min(options.listener.progress.safeIndex, raft.log.durableIndex) : Infinity
    const reported = this.#neighbours.reports.of(id)?.listener?.safeIndex
    return reported ?? (store.listeners.members.includes(id) ? 0 : Number.POSITIVE_INFINITY)
  }
}

// Derives events from the state of the algorithm and the application, for logs, metrics, subscribers and the
// application.

import type { NodeId } from '../../raft/entry.ts'
import type { Leadership, NodeChange } from '../contract.ts'
import type { Reads } from '../reads/reads.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'appliedIndex' | 'leader' | 'raft' | 'schedule', 'observer'>

interface KnownLeader {
  readonly id: NodeId | null
  readonly term: number
}

export class Events {
  readonly #core: Uses
  readonly #reads: Reads
  readonly #listeners = new Set<(change: NodeChange) => void>()
  #role = 'follower'
  #leader: KnownLeader
  /** The leader that the application was told last. */
  #toldLeader: KnownLeader = { id: null, term: 0 }
  /** The term in which the application was told that it acquired leadership, until it is told that it lost it. */
  #acquiredTerm: number | null = null

  constructor(core: Uses, reads: Reads) {
    this.#core = core
    this.#reads = reads
    this.#leader = { id: null, term: core.raft.currentTerm }
  }

  subscribe(changed: (change: NodeChange) => void): () => void {
    this.#listeners.add(changed)
    return () => this.#listeners.delete(changed)
  }

  publish(change: NodeChange): void {
    for (const listener of this.#listeners) listener(change)
  }

  /** Called at the end of each turn. */
  update(): void {
    const { raft, options } = this.#core
    const { observer } = options
    const { role, currentTerm: term, leader: id, roleReason } = raft
    const before = this.#leader
    const isSameLeader = before.id === id && before.term === term
    if (isSameLeader && this.#role === role.name) return
    if (this.#role !== role.name) observer.event({ type: 'role', role: role.name, term, reason: roleReason })
    this.#role = role.name
    this.#leader = { id, term }
    if (before.id !== id) {
      observer.event({ type: 'leader', leader: id, term, lost: raft.lostLeader })
      this.#reads.repeat()
      this.#core.schedule()
    }
    if (!isSameLeader) this.publish({ type: 'leader', leader: this.#core.leader(), term })
    this.updateLeadership()
  }

  /**
   * Tells the application about changes of leadership. Call this when the leader or the application's position has
   * changed. The position counts, because `acquired` waits until the application has applied everything that was
   * committed before the election.
   */
  updateLeadership(): void {
    const { role, currentTerm: term } = this.#core.raft
    const leader = this.#core.leader()
    const leads = leader?.self === true && role.name === 'leader'
    const tell = (event: Leadership['event']) => {
      this.#toldLeader = { id: leader?.id ?? null, term: leader === null ? this.#toldLeader.term : term }
      this.publish({ type: 'leadership', leadership: { event, leader, term } })
    }
    if (this.#acquiredTerm !== null && (!leads || this.#acquiredTerm !== term)) {
      this.#acquiredTerm = null
      tell('lost')
    }
    const told = this.#toldLeader
    if (leader === null ? told.id !== null : told.id !== leader.id || told.term !== term) tell('changed')
    if (leads && this.#acquiredTerm === null && this.#core.appliedIndex('application') >= role.noopIndex) {
      this.#acquiredTerm = term
      tell('acquired')
    }
  }
}

// A follower may commit what its leader has told, before that leader knows of it. So a told entry must be durable on
// the leader, and it counts like a committed one when a node is confirmed after a boot.

import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { AppendEntries } from '../../../src/server/raft/messages.ts'
import type { CommittedLog } from './committed-log.ts'
import type { Truth } from './truth.ts'

interface Boot {
  readonly commitIndex: number
  readonly told: ReadonlyMap<number, number>
}

export class EarlyCommits {
  readonly #truth: Truth
  readonly #log: CommittedLog
  /** The highest told index of each term. */
  readonly #told = new Map<number, number>()
  /** How far the cluster was when each node started. */
  readonly #boots = new Map<NodeId, Boot>()

  constructor(truth: Truth, log: CommittedLog) {
    this.#truth = truth
    this.#log = log
  }

  sent({ from, term, toldIndex }: AppendEntries): void {
    if (toldIndex === undefined) return
    const { world } = this.#truth
    if (toldIndex <= (this.#told.get(term) ?? 0)) return
    this.#told.set(term, toldIndex)
    if (this.#truth.record(from).durable[toldIndex] !== term)
      world.violated('promises are durable', `${from} tells ${toldIndex}/t${term}, which is not on its disk`)
  }

  restarted(id: NodeId): void {
    this.#boots.set(id, { commitIndex: this.#log.length - 1, told: new Map(this.#told) })
  }

  /** The leader of this term has confirmed the node. A deposed leader cannot know what later ones have committed. */
  confirmed(id: NodeId, term: number): void {
    const { commitIndex, told } = this.#boots.get(id) as Boot
    let index = commitIndex
    while ((this.#log.at(index)?.inTerm ?? 0) > term) index--
    const wanted = Math.max(index, told.get(term) ?? 0)
    const held = this.#truth.record(id).durable.length - 1
    if (held >= wanted) return
    const message = `${id} is confirmed in term ${term} with ${held} entries; ${wanted} were committed or told at its start`
    this.#truth.world.violated('a confirmed node has lost nothing', message)
  }
}

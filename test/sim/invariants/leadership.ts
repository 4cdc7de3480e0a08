// The leadership events of applications. Per term, one application gets `acquired`, with a rising token, after it has
// applied everything that was committed before the election.

import type { Leadership } from '../../../src/server/node/contract.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { CommittedLog } from './committed-log.ts'
import type { Truth } from './truth.ts'

export class LeadershipEvents {
  readonly #truth: Truth
  readonly #log: CommittedLog
  /** The node that got `acquired`, by term. */
  readonly #acquired = new Map<number, NodeId>()
  /** The last term that each node acquired, across all its processes. */
  readonly #lastAcquired = new Map<NodeId, number>()
  /** Terms for which the current process has reported `acquired`, but not `lost`. */
  readonly #holds = new Map<NodeId, number>()

  constructor(truth: Truth, log: CommittedLog) {
    this.#truth = truth
    this.#log = log
  }

  restarted(id: NodeId): void {
    this.#holds.delete(id)
  }

  /**
   * `held` is the last position that the application reported, or the applied index of the store without an
   * application.
   */
  told(id: NodeId, { event, leader, term }: Leadership, held: number): void {
    switch (event) {
      case 'acquired':
        if (leader?.id !== nodeName(id) || !leader.self || leader.term !== term)
          this.#violated(`${id} has acquired term ${term}, and ${leader?.id} leads term ${leader?.term}`)
        this.#acquires(id, term, held)
        break
      case 'lost':
        if (!this.#holds.delete(id)) this.#violated(`${id} gets lost without acquired`)
        break
      case 'changed':
        if (this.#holds.has(id)) this.#violated(`${id} gets changed in term ${term} before lost`)
        break
      default:
        event satisfies never
    }
  }

  #acquires(id: NodeId, term: number, held: number): void {
    const other = this.#acquired.get(term)
    if (other !== undefined) this.#violated(`${id} has acquired term ${term}, and so has ${other}`)
    this.#acquired.set(term, id)
    const last = this.#lastAcquired.get(id) ?? 0
    if (term <= last) this.#violated(`${id} has acquired term ${term}, after term ${last}`)
    this.#lastAcquired.set(id, term)
    if (this.#holds.has(id)) this.#violated(`${id} has acquired term ${term}, and has not lost ${this.#holds.get(id)}`)
    this.#holds.set(id, term)
    const elected = this.#firstOf(term)
    if (elected === null) {
      this.#violated(`${id} has acquired term ${term}, and nothing of it is committed`)
      return
    }
    const wanted = this.#log.lastTaken(elected - 1)
    if (held < wanted)
      this.#violated(
        `${id} has acquired term ${term}; its application is at ${held}, and ${wanted} was committed before`,
      )
  }

  #firstOf(term: number): number | null {
    for (let index = this.#log.length - 1; index > 0; index--) {
      const found = this.#log.at(index)?.entry.term ?? 0
      if (found < term) return null
      if (found === term && (this.#log.at(index - 1)?.entry.term ?? 0) < term) return index
    }
    return null
  }

  #violated(message: string): void {
    this.#truth.world.violated('leadership is told truly', message)
  }
}

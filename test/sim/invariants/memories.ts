// A member that has lost data must be refused by every node that can notice it. A node remembers the data directory and
// the newest run of each member permanently, and everything else until its process ends.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { Run, Standing } from '../../../src/server/node/ports.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { Truth } from './truth.ts'

interface Known {
  /** Highest term that the member has shown as durable. */
  term: number
  /** Highest index that the member has acknowledged to this node as leader of this term. */
  acknowledged: { readonly term: number; readonly index: number }
}

export class Memories {
  readonly #truth: Truth
  readonly #forgetful = new Set<NodeId>()
  /** First data directory and newest run that a node has seen of a member, by `node|member`. */
  readonly #met = new Map<string, { readonly incarnation: string; readonly run: Run }>()
  /** What the current process of a node knows about a member, by `node|member`. */
  readonly #known = new Map<string, Known>()

  constructor(truth: Truth) {
    this.#truth = truth
  }

  forgot(id: NodeId): void {
    this.#forgetful.add(id)
    const record = this.#truth.record(id)
    record.promised ??= [...record.durable]
  }

  /** A new process knows nothing about the other members yet. */
  restarted(id: NodeId): void {
    for (const key of this.#known.keys()) if (key.startsWith(`${id}|`)) this.#known.delete(key)
  }

  /** `by` accepts `id`, which is wrong if `by` can notice that `id` has lost data. */
  accepted(id: NodeId, by: NodeId, { incarnation, run, currentTerm, lastIndex }: Standing): void {
    const key = `${by}|${id}`
    if (this.#forgetful.has(id) && !this.#forgetful.has(by)) {
      const met = this.#met.get(key)
      const { term, acknowledged } = this.#known.get(key) ?? nothing
      if (met !== undefined && met.incarnation !== incarnation)
        this.#violated(`${by} accepts ${id} with ${incarnation}, and knows it with ${met.incarnation}`)
      else if (met !== undefined && !follows(run, met.run))
        this.#violated(`${by} accepts ${id} with run ${run.number} of a copy, and knows it with run ${met.run.number}`)
      if (currentTerm < term) this.#violated(`${by} accepts ${id} with term ${currentTerm}, and was shown ${term}`)
      if (currentTerm === acknowledged.term && lastIndex < acknowledged.index)
        this.#violated(
          `${by} accepts ${id} with entries through ${lastIndex}, and had ${acknowledged.index} acknowledged`,
        )
      this.#truth.world.reached('node that went back accepted')
    }
    this.#met.set(key, { incarnation: this.#met.get(key)?.incarnation ?? incarnation, run })
    const known = this.#of(key)
    known.term = Math.max(known.term, currentTerm)
  }

  /** `leads`: the receiver considers itself the leader. A former leader does not have to remember acknowledgements. */
  received(message: PeerMessage, leads: boolean): void {
    const { from, to, term } = message
    if (message.type !== 'AppendEntriesResponse') return
    const known = this.#of(`${to}|${from}`)
    known.term = Math.max(known.term, term)
    const { acknowledged } = known
    const isLeading = leads && this.#truth.record(to).isLeading(term)
    if (!message.success || !isLeading || term < acknowledged.term) return
    const index = term === acknowledged.term ? Math.max(acknowledged.index, message.matchIndex) : message.matchIndex
    known.acknowledged = { term, index }
  }

  #of(key: string): Known {
    let known = this.#known.get(key)
    if (known === undefined) {
      known = { ...nothing }
      this.#known.set(key, known)
    }
    return known
  }

  #violated(message: string): void {
    this.#truth.world.violated('a member that lost data is refused', message)
  }
}

/** Whether `run` is the known run or a later one of the same directory, as far as its list of former runs reaches. */
function follows(run: Run, known: Run): boolean {
  const ids = [run.id, ...run.former]
  const back = run.number - known.number
  return back >= ids.length || ids[back] === known.id
}

const nothing: Known = { term: 0, acknowledged: { term: 0, index: 0 } }

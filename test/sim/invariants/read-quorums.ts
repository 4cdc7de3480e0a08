// A leader answers the read of another member only if a majority has shown that it was still in the term after the read
// began. A stale value would also reveal a missing quorum, but only in the rare history that has a second leader then.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import { type Configuration, quorum, voterIds } from '../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { ReadIndexResponse } from '../../../src/server/raft/messages.ts'
import type { Truth } from './truth.ts'

interface Question {
  readonly event: number
  /** The newest committed configuration at that time. */
  readonly configuration: Configuration
}

export class ReadQuorums {
  readonly #truth: Truth
  /** By member and id of the read. */
  readonly #questions = new Map<string, Question>()
  /** For each term, the last event in which each node has answered the leader. */
  readonly #answers = new Map<number, Map<NodeId, number>>()

  constructor(truth: Truth) {
    this.#truth = truth
  }

  sent(message: PeerMessage): void {
    const { world, configurations, committedTerms } = this.#truth
    const { from, term } = message
    if (message.type === 'AppendEntriesResponse') {
      this.#answers.set(term, (this.#answers.get(term) ?? new Map()).set(from, world.events))
    } else if (message.type === 'ReadIndexRequest') {
      const configuration = configurations.of(committedTerms)
      this.#questions.set(`${from} ${message.readId}`, { event: world.events, configuration })
    } else if (message.type === 'ReadIndexResponse' && message.index !== null && !this.#hasQuorum(message)) {
      // The leader may have counted with a configuration that it saves only at the end of this turn.
      world.soon(world.nature, () => {
        if (this.#hasQuorum(message)) return
        world.violated('a majority confirms each read', `${from} answers ${message.to} in term ${term} without one`)
      })
    }
  }

  #hasQuorum({ from, to, term, readId }: ReadIndexResponse): boolean {
    const question = this.#questions.get(`${to} ${readId}`)
    if (question === undefined) return false
    const answers = this.#answers.get(term)
    const wasInTerm = (id: NodeId) => id === from || id === to || (answers?.get(id) ?? 0) > question.event
    const { all } = this.#truth.configurations
    const possible = [question.configuration, ...all.slice(all.indexOf(question.configuration) + 1)]
    return possible.map(voterIds).some((voters) => voters.filter(wasInTerm).length >= quorum(voters.length))
  }
}

// Compares what clients believe in true time with each other and with the committed log. It also checks the rule from
// which their safety follows, because the margin between 7.5 s and 10 s hides some violations of that rule.

import type { GrantedLock } from '../../../src/server/node/contract.ts'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { Member } from '../member.ts'
import type { Stage } from './stage.ts'

export interface Believer {
  readonly id: string
  /** The client believes in its session until this true time. */
  readonly untilMs: number
  /** The locks under which it may be working now. */
  readonly locks: readonly GrantedLock[]
}

const validMs = 7500
const roundingMs = 0.01

export class Beliefs {
  readonly believers = new Set<Believer>()
  readonly #stage: Stage
  readonly #lastTokens = new Map<string, number>()
  /** True time of each commit, by index. */
  readonly #commitsMs = [Number.NEGATIVE_INFINITY]
  /** When each node last got an answer from a leader, by `node`, and from a follower, by `node|follower`. */
  readonly #answersMs = new Map<string, number>()

  constructor(stage: Stage) {
    this.#stage = stage
  }

  committed(): void {
    this.#commitsMs.push(this.#stage.world.trueMs)
    this.#stage.blame.committed()
    this.check()
  }

  received(message: PeerMessage): void {
    const { trueMs } = this.#stage.world
    if (message.type === 'ReadIndexResponse' && message.index !== null) this.#answersMs.set(message.to, trueMs)
    if (message.type === 'AppendEntriesResponse') this.#answersMs.set(`${message.to}|${message.from}`, trueMs)
  }

  /** Time alone only ends beliefs. So it is enough to call this after each commit, and after each event of a client. */
  check(): void {
    const { world, model } = this.#stage
    const held = [...this.believers].flatMap(({ id, locks }) => locks.map((lock) => ({ ...lock, session: id })))
    for (const belief of held) {
      const { lock, claim, fencingToken } = belief
      const rival = held.find((other) => other.lock === lock && other !== belief)
      const holder = model.locks.holderOf(lock)
      if (rival !== undefined || holder?.claim !== claim || holder.token !== fencingToken) {
        const message = `${JSON.stringify(belief)} is valid, and the holder is ${JSON.stringify(rival ?? holder ?? null)}`
        world.violated('a lock has one valid holder', message)
      }
      const last = this.#lastTokens.get(lock) ?? 0
      if (fencingToken < last) world.violated('tokens only grow', `${lock} is held with ${fencingToken} after ${last}`)
      this.#lastTokens.set(lock, fencingToken)
    }
    for (const { id, untilMs } of this.believers) {
      if (untilMs <= world.trueMs || model.sessions.has(id)) continue
      world.violated('a session lasts as long as promised', `${id} has ended ${untilMs - world.trueMs} ms early`)
    }
  }

  /** The node tells a client now that its session is valid for so long, on the clock of the node. */
  promised({ id, node, clock }: Member, forMs: number): void {
    const { world, members, invariants } = this.#stage
    const askedMs = world.trueMs + (forMs - validMs) / clock.rate - roundingMs
    const hasAnswered = (key: string) => (this.#answersMs.get(key) ?? Number.NEGATIVE_INFINITY) >= askedMs
    const votes = 1 + members.filter((other) => hasAnswered(`${id}|${other.id}`)).length
    const name = `${id} extends a session as if it had asked ${world.trueMs - askedMs} ms ago`
    if (!hasAnswered(id) && 2 * votes <= invariants.fewestVoters)
      world.violated('a quorum vouches for each session', `${name}, and no quorum has answered since`)
    const index = this.#commitsMs.findLastIndex((atMs) => atMs < askedMs)
    if (node !== null && node.store.appliedIndex < index)
      world.violated('sessions are extended by a current store', `${name}, and lacks entry ${index} from before that`)
  }
}

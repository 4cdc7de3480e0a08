// The life of a node, from its start to its stop. `lifeAfter` makes every transition, and refuses an illegal one.
//
//   new → running → draining → stopping → stopped      A node may skip `draining`, and can halt in any phase.

import { assert } from '../../raft/assert.ts'

/** What a node that will stop tells the other members in its reports. The announcement is never withdrawn. */
interface Farewell {
  /** Whether workers depend on this node, so that it waits for them. See services/sessions/stopping-workers.ts. */
  readonly hasAnnouncedStop: boolean
  /** Whether the node leaves the cluster. `confirmed`: a member has said that it has left. See members/leaving.ts. */
  readonly leaving: 'no' | 'asked' | 'confirmed'
}

export type NodeLife =
  /** The node loads its store and opens its port. Its main loop does not run yet. */
  | { readonly phase: 'new' }
  | { readonly phase: 'running' }
  /** The node still serves all requests, while it waits for its workers or leaves the cluster. */
  | { readonly phase: 'draining'; readonly farewell: Farewell }
  /** The node refuses new writes, transfers leadership, and finishes the requests in progress. */
  | { readonly phase: 'stopping'; readonly farewell: Farewell }
  /** The node's main loop has ended, after an orderly stop or a fatal error. */
  | { readonly phase: 'stopped'; readonly farewell: Farewell }

export type LifeEvent = 'start' | 'announce-stop' | 'ask-to-leave' | 'confirm-leaving' | 'begin-stop' | 'halt'

const noFarewell: Farewell = { hasAnnouncedStop: false, leaving: 'no' }

/** Returns whether the node has announced its stop, and whether it is leaving the cluster. */
export function farewellOf(life: NodeLife): Farewell {
  return life.phase === 'new' || life.phase === 'running' ? noFarewell : life.farewell
}

/** Returns the node's lifecycle state after the event. Throws if the event is illegal in the current phase. */
export function lifeAfter(life: NodeLife, event: LifeEvent): NodeLife {
  const { phase } = life
  const farewell = farewellOf(life)
  const illegal = () => `The event ${event} is illegal for a node that is ${phase}`
  const withFarewell = (change: Partial<Farewell>): NodeLife => {
    assert(phase !== 'new', illegal)
    return { phase: phase === 'running' ? 'draining' : phase, farewell: { ...farewell, ...change } }
  }
  switch (event) {
    case 'start':
      assert(phase === 'new', illegal)
      return { phase: 'running' }
    case 'announce-stop':
      return withFarewell({ hasAnnouncedStop: true })
    case 'ask-to-leave':
      return withFarewell({ leaving: 'asked' })
    case 'confirm-leaving':
      assert(farewell.leaving !== 'no', illegal)
      return withFarewell({ leaving: 'confirmed' })
    case 'begin-stop':
      assert(phase === 'running' || phase === 'draining', illegal)
      return { phase: 'stopping', farewell }
    case 'halt':
      assert(phase !== 'stopped', illegal)
      return { phase: 'stopped', farewell }
    default:
      return event satisfies never
  }
}

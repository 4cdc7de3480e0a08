// Changes of leadership that the sidecar reports to its application.

import { objectOf } from './batch.ts'
import { Refusal } from './reply.ts'

export interface LeadershipChange {
  /**
   * `acquired`: this node leads, and this application has applied everything that was committed before. `lost`: this
   * node had `acquired` leadership and no longer leads. `changed`: another leader is known, or none.
   */
  readonly event: 'acquired' | 'lost' | 'changed'
  /** The node that leads, or null when none is known. */
  readonly leader: string | null
  readonly term: number
  /**
   * Rises with each leader. A resource that must obey only the newest leader refuses a token that is lower than one it
   * has seen.
   */
  readonly fencingToken: number
}

export function readLeadership(body: unknown): LeadershipChange {
  const { event, leader, term, fencingToken } = objectOf(body, 'The body')
  if (event !== 'acquired' && event !== 'lost' && event !== 'changed') throw new Refusal(400, '`event` is not known')
  if (leader !== null && typeof leader !== 'string') throw new Refusal(400, '`leader` is not an id')
  if (typeof term !== 'number' || typeof fencingToken !== 'number') throw new Refusal(400, '`term` is not a number')
  return { event, leader, term, fencingToken }
}

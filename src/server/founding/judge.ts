// Decides what a node with an empty data directory does, from what the other nodes have answered. README.md says why
// this never founds a second cluster.

import type { Founding, NodeAnswer } from '../peers/introductions/introduction.ts'
import { agreedUnixMs, beginningAfter } from '../raft/beginning.ts'
import type { EntryId } from '../raft/entry.ts'

export interface EmptyNode {
  readonly name: string
  readonly incarnation: string
  /** Digest of the names in MEMBERS. Null: this node only joins. */
  readonly membersDigest: string | null
}

/** What a place has answered. */
export type Heard = NodeAnswer | { readonly type: 'silent'; readonly why: string }

export type Decision =
  /** This node founds the cluster. The log begins after the entry `after`. */
  | { readonly kind: 'found'; readonly founders: Readonly<Record<string, string>>; readonly after: EntryId }
  /** The cluster was founded with this node. */
  | { readonly kind: 'follow'; readonly founding: Founding }
  /** A cluster exists, and these places belong to it. */
  | { readonly kind: 'join'; readonly through: readonly string[] }
  /** These places must answer something else first. When there are none, the founder is about to act. */
  | { readonly kind: 'wait'; readonly for: readonly FoundingObstacle[]; readonly founder: string }

export interface FoundingObstacle {
  readonly place: string
  readonly why: string
}

const noEntry: EntryId = { index: 0, term: 0 }

/** `heard` has every other node: by name when MEMBERS names it, otherwise by address. `unixMs` is this node's clock. */
export function judge(own: EmptyNode, heard: ReadonlyMap<string, Heard>, unixMs: number): Decision {
  const through: string[] = []
  for (const [place, answer] of heard) {
    if (answer.type !== 'member') continue
    if (answer.founding.founders[own.name] === own.incarnation) return { kind: 'follow', founding: answer.founding }
    through.push(place)
  }
  if (through.length > 0) return { kind: 'join', through }

  const founders: Record<string, string> = { [own.name]: own.incarnation }
  const clocks = [unixMs]
  const obstacles: FoundingObstacle[] = []
  for (const [place, answer] of heard) {
    const why = obstacleTo(own, place, answer)
    if (why !== null) obstacles.push({ place, why })
    if (why !== null || answer.type !== 'waiting') continue
    founders[place] = answer.incarnation
    clocks.push(answer.unixMs)
  }
  // The names in JOIN may have only the address of this node, for example while the others are not in the DNS yet.
  if (own.membersDigest === null && obstacles.length === 0)
    obstacles.push({ place: 'another node', why: 'JOIN leads only to this node' })
  const [founder = own.name] = Object.keys(founders).sort()
  const mayFound = own.membersDigest !== null && obstacles.length === 0 && founder === own.name
  if (!mayFound) return { kind: 'wait', for: obstacles, founder }
  return { kind: 'found', founders, after: beginningAfter(noEntry, agreedUnixMs(clocks)) }
}

/** Why no cluster can be founded together with the node at this place, or null. */
function obstacleTo(own: EmptyNode, place: string, heard: Heard): string | null {
  if (heard.type !== 'waiting') return heard.type === 'silent' ? heard.why : 'it has a cluster'
  if (own.membersDigest === null) return 'it has no cluster either'
  if (heard.name !== place) return `the node at its address calls itself ${heard.name}`
  if (heard.membersDigest === null) return 'it only joins an existing cluster'
  return heard.membersDigest === own.membersDigest ? null : 'its MEMBERS names other nodes'
}

// Decides from the digests that members have reported whether their stores are equal, and which ones differ. A member
// is blamed only when a majority of the voters has another digest. A finding stays until a later comparison replaces it
// or the member is gone, because a restart makes a node forget its digests but may not repair its store.

import { smallestOf } from '../../../common/lists.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { StoreComparison, StoreDigest } from '../contract.ts'

export interface Witness {
  readonly id: NodeId
  readonly isVoter: boolean
  /** Whether this member's state was copied from another member. Its digest then does not count towards a majority. */
  readonly isCopy?: boolean
  /** The member's recent digests. Empty when it has reported none, or runs another release. */
  readonly digests: readonly StoreDigest[]
}

/** The members that have the same digest at the same index. */
type Group = readonly Witness[]

/** When a member's digest (the hash of its state) last matched the majority's, and since when it differs. */
interface Standing {
  /** `index` is the last index at which the member was compared. `equalIndex` is the last at which it matched. */
  readonly index: number
  readonly equalIndex: number | null
  /** The first index after `equalIndex` at which the member differed from the majority. */
  readonly differentIndex: number | null
}

/** A disagreement in which the members' state hashes (digests) differ, and no hash has a majority. */
interface Split {
  /** The first index at which the digests differed without a majority. */
  readonly index: number
  readonly groups: readonly Group[]
  /** Time from which the status shows the disagreement. Until then, missing voters may still form a majority. */
  readonly shownFromMs: number
}

/** Compares the members' digests (hashes of their state), and remembers which members differ from the majority. */
export class DigestTally {
  readonly #patienceMs: number
  readonly #standings = new Map<NodeId, Standing>()
  /** The newest digest that a majority has. */
  #agreed: { readonly index: number; readonly group: Group } | null = null
  #split: Split | null = null

  /** `patienceMs`: for how long a disagreement waits for the digests of the other voters. */
  constructor(patienceMs: number) {
    this.#patienceMs = patienceMs
  }

  /** Compares the digests of `members`, which must be all current members. Returns which of them agree or differ. */
  update(members: readonly Witness[], nowMs: number): StoreComparison {
    const voters = countVoters(members)
    for (const [index, groups] of groupsByIndex(members)) {
      const agreeing = groups.find((group) => isMajority(group, groups, voters))
      if (agreeing !== undefined) this.#noteMajority(index, agreeing, groups)
      else if (groups.length > 1 && index > (this.#agreed?.index ?? 0)) {
        const before = this.#split ?? { index, shownFromMs: nowMs + this.#patienceMs }
        const shownFromMs = countVoters(groups.flat()) === voters ? nowMs : before.shownFromMs
        this.#split = { index: before.index, groups, shownFromMs }
      }
    }
    this.#forgetAllBut(new Set(members.map(({ id }) => id)))
    return this.#describe(members, nowMs)
  }

  /** Records the digest that a majority has at `index`, and for each member whether it agrees. */
  #noteMajority(index: number, agreeing: Group, groups: readonly Group[]): void {
    if (index >= (this.#agreed?.index ?? 0)) this.#agreed = { index, group: agreeing }
    if (this.#split !== null && index >= this.#split.index) this.#split = null
    for (const group of groups) {
      for (const { id } of group) {
        const before = this.#standings.get(id) ?? { index: 0, equalIndex: null, differentIndex: null }
        if (index <= before.index) continue
        const equal = { index, equalIndex: index, differentIndex: null }
        const different = { ...before, index, differentIndex: before.differentIndex ?? index }
        this.#standings.set(id, group === agreeing ? equal : different)
      }
    }
  }

  /** Forgets the comparison results of all nodes that are not in `ids`, the current members. */
  #forgetAllBut(ids: ReadonlySet<NodeId>): void {
    for (const id of this.#standings.keys()) if (!ids.has(id)) this.#standings.delete(id)
    if (this.#split === null) return
    const groups = this.#split.groups.map((group) => group.filter(({ id }) => ids.has(id)))
    const left = groups.filter((group) => group.length > 0)
    this.#split = left.length > 1 ? { ...this.#split, groups: left } : null
  }

  /** Returns the result of the comparison: which members agree, which differ, and from which index. */
  #describe(members: readonly Witness[], nowMs: number): StoreComparison {
    const agreeing = namesOf(this.#agreed?.group ?? [])
    const outliers = members.filter(({ id }) => (this.#standings.get(id)?.differentIndex ?? null) !== null)
    const standings = outliers.map(({ id }) => this.#standings.get(id) as Standing)
    const equalIndex =
      smallestOf(
        standings.map((each) => each.equalIndex ?? 0),
        this.#agreed?.index ?? 0,
      ) || null
    const split = this.#split !== null && nowMs >= this.#split.shownFromMs ? this.#split : null
    const index = smallestOf(
      standings.map((each) => each.differentIndex ?? never),
      split?.index ?? never,
    )
    if (split !== null)
      return { equalIndex, agreeing: [], difference: { index, outliers: [], groups: split.groups.map(namesOf) } }
    if (outliers.length === 0) return { equalIndex, agreeing, difference: null }
    // List voters first: they should be replaced first, because the other members get their snapshots from them.
    const inOrder = outliers.toSorted((a, b) => Number(b.isVoter) - Number(a.isVoter))
    return { equalIndex, agreeing, difference: { index, outliers: namesOf(inOrder), groups: [] } }
  }
}

const never = Number.POSITIVE_INFINITY

/** Groups the members by equal digest at each index, in ascending order of the indexes. */
function groupsByIndex(members: readonly Witness[]): readonly (readonly [index: number, groups: readonly Group[]])[] {
  const byIndex = new Map<number, Map<number, Witness[]>>()
  for (const member of members) {
    for (const { index, digest } of member.digests) {
      const group = byIndex.getOrInsert(index, new Map()).getOrInsert(digest, [])
      if (group.at(-1) !== member) group.push(member)
    }
  }
  return [...byIndex].sort(([a], [b]) => a - b).map(([index, byDigest]) => [index, [...byDigest.values()]])
}

/**
 * Whether this group has a majority of the voters. Non-voters do not count, because many may have copied one snapshot.
 * In a cluster with one voter, the group needs a second member, and more than half of the members that reported.
 */
function isMajority(group: Group, groups: readonly Group[], voters: number): boolean {
  if (2 * countVoters(group.filter(({ isCopy }) => !isCopy)) <= voters) return false
  return voters > 1 || (group.length > 1 && 2 * group.length > groups.flat().length)
}

function countVoters(members: readonly Witness[]): number {
  return members.filter(({ isVoter }) => isVoter).length
}

function namesOf(group: Group): readonly string[] {
  return group.map(({ id }) => nodeName(id))
}

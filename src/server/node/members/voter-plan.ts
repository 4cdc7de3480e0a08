// Decides which members vote: an odd number up to the limit, spread over the zones. It also keeps the list free of
// machines that are gone. The plan has no memory, so a new leader continues it from any state. Each change is one
// entry, and raft/membership.ts refuses those that would be unsafe.

import type { Configuration, Member } from '../../raft/configuration.ts'
import type { MemberChange } from '../../raft/membership.ts'

const defaultMaxVoters = 5
/** Lost machines never shrink a cluster below this, because two voters survive no failure. */
export const minVoters = 3
/** Beyond this number, lost members leave the list before their day is over. */
const maxLost = 100

/** A member as the leader sees it. */
export interface Observed extends Member {
  /**
   * `ready`: it answers, keeps up, and its disk works. `lost`: the leader has had no contact for a minute. `unknown`: a
   * new leader has not heard it yet.
   */
  readonly state: 'ready' | 'unready' | 'unknown' | 'lost'
  readonly zone: string | null
  readonly leads: boolean
  /** It stops, and wants to leave the cluster. */
  readonly isLeaving: boolean
  /** It has been connected for so long that it is worth a change of the voters. */
  readonly isSteady: boolean
  /** It stays listed while it is lost. */
  readonly isPermanent: boolean
  /** An operator has promoted it, so another voter should make room. */
  readonly isChosen: boolean
}

export interface PlanTime {
  readonly unixMs: number
  /** A lost member leaves the list after this time. */
  readonly forgetAfterMs: number
}

/** The changes that are due, the most urgent first. The leader appends the first one that is possible now. */
export function planChanges(
  { maxVoters }: Configuration,
  members: readonly Observed[],
  time: PlanTime,
): readonly MemberChange[] {
  if (maxVoters === undefined) return [{ kind: 'voters', maxVoters: defaultMaxVoters }]
  const ofVoters = changeOfVoters(members, maxVoters)
  // A joining member is complete when it has its final role, so it does not stand by on its way to a vote.
  const others = members.filter(
    (member) =>
      member.role !== 'voter' && !(ofVoters?.kind === 'promote' && member.role === 'joining' && isSpare(member)),
  )
  const ofOthers = others.flatMap((member) => changeOfOther(member, time) ?? [])
  return [...(ofVoters === null ? [] : [ofVoters]), ...ofOthers, ...surplusOfLost(others)]
}

/** How many voters a cluster gets. `staying` of its `voters` work, and `spare` members could vote. */
export function wantedVoters(voters: number, staying: number, spare: number, maxVoters: number): number {
  if (voters + spare < minVoters) return voters
  const possible = Math.min(staying + spare, maxVoters)
  return Math.max(possible % 2 === 1 ? possible : possible - 1, minVoters)
}

function changeOfVoters(members: readonly Observed[], maxVoters: number): MemberChange | null {
  const voters = members.filter(({ role }) => role === 'voter')
  const staying = voters.filter(({ state, isLeaving }) => state !== 'lost' && !isLeaving)
  const spare = members.filter(isSpare)
  const wanted = wantedVoters(voters.length, staying.length, spare.length, maxVoters)
  // A member without a zone may be in any of them, so it votes only if one zone would otherwise have three.
  const doubt = members.some(({ zone }) => zone !== null) ? 1.5 : 0
  const crowd = ({ zone }: Observed) =>
    staying.filter((voter) => voter.zone === zone).length + (zone === null ? doubt : 0)
  const [best] = sortedBy(spare, (member) => [crowd(member), Number(!member.isSteady)])
  // Of equal voters, the one that joined last goes first.
  const [worst] = sortedBy(voters.toReversed(), (voter) => [
    Number(voter.state !== 'lost'),
    Number(!voter.isLeaving),
    Number(voter.state === 'ready'),
    Number(voter.isChosen),
    -crowd(voter),
    Number(voter.leads),
  ])
  if (worst === undefined) return null
  const standBy = { kind: 'stand-by', id: worst.id } as const
  const promote = best === undefined ? null : ({ kind: 'promote', id: best.id } as const)
  // A lost voter goes before its successor comes. Otherwise it would raise the majority without helping to reach it.
  if (worst.state === 'lost' && (voters.length > wanted || promote !== null)) return standBy
  if (voters.length > wanted) {
    // A member that the leader has not heard yet may be the one that makes the number odd.
    const mayGrow = voters.length < maxVoters && members.some(({ state }) => state === 'unknown')
    return mayGrow && !worst.isLeaving ? null : standBy
  }
  // A voter that leaves still works, so its successor comes first.
  if (voters.length < wanted || worst.isLeaving) return promote
  const isCalm = voters.every(({ state }) => state === 'ready')
  // The next plan then takes a voter from the crowded zone.
  return isCalm && best?.isSteady && crowd(best) + 1 < crowd(worst) ? promote : null
}

function isSpare({ role, state, isLeaving }: Observed): boolean {
  return (role === 'standby' || role === 'joining') && state === 'ready' && !isLeaving
}

function changeOfOther(member: Observed, { unixMs, forgetAfterMs }: PlanTime): MemberChange | null {
  const { id, role, state, lostAtMs, isLeaving } = member
  if (isLeaving) return { kind: 'depart', id }
  if (state === 'unknown') return null
  if (state !== 'lost') {
    if (lostAtMs !== undefined) return { kind: 'lose', id, atMs: null }
    return role === 'joining' && state === 'ready' ? { kind: 'stand-by', id } : null
  }
  if (lostAtMs === undefined) return { kind: 'lose', id, atMs: unixMs }
  return unixMs - lostAtMs >= forgetAfterMs && !member.isPermanent ? { kind: 'depart', id } : null
}

function surplusOfLost(members: readonly Observed[]): readonly MemberChange[] {
  const lost = members.filter(
    ({ state, lostAtMs, isPermanent }) => state === 'lost' && lostAtMs !== undefined && !isPermanent,
  )
  const oldest = lost.length > maxLost ? sortedBy(lost, ({ lostAtMs = 0 }) => [lostAtMs]).slice(0, 1) : []
  return oldest.map(({ id }) => ({ kind: 'depart', id }))
}

/** Sorts by the first number that differs, lowest first. */
export function sortedBy<T>(items: readonly T[], numbersOf: (item: T) => readonly number[]): readonly T[] {
  const ranked = items.map((item) => ({ item, numbers: numbersOf(item) }))
  ranked.sort((a, b) => a.numbers.reduce((order, number, at) => order || number - (b.numbers[at] ?? 0), 0))
  return ranked.map(({ item }) => item)
}

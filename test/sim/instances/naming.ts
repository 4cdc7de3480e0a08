// What the cluster must say about a wrong result once the faults have ended.

import { quorum, voterIds } from '../../../src/server/raft/configuration.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'

/** A wrong result, and the healthy voters that hold the right one. */
interface Evidence {
  readonly index: number
  readonly witnesses: readonly Member[]
}

/** Says what is missing. Null when each wrong result that can be found is named, and has had its consequences. */
export function whatIsUnnamed(site: Site, core: readonly Member[]): string | null {
  const { invariants, profile } = site
  const majority = quorum(voterIds(invariants.configuration).length)
  for (const member of core) {
    const { id } = member
    const evidence = evidenceAgainst(site, member, core)
    const { finding } = invariants.model.application.of(id)
    const [first] = evidence
    if (first === undefined) continue
    const past = member.pastDifference
    if (past && (past.earlierIndex ?? past.index) <= first.index) continue
    // No member asks an outvoted instance, so a result that it has shared with a wrong majority stays undisputed.
    const isExcused = (index: number) => finding?.isOutvoted && invariants.instances.excuseSharedResult(index)
    const missed = evidence.find(({ index }) => finding === null || (index < finding.index && !isExcused(index)))
    if (finding === null || missed !== undefined)
      return `${id} has answered ${missed?.index} wrongly, and its finding is ${JSON.stringify(finding)}`
    // A copy that was made after the difference began may only repeat its source.
    const counts = (witness: Member) => {
      const { copy } = invariants.model.application.of(witness.id)
      return copy === undefined || copy.isSettled || copy.index < finding.index
    }
    // With digests, an earlier copy and its source are one witness until the copy is confirmed.
    const votesOf = ({ witnesses }: Evidence) =>
      new Set(witnesses.filter(counts).map(({ id }) => (profile.app?.machine?.digest ? originOf(site, id) : id))).size
    // An only voter outvotes no member. A replay that differs from the past causes no finding.
    if (past || majority === 1 || !evidence.some((each) => votesOf(each) >= majority)) continue
    if (!finding.isOutvoted) return `${id} differs from a majority, and is not outvoted`
    if (!profile.app?.machine?.deterministic || invariants.instances.flawed.size > 1) continue
    if (!member.isSetAside) return `${id} is outvoted, and not set aside`
  }
  return core.find((member) => member.isSetAside && member.node?.leader()?.self && hasSuccessor(site, core))
    ? 'the leader is set aside'
    : null
}

/**
 * The wrong results of this member that can be found, in order. A result counts only on a node that has received it,
 * and has not been restarted since: a lost answer, a snapshot or a kill leaves no hash. Results from before the end of
 * a finding are not compared any more. A member without a vote asks only one or two of the voters.
 */
export function evidenceAgainst({ invariants }: Site, { id, isVoter }: Member, core: readonly Member[]): Evidence[] {
  const { instances, model, configuration } = invariants
  const holds = (id: string, index: number, isWrong: boolean) =>
    instances.received(id).get(index) === isWrong && index > model.application.of(id).clearedIndex
  const voters = core.filter((each) => {
    const { finding } = model.application.of(each.id)
    return each.isVoter && !instances.flawed.has(each.id) && !finding?.isOutvoted && finding?.copiedFrom === undefined
  })
  const needed = isVoter ? 1 : voterIds(configuration).length
  return [...instances.received(id).keys()]
    .filter((index) => holds(id, index, true))
    .map((index) => ({ index, witnesses: voters.filter((voter) => holds(voter.id, index, false)) }))
    .filter(({ witnesses }) => witnesses.length >= needed)
    .sort((a, b) => a.index - b.index)
}

/** The member from which this one has its state, through unconfirmed copies. Copies may form a cycle. */
function originOf(site: Site, id: string, passed: readonly string[] = []): string {
  if (passed.includes(id)) return passed.slice(passed.indexOf(id)).sort().join()
  const { copy } = site.invariants.model.application.of(id)
  return copy === undefined || copy.isSettled ? id : originOf(site, copy.from, [...passed, id])
}

function hasSuccessor({ invariants }: Site, core: readonly Member[]): boolean {
  return core.some(
    ({ id, isVoter }) =>
      isVoter && !invariants.instances.flawed.has(id) && !invariants.model.application.of(id).finding?.isSetAside,
  )
}

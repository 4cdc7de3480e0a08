// Chooses the instance whose state a repair copies. Without one, it throws RepairError with the reason.

import { RepairError } from '../../base/errors.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import { instanceOf, versionAt } from '../../store/application.ts'
import { sortedBy } from '../members/voter-plan.ts'
import type { Core } from '../shared/core.ts'
import type { ReportedInstance } from './findings.ts'
import { witnessesAmong } from './witnesses.ts'

type Uses = Pick<Core, 'store' | 'voters'>

type All = readonly ReportedInstance[]

/** Whether the instance can answer the newest request for digests, and has not yet. */
export function owesDigest({ store }: Uses, { id, report, isRunning }: ReportedInstance): boolean {
  const { repair } = instanceOf(store.application, id)
  // A follower can learn from the log that a repair is done, while its last report is from the time of the restore.
  const isRestored = repair?.state === 'done' && report?.repair?.index === repair.index && report.repair.step !== 'done'
  const canAnswer = (isRunning || isRestored) && report?.machine?.digest === true
  return canAnswer && report.digest?.index !== store.application.digestIndex
}

/** False when its own node knows that the state does not follow from the log. */
function followsLog({ report }: ReportedInstance): boolean {
  return !report?.pastDifference && !report?.digestDiffersAt && report?.comparison !== 'skipped'
}

export class SourceChoice {
  readonly #core: Uses
  /** The member to repair. */
  readonly #member: NodeId
  readonly #attempt: string

  constructor(core: Uses, member: NodeId, attempt: string) {
    this.#core = core
    this.#member = member
    this.#attempt = attempt
  }

  /** The source that an operator has named. */
  named(all: All, from: NodeId): NodeId {
    this.#refuseUnable(all)
    if (from === this.#member) throw this.refusal('it cannot be its own source. Name another member')
    if (all.some((each) => each.id === from && this.#isUsable(each))) return from
    throw this.refusal(
      `the application of ${nodeName(from)} takes no commands, or is being repaired. Choose another source`,
    )
  }

  /** An instance without a finding. `isRight` narrows the choice. */
  any(all: All, isRight: (instance: ReportedInstance) => boolean = () => true): NodeId {
    this.#refuseUnable(all)
    const { store, voters } = this.#core
    const findingOf = (id: NodeId) => instanceOf(store.application, id).finding
    const finding = findingOf(this.#member)
    if (finding !== null && !finding.isOutvoted) throw this.#undecided('no majority agrees on the right state')
    const usable = all.filter(
      (each) => this.#isUsable(each) && findingOf(each.id) === null && followsLog(each) && isRight(each),
    )
    const [best] = sortedBy(usable, ({ id }) => [Number(!finding?.others.includes(id)), Number(!voters.includes(id))])
    if (best !== undefined) return best.id
    if (all.length === 1) throw this.refusal('the cluster has no other member')
    throw this.#undecided('each other instance differs too, or takes no commands')
  }

  /** Like `any`, after a request for digests. If those of the other instances differ, only a majority's counts. */
  byDigests(all: All): NodeId {
    const { store, voters } = this.#core
    const others = all.filter(({ id }) => id !== this.#member)
    if (others.some((each) => voters.includes(each.id) && owesDigest(this.#core, each)))
      throw this.#undecided('the other instances have not given their digests in time')
    const digestOf = ({ report }: ReportedInstance) =>
      report?.digest?.index === store.application.digestIndex && report.digest.digest !== null ? report.digest : null
    return this.any(all, (candidate) => {
      const own = digestOf(candidate)
      if (own === null) return !others.some(digestOf)
      // Another version may compute its digest in another way.
      const comparable = all.filter((each) => digestOf(each)?.version === own.version)
      const equal = comparable.filter((each) => digestOf(each)?.digest === own.digest)
      const isDisputed = comparable.some((each) => !this.#sharesFinding(each.id) && !equal.includes(each))
      const agreeing = voters.filter((id) => equal.some((each) => each.id === id))
      return !isDisputed || witnessesAmong(store.application, agreeing).length > voters.length / 2
    })
  }

  /** Whether this is the member to repair, or one of the two has inherited its finding from the other. */
  #sharesFinding(id: NodeId): boolean {
    const findingOf = (each: NodeId) => instanceOf(this.#core.store.application, each).finding
    if (id === this.#member || findingOf(id)?.copiedFrom === this.#member) return true
    return findingOf(id) !== null && findingOf(this.#member)?.copiedFrom === id
  }

  refusal(why: string): RepairError {
    return new RepairError('cannot-repair', `${this.#attempt}: ${why}`)
  }

  #undecided(why: string): RepairError {
    const name = nodeName(this.#member)
    return this.refusal(`${why}. Choose the instance with the right state: raft-sidecar repair ${name} --from NODE`)
  }

  #refuseUnable(all: All): void {
    const {
      machineProblem,
      knownVersion = null,
      machine,
      refusesSnapshot,
    } = all.find(({ id }) => id === this.#member)?.report ?? {}
    const version = versionAt(this.#core.store.application, Number.POSITIVE_INFINITY)
    if (machineProblem) throw this.refusal('its application describes itself wrongly. Run `raft-sidecar why` there')
    if (knownVersion === null && !refusesSnapshot)
      throw this.refusal('its application does not answer. Start the application and its sidecar, and try again')
    if ((knownVersion ?? machine?.version ?? 1) < version)
      throw this.refusal(`its application does not know version ${version}. Deploy that first`)
  }

  #isUsable({ id, isRunning }: ReportedInstance): boolean {
    return id !== this.#member && isRunning && instanceOf(this.#core.store.application, id).repair?.state !== 'running'
  }
}

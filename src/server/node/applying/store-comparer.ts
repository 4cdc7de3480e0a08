// Compares the digests of the members' stores, and tells the journal when a difference begins or ends. Only the status
// reads the result: elections, reads and writes never depend on it.

import type { StoreComparison, StoreDifference } from '../contract.ts'
import { DigestTally, type Witness } from '../members/digest-tally.ts'
import type { MemberReports } from '../members/member-reports.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import { some } from '../shared/problem.ts'
import type { StoreDigests } from './store-digests.ts'

type Uses = CoreWith<'members', 'observer'>

export class StoreComparer implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #reports: MemberReports
  readonly #digests: StoreDigests
  readonly #tally: DigestTally
  #status: StoreComparison = { equalIndex: null, agreeing: [], difference: null }
  #comparedMs = Number.NEGATIVE_INFINITY
  /** The last sentence about a difference that this node has logged. Null while the stores are equal. */
  #told: string | null = null

  constructor(core: Uses, reports: MemberReports, digests: StoreDigests) {
    this.#core = core
    this.#reports = reports
    this.#digests = digests
    this.#tally = new DigestTally(5 * core.options.raft.electionTimeoutMaxMs)
  }

  get status(): StoreComparison {
    return this.#status
  }

  /** Compares the members' store digests, at most once per election timeout, and logs any change of the result. */
  tick(nowMs: number): void {
    if (nowMs - this.#comparedMs < this.#core.options.raft.electionTimeoutMinMs) return
    this.#comparedMs = nowMs
    this.#status = this.#tally.update(this.#witnesses(), nowMs)
    this.#tell(this.#status)
  }

  /** Returns each member with the store digests that it has reported. Members on another release get an empty list. */
  #witnesses(): readonly Witness[] {
    const { members, options } = this.#core
    return members.map(({ id, role }) => {
      const report = this.#reports.of(id)
      // Another release may compute its digest in another way.
      const reported = report?.version === options.release ? report.digests : undefined
      return { id, isVoter: role === 'voter', digests: id === options.id ? this.#digests.newest : (reported ?? []) }
    })
  }

  /** Logs an event when a difference between the stores begins, changes or ends. */
  #tell({ equalIndex, difference }: StoreComparison): void {
    const { observer } = this.#core.options
    const what = difference && describeDifference(difference, equalIndex)
    if (what === this.#told) return
    this.#told = what
    if (difference === null) {
      const sentence = 'No store is known to differ any more'
      observer.event({ type: 'storesCompared', outcome: 'equal', index: equalIndex ?? 0, sentence })
    } else {
      const sentence = `${what} Run \`raft-sidecar why\` to see what to do`
      observer.event({ type: 'storesCompared', outcome: 'different', index: difference.index, sentence })
    }
  }
}

/** Returns sentences for the operator that say which members' stores differ, and since which entries. */
export function describeDifference({ index, outliers, groups }: StoreDifference, equalIndex: number | null): string {
  const range = equalIndex === null ? `at or before entry ${index}` : `between entries ${equalIndex} and ${index}`
  if (outliers.length === 0) {
    const sides = groups.map((group) => some(group)).join(' against ')
    return `The stores began to differ ${range}: ${sides}. No majority of the voters has one store, so it is unknown which is right.`
  }
  const subject = `The ${outliers.length === 1 ? 'store' : 'stores'} of ${some(outliers)}`
  return `${subject} began to differ from that of the majority ${range}. Reads and workers there may get wrong data.`
}

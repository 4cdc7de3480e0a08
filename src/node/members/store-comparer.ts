// Compares the digests of the members' stores, and tells the journal when a difference begins or ends. Only the status
// reads the result: elections, reads and writes never depend on it.

import type { StoreDigests } from '../applying/store-digests.ts'
import type { StoreComparison } from '../contract.ts'
import type { Core } from '../core.ts'
import { describeDifference } from '../status/problems/differing-stores.ts'
import { DigestTally, type Witness } from './digest-tally.ts'
import type { MemberReports } from './member-reports.ts'

export class StoreComparer {
  readonly #core: Core
  readonly #reports: MemberReports
  readonly #digests: StoreDigests
  readonly #tally: DigestTally
  #status: StoreComparison = { equalIndex: null, agreeing: [], difference: null }
  #comparedMs = Number.NEGATIVE_INFINITY
  /** The sentence about the difference that the journal has got last. Null while the stores are equal. */
  #told: string | null = null

  constructor(core: Core, reports: MemberReports, digests: StoreDigests) {
    this.#core = core
    this.#reports = reports
    this.#digests = digests
    this.#tally = new DigestTally(5 * core.options.raft.electionTimeoutMaxMs)
  }

  get status(): StoreComparison {
    return this.#status
  }

  tick(nowMs: number): void {
    if (nowMs - this.#comparedMs < this.#core.options.raft.electionTimeoutMinMs) return
    this.#comparedMs = nowMs
    this.#status = this.#tally.update(this.#witnesses(), nowMs)
    this.#tell(this.#status)
  }

  #witnesses(): readonly Witness[] {
    const { members, options } = this.#core
    return members.map(({ id, role }) => {
      const report = this.#reports.of(id)
      // Another release may compute its digest in another way.
      const reported = report?.version === options.release ? report.digests : undefined
      return { id, isVoter: role === 'voter', digests: id === options.id ? this.#digests.newest : (reported ?? []) }
    })
  }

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

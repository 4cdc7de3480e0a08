// A leader that learns of a later cluster writes one entry. Without it, a quiet cluster would forget in a power cut
// that it has continued, and would give way to a restore that was a mistake (later-restores.ts).

import { since } from '../../../common/cluster-version.ts'
import { timeOfBeginning } from '../../founding/beginning.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { Rivals } from './rivals.ts'

type Uses = CoreWith<'raft' | 'store' | 'unixMs'>

export class RestoreRecorder implements Duty {
  readonly runsOn = 'ready leader'
  readonly #core: Uses
  readonly #rivals: Rivals
  readonly #writeEntry: (nowMs: number) => void

  constructor(core: Uses, rivals: Rivals, writeEntry: (nowMs: number) => void) {
    this.#core = core
    this.#rivals = rivals
    this.#writeEntry = writeEntry
  }

  tick(nowMs: number): void {
    const { raft, store } = this.#core
    // The clock of the other cluster may be ahead. An entry from before its beginning would prove nothing.
    const isDue = this.#rivals.others.some(({ after }) => {
      const beganMs = timeOfBeginning(after)
      return beganMs > raft.log.lastTimes.timestampMs && beganMs < this.#core.unixMs()
    })
    if (isDue && store.version >= since.tables) this.#writeEntry(nowMs)
  }
}

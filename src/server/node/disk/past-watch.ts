// Tells storage whether to keep compacted entries for `restore --until`, and for how long. This duty never schedules a
// tick, because even an idle node ticks often enough.

import { since } from '../../../common/cluster-version.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { Backups } from '../../store/backups.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'

type Uses = CoreWith<'raft' | 'store' | 'unixMs', 'storage'>

const checkEveryMs = 10_000
const keepMs = 48 * 3_600_000

export class PastWatch implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  #wasWanted: boolean | null = null
  #lastBackups: Backups | null = null
  #checkedMs = Number.NEGATIVE_INFINITY

  constructor(core: Uses) {
    this.#core = core
  }

  tick(nowMs: number): void {
    const isWanted = this.#isWanted
    const { store, options } = this.#core
    if (isWanted === this.#wasWanted && store.backups === this.#lastBackups && nowMs - this.#checkedMs < checkEveryMs)
      return
    this.#wasWanted = isWanted
    this.#checkedMs = nowMs
    this.#lastBackups = store.backups
    const { kept = [] } = store.backups
    // Prefer this member's newest backup, because a restore on this machine finds only the backups that were saved
    // here.
    const newest = kept.findLast(({ member }) => member === nodeName(options.id)) ?? kept.at(-1)
    options.storage.keepPast({ isWanted, oldestMs: this.#core.unixMs() - keepMs, backupIndex: newest?.index })
  }

  /**
   * Whether to keep compacted entries. Null: not known yet. They are useless without a backup, and an earlier release
   * would never remove them.
   */
  get #isWanted(): boolean | null {
    const { store, raft, options } = this.#core
    if (store.version >= since.pastSegments && store.backups.maxAgeMs !== null) return true
    // After a start, the store may not have reached the report of the first backup yet.
    return store.appliedIndex < Math.min(options.storage.recovered.lastIndex, raft.log.lastIndex) ? null : false
  }
}

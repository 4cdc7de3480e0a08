// Carries out an erasure, which removes the remaining copies of deleted data from this node's disk. It takes a snapshot
// after the erasure's log entry, compacts the log through that entry, and removes all older files. The store keeps that
// entry's index, so the work continues after a crash or an absence.
// Invariant: an erasure removes no entry that a listener or an application still needs.

import { nodeName } from '../../raft/configuration.ts'
import type { ErasureDelay, ErasureReport } from '../../status/erasure.ts'
import { quotesText } from '../../store/audit/audit.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import { some } from '../shared/problem.ts'
import type { Installation } from './installation.ts'
import type { SnapshotTaker } from './snapshot-taker.ts'

type Uses = CoreWith<'beginning' | 'fail' | 'firstIndex' | 'gate' | 'kept' | 'store', 'delivery' | 'storage'>

interface Neighbours {
  readonly snapshotTaker: SnapshotTaker
  readonly installation: Installation
  readonly listeners: { needing(index: number): readonly { readonly id: string; readonly isStuck: boolean }[] }
  /**
   * Drops the application's recorded answers before `index`, which may quote erased data. Resolves when no such text is
   * being saved to disk.
   */
  readonly forgetAnswers: (index: number) => Promise<void>
}

/** Interval for checking whether an operator has deleted the old copies of the data that delay an erasure. */
const listEveryMs = 2000
const fixTheCause = 'Fix the cause. `raft-sidecar status` on that machine may say more'

/** Removes the snapshots and log files that may still hold deleted data, after an operator has asked for an erasure. */
export class Eraser implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #neighbours: Neighbours
  /**
   * The index and time of the last removal of old files on this node. `copies` are the paths that still hold old data,
   * which only an operator may delete. `mayGetCopy`: the application was behind the erasure, and a restore may save
   * its old state in the data directory.
   */
  #erased = { index: 0, copies: [] as readonly string[], mayGetCopy: false, atMs: 0 }
  #isRemoving = false

  constructor(core: Uses, neighbours: Neighbours) {
    this.#core = core
    this.#neighbours = neighbours
  }

  /**
   * Index through which an erasure needs the log compacted now. 0 when the log is already compacted that far, or a
   * listener still needs the entries.
   */
  get dueIndex(): number {
    const index = this.#index
    return index < this.#core.firstIndex || this.#neighbours.listeners.needing(index).length > 0 ? 0 : index
  }

  /** The index of the newest erasure, and what delays it on this node. Null if there has been no erasure. */
  get report(): ErasureReport | null {
    const index = this.#core.store.erasureIndex
    return index === 0
      ? null
      : { index, delay: this.#core.gate.erasureDelay ?? this.#whyFilesRemain() ?? this.#delayOfAudit() }
  }

  /** Advances an unfinished erasure: requests a snapshot, and removes the old files once the log is compacted. */
  tick(nowMs: number): void {
    const { snapshotTaker, installation, forgetAnswers } = this.#neighbours
    const index = this.#index
    const erased = this.#erased
    const { delivery } = this.#core.options
    const mayGetCopy = delivery !== null && delivery.appliedIndex < index
    // An application that has caught up can fall behind again, when it restarts with an older state.
    const hasMoved = mayGetCopy !== erased.mayGetCopy
    const isListingDue = hasMoved || (erased.copies.length > 0 && nowMs - erased.atMs >= listEveryMs)
    if (erased.index === index && !isListingDue) return
    snapshotTaker.requireThrough(this.dueIndex)
    if (this.#isRemoving || this.#core.firstIndex <= index) return
    installation.dropBefore(index)
    this.#isRemoving = true
    this.#core.options.storage
      .erase(index, () => forgetAnswers(index), this.#core.store.erasureIndex)
      .then(
        (copies) => {
          this.#isRemoving = false
          if (copies !== null) this.#erased = { index, copies, mayGetCopy, atMs: nowMs }
        },
        (error: unknown) => this.#core.fail(error),
      )
  }

  /**
   * The index through which files must be erased. In a restored cluster, the index is raised to cover the first
   * snapshot, if that snapshot may hold commands from before the erasure.
   */
  get #index(): number {
    const { store, beginning, firstIndex, kept } = this.#core
    const { erasureIndex } = store
    const keptFrom = kept?.from ?? (firstIndex === beginning.index + 1 ? beginning.index : 0)
    return erasureIndex <= keptFrom ? erasureIndex : Math.max(erasureIndex, beginning.index + 1)
  }

  /** Returns why this node still has files with data that must be erased, or null if none is left. */
  #whyFilesRemain(): ErasureDelay | null {
    if (this.#core.firstIndex <= this.#index) return this.#whyLogIsNotCompacted()
    const { index, copies, mayGetCopy } = this.#erased
    if (index < this.#core.store.erasureIndex) return { reason: 'It is removing old files', remedy: null }
    if (copies.length === 0) return mayGetCopy ? this.#delayOfApplication() : null
    const remedy =
      'That may be the only copy of what was replaced. Delete it when you are sure that you need none of it'
    return { reason: `It keeps earlier data in ${some(copies)}`, remedy }
  }

  #delayOfApplication(): ErasureDelay {
    const reason = 'Its application still has a state from before the erasure'
    return { reason, remedy: this.#isApplicationStopped ? fixTheCause : null }
  }

  get #isApplicationStopped(): boolean {
    const { delivery } = this.#core.options
    return delivery !== null && (delivery.blocked ?? delivery.rejected) !== null
  }

  /** Reports audit lines that still quote the filter of a request. An erasure before cluster version 13 leaves them. */
  #delayOfAudit(): ErasureDelay | null {
    const { audit, erasureIndex } = this.#core.store
    if (!audit.lines.some((line) => line.index < erasureIndex && quotesText(line))) return null
    return { reason: 'Its audit record keeps the text of a filter', remedy: 'Erase again' }
  }

  #whyLogIsNotCompacted(): ErasureDelay {
    const { snapshotTaker, listeners } = this.#neighbours
    const { storage } = this.#core.options
    const needing = listeners.needing(this.#index)
    if (needing.length > 0) {
      const stuck = needing.filter(({ isStuck }) => isStuck)
      const names = some((stuck.length > 0 ? stuck : needing).map(({ id }) => nodeName(id)))
      const remedy = stuck.length > 0 ? 'Let that listener catch up. `raft-sidecar status` says what stops it' : null
      return { reason: `It keeps the log for the listener of ${names}`, remedy }
    }
    if ((storage.newestSnapshot?.lastIncluded.index ?? 0) < this.#index) {
      const reason = this.#isApplicationStopped
        ? 'Its snapshot waits for the application, which takes no commands'
        : snapshotTaker.failure
      if (reason === null) return { reason: 'It is taking a snapshot', remedy: null }
      return { reason, remedy: fixTheCause }
    }
    if (snapshotTaker.neededFrom > this.#index)
      return { reason: 'It keeps the log while members catch up', remedy: null }
    const reason = 'Its application offers no snapshots, so the log is the only copy of its state'
    return { reason, remedy: 'Add the snapshot and restore hooks, and erase again' }
  }
}

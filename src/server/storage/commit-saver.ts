// Saves the commit index in the metafile, so that the next start notices a log that has become shorter. It writes once
// per second while the index changes, beside the log and not in its queue.

import type { CommitState } from '../node/ports.ts'
import { isDiskFull } from './disk/disk.ts'
import type { Metafile } from './small-files/metafile.ts'

const saveAfterMs = 1000

export interface CommitSaverOptions {
  readonly after: (delayMs: number, run: () => void) => () => void
  readonly onFailure: (error: unknown) => void
}

export class CommitSaver {
  readonly #metafile: Metafile
  readonly #options: CommitSaverOptions
  #wanted: CommitState
  #savedIndex: number
  #cancelTimer: (() => void) | null = null
  #isSaving = false
  #isStopped = false

  constructor(metafile: Metafile, options: CommitSaverOptions) {
    this.#metafile = metafile
    this.#options = options
    this.#wanted = metafile.content
    this.#savedIndex = metafile.content.commitIndex
  }

  get savedIndex(): number {
    return this.#savedIndex
  }

  /** After a start, the node's own commit index begins below the saved one. */
  note(state: CommitState): void {
    const { commitIndex, isUnconfirmed } = state
    if (commitIndex <= this.#wanted.commitIndex && isUnconfirmed === this.#wanted.isUnconfirmed) return
    this.#wanted = commitIndex > this.#wanted.commitIndex ? state : { ...this.#wanted, isUnconfirmed }
    this.#schedule()
  }

  /** Never rejects. */
  async saveNow(): Promise<void> {
    if (this.#cancelTimer === null) return
    this.#stopTimer()
    this.#isSaving = true
    const state = this.#wanted
    try {
      await this.#metafile.saveCommit(state)
      this.#savedIndex = state.commitIndex
    } catch (error) {
      if (!isDiskFull(error)) this.#options.onFailure(error)
    }
    this.#isSaving = false
    this.#schedule()
  }

  /** Returns the newest state, which may not be saved. */
  stop(): CommitState {
    this.#isStopped = true
    this.#stopTimer()
    return this.#wanted
  }

  #schedule(): void {
    const { commitIndex, isUnconfirmed } = this.#metafile.content
    const isSaved = commitIndex === this.#wanted.commitIndex && isUnconfirmed === this.#wanted.isUnconfirmed
    if (isSaved || this.#isSaving || this.#isStopped) return
    this.#cancelTimer ??= this.#options.after(saveAfterMs, () => void this.saveNow())
  }

  #stopTimer(): void {
    this.#cancelTimer?.()
    this.#cancelTimer = null
  }
}

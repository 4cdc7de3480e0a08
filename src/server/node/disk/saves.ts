// Saves in progress, and the messages that wait for them. A vote or an acknowledgement leaves only when the state that
// it reports is durable.

import { exitCodes, FatalError } from '../../base/errors.ts'
import type { Message } from '../../raft/messages.ts'
import type { Save } from '../../raft/work.ts'
import type { CoreWith } from '../shared/core.ts'
import type { DiskWatch } from './disk-watch.ts'
import type { Installation } from './installation.ts'

type Uses = CoreWith<'fail' | 'guard' | 'schedule' | 'state', 'clock' | 'observer' | 'storage' | 'transport'>

/** Writes Raft's entries, term and vote to disk, and holds back the messages that depend on such a write. */
export class Saves {
  readonly #core: Uses
  readonly #diskWatch: DiskWatch
  readonly #installation: Installation
  /** Id of the newest save that is durable. */
  #savedId = 0
  #hasChanged = false
  #durableTerm = 0
  #durableIndex = 0
  /** Messages that depend on a save in progress, oldest first. */
  #waiting: { readonly after: number; readonly messages: readonly Message[] }[] = []

  constructor(core: Uses, diskWatch: DiskWatch, installation: Installation) {
    this.#core = core
    this.#diskWatch = diskWatch
    this.#installation = installation
  }

  /**
   * The term and the last log index that this process has made durable, or 0. Handshakes report these values, because
   * Raft's own may be behind what this node has acknowledged. Raft learns of a finished write one loop iteration later.
   */
  get durable(): { readonly term: number; readonly lastIndex: number } {
    return { term: this.#durableTerm, lastIndex: this.#durableIndex }
  }

  /** Starts writing a save (new entries, term and vote) to disk. Resolves when it is durable. */
  begin(save: Save, nowMs: number): Promise<void> {
    const { options } = this.#core
    // Save in a microtask, after the messages of this loop iteration were sent. So the peers write to their disks at
    // the same time as this node.
    const durable = Promise.resolve().then(() => options.storage.save(save))
    durable.then(
      () => {
        if (this.#core.state !== 'stopped') this.#saved(save, nowMs)
      },
      (error) => this.#core.fail(error),
    )
    return durable
  }

  /** Sends the messages when the save `after` is durable, which may be now. */
  sendAfter(after: number, messages: readonly Message[]): void {
    if (after > this.#savedId) this.#waiting.push({ after, messages })
    else for (const message of messages) this.#core.options.transport.send(message)
  }

  /** Returns the id of the newest durable disk write, or null if no write has finished since the last call. */
  takeSaved(): number | null {
    if (!this.#hasChanged) return null
    this.#hasChanged = false
    return this.#savedId
  }

  /** Records that a save is durable, and sends the messages that waited for it. */
  #saved(save: Save, begunMs: number): void {
    const { options } = this.#core
    const { clock, observer, transport } = options
    this.#core.guard(() => {
      if (save.id !== this.#savedId + 1) {
        throw new FatalError(
          exitCodes.software,
          `Save ${save.id} became durable after save ${this.#savedId}, out of order`,
        )
      }
      const durationMs = clock.monotonicMs() - begunMs
      observer.event({ type: 'saved', durationMs, entries: save.entries.length })
      this.#savedId = save.id
      this.#hasChanged = true
      this.#durableTerm = save.hardState?.currentTerm ?? this.#durableTerm
      this.#durableIndex = save.entries.at(-1)?.index ?? save.snapshot?.lastIncluded.index ?? this.#durableIndex
      let oldest = this.#waiting[0]
      while (oldest !== undefined && oldest.after <= save.id) {
        for (const message of oldest.messages) transport.send(message)
        this.#waiting.shift()
        oldest = this.#waiting[0]
      }
      this.#diskWatch.saved(durationMs)
      if (save.snapshot !== null) this.#installation.end()
      this.#core.schedule()
    })
  }
}

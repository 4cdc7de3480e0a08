// Lets a backup copy the application's part from the last snapshot, so that an idle application does not pause for it.
// Invariant: this process took that snapshot, it is still the newest, and nothing has concerned the application since.

import { isDeepStrictEqual } from 'node:util'
import { FatalError, messageOf, SnapshotError } from '../../base/errors.ts'
import { type Entry, isCommand } from '../../raft/entry.ts'
import type { SnapshotFile } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'store', 'delivery' | 'storage'>

export class ReusablePart {
  readonly #core: Uses
  /** The store counts commands too, but not at every cluster version. */
  #lastCommand = 0
  #last: { readonly file: SnapshotFile; readonly inputs: object } | null = null

  constructor(core: Uses) {
    this.#core = core
  }

  applied(entry: Entry): void {
    if (isCommand(entry)) this.#lastCommand = entry.index
  }

  /** Everything that can change the application's part. */
  get inputs(): object {
    const { store, options } = this.#core
    const instance = options.delivery?.instance
    return {
      lastCommand: this.#lastCommand,
      lastSkip: store.skips.skipped.at(-1),
      raises: store.application.raises.length,
      // Rises whenever the log says something new about an instance of the application.
      revision: store.application.revision,
      erasureIndex: store.erasureIndex,
      machine: instance?.machine,
      upgradedAt: instance?.report?.upgradedAt,
    }
  }

  /** `inputs` are from when the snapshot began, because the store moves on while it is written. */
  taken(file: SnapshotFile, inputs: object): void {
    this.#last = { file, inputs }
  }

  /** Null when the application must be asked. If the snapshot fails, the next one asks the application. */
  take(): AsyncIterable<Uint8Array> | null {
    const { storage, delivery } = this.#core.options
    const last = this.#last
    this.#last = null
    // The application may be blocked because it refuses this state. A warning may say that the state is cut short.
    if (last === null || !storage.hasApplicationState || delivery?.blocked !== null || delivery.warning !== null)
      return null
    return isDeepStrictEqual(last, { file: storage.newestSnapshot, inputs: this.inputs }) ? this.#read(last.file) : null
  }

  async *#read(file: SnapshotFile): AsyncGenerator<Uint8Array> {
    const stored = await this.#core.options.storage.openSnapshot()
    try {
      if (stored === null || !isDeepStrictEqual(stored.file, file)) throw new Error('another one has replaced it')
      yield* stored.application()
    } catch (cause) {
      // A damaged file does not stop the node, because the application still has the state for a new one.
      const why = cause instanceof FatalError ? 'it is unreadable' : messageOf(cause)
      throw new SnapshotError('snapshot-failed', `Cannot copy the last snapshot: ${why}. Try again`, { cause })
    } finally {
      await stored?.close()
    }
  }
}

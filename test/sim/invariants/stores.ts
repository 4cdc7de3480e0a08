// The built-in store of every node, in memory and in snapshots. At the same index it is the same on every node, and
// matches the log.

import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { CommittedLog } from './committed-log.ts'
import { differenceOf, digestOfText, ReferenceStore } from './reference-store.ts'
import type { Truth } from './truth.ts'

const invariant = 'every node has the same store'

export class Stores {
  readonly #truth: Truth
  readonly #log: CommittedLog

  constructor(truth: Truth, log: CommittedLog) {
    this.#truth = truth
    this.#log = log
  }

  /** `text` is the whole store as in a snapshot at this index. */
  check(id: NodeId, does: string, index: number, text: string): void {
    const committed = this.#log.at(index)
    if (index === 0 || committed?.storeDigest === digestOfText(text)) return
    // After a fork, every check would replay the whole log for a message that is dropped.
    if (!this.#truth.world.applies(invariant)) return
    const reference = new ReferenceStore({ violated: () => {}, reached: () => {} })
    for (let at = 1; at <= index; at++) {
      const entry = this.#log.at(at)?.entry
      if (entry !== undefined) reference.apply(entry)
    }
    const why = committed === null ? 'which is not committed' : differenceOf(text, reference)
    this.#truth.world.violated(invariant, `${id} ${does} the store at ${index}: ${why}`)
  }
}

// Remembers the last digest of this node's instance, and has it asked again when a replay passes that entry. This finds
// changed rules that reach no result. A difference only warns, because a release may also change just its digest.

import type { PastDigest, TakenDigest } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'gate', 'observer' | 'past'>

export class OwnDigest {
  readonly #core: Uses
  /** Whether the application has lost commands that the digest includes, and has not been asked again since. */
  #isReplaying = false

  constructor(core: Uses) {
    this.#core = core
  }

  /** See InstanceRules.replayedDigest. */
  get wanted(): TakenDigest | null {
    return this.#isReplaying ? this.#past : null
  }

  /** The entry at which the last replay had another digest, or null. */
  get differsAt(): number | null {
    const past = this.#past
    return past?.hasDiffered ? past.index : null
  }

  located(position: number): void {
    if (position < (this.#past?.position ?? 0)) this.#isReplaying = true
  }

  /** A digest from which a replay differs is kept, so that a return to the earlier code can end the warning. */
  digested(taken: TakenDigest): void {
    const { past: store, observer } = this.#core.options
    const past = this.#past
    const { index, version, digest } = taken
    this.#isReplaying = false
    if (digest === null) return
    // The state is about to be replaced. The replay after that would rightly have another digest.
    if (this.#core.gate.instance.repair?.state === 'running') return
    if (past?.index !== index || past.version !== version) {
      if (!past?.hasDiffered) void store?.saveDigest({ ...taken, hasDiffered: false })
      return
    }
    const hasDiffered = digest !== past.digest
    if (hasDiffered === past.hasDiffered) return
    void store?.saveDigest({ ...past, hasDiffered })
    const sentence = `After a replay, the application has another digest at entry ${index} than before`
    if (hasDiffered) observer.event({ type: 'instancesCompared', outcome: 'may-differ', index, sentence })
  }

  /** Null after a repair, an acceptance or the end of a finding, because the digest may describe a wrong state. */
  get #past(): PastDigest | null {
    const past = this.#core.options.past?.digest ?? null
    if (past === null) return null
    const { clearedIndex, changedIndex } = this.#core.gate.instance
    // A digest that has itself ended a finding stays valid.
    const isCleared = clearedIndex > past.index || (clearedIndex === past.index && changedIndex === clearedIndex)
    return isCleared ? null : past
  }
}

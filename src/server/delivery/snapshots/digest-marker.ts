// The entry at which all instances are asked for the digest of their state. A batch ends there, as for a snapshot. A
// digest that fails is reported, and delivery continues. A replay is also asked at the entry of its last digest.

import { crc32 } from '../../../common/checksums.ts'
import { messageOf } from '../../base/errors.ts'
import type { InstanceRules, TakenDigest } from '../../node/ports.ts'
import type { Capabilities, InstanceDigest } from '../../node/shared/application-views.ts'
import type { ApplicationHooks } from '../hooks.ts'

/** The application may have been restarted just before the request. */
const maxAttempts = 2

export class DigestMarker {
  /** The newest answer. */
  digest: InstanceDigest | null = null
  #failed = { index: 0, attempts: 0 }
  readonly #rules: InstanceRules

  constructor(rules: InstanceRules) {
    this.#rules = rules
  }

  /** The index at which delivery must pause. Infinity when each wanted digest is answered, or has been passed. */
  indexFor(machine: Capabilities | null, appliedIndex: number): number {
    if (!machine?.digest) return Number.POSITIVE_INFINITY
    const { digestIndex, replayedDigest } = this.#rules
    if (replayedDigest?.version === machine.version && replayedDigest.index >= appliedIndex) return replayedDigest.index
    return digestIndex > (this.digest?.index ?? 0) && digestIndex >= appliedIndex
      ? digestIndex
      : Number.POSITIVE_INFINITY
  }

  /** Call it when the application has reached the marker. False when its position must be checked. */
  async ask(hooks: ApplicationHooks, marker: { index: number; position: number; version: number }): Promise<boolean> {
    const { index, position, version } = marker
    let problem: string
    try {
      const answer = await hooks.digest()
      // Another release may have taken over the state, and it may compute the digest in another way.
      await hooks.position()
      const versionAfter = hooks.description.machine?.version ?? 1
      if (answer.position === position && versionAfter === version) {
        this.#answered({ ...marker, digest: crc32(answer.digest) }, null)
        return true
      }
      problem =
        versionAfter === version
          ? `The application sent its digest at ${answer.position}, but its position is ${position}`
          : `The application changed from version ${version} to ${versionAfter} while it was asked for its digest`
    } catch (error) {
      problem = messageOf(error)
    }
    this.#failed = { index, attempts: this.#failed.index === index ? this.#failed.attempts + 1 : 1 }
    if (this.#failed.attempts >= maxAttempts) this.#answered({ ...marker, digest: null }, problem)
    return false
  }

  #answered(taken: TakenDigest, problem: string | null): void {
    const { index, version, digest } = taken
    const before = this.#rules.replayedDigest
    // A replay that differs only warns. The leader would set the instance aside for that digest.
    const hasChanged = before?.index === index && before.version === version && before.digest !== digest
    const answer = hasChanged
      ? { digest: null, problem: problem ?? 'A replay has changed its digest' }
      : { digest, problem }
    if (index > (this.digest?.index ?? 0)) this.digest = { index, version, ...answer }
    this.#failed = { index: 0, attempts: 0 }
    this.#rules.digested(taken)
  }
}

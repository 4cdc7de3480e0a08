// The entry at which all instances are asked for the digest of their state. A batch ends there, as for a snapshot. A
// digest that fails is reported, and delivery continues. A replay is also asked at the entry of its last digest.
// A `defineMachine` computes its digest in the background, and gets further commands meanwhile.

import { crc32 } from 'node:zlib'
import { messageOf } from '../../base/errors.ts'
import type { InstanceRules, TakenDigest } from '../../node/ports.ts'
import type { Capabilities, InstanceDigest } from '../../node/shared/application-views.ts'
import type { ApplicationHooks, LaterDigest } from '../hooks.ts'

/** The application may have been restarted just before the request. */
const maxAttempts = 2

type Marker = Omit<TakenDigest, 'digest'>

export class DigestMarker {
  /** The newest answer. */
  digest: InstanceDigest | null = null
  /** The digest that the application computes in the background. */
  #pending: { readonly index: number; readonly digest: LaterDigest } | null = null
  /** The newest entry that gets no further attempt. */
  #answeredIndex = 0
  #failed = { index: 0, attempts: 0 }
  readonly #rules: InstanceRules
  readonly #doubt: () => void

  /** `doubt` is called after a failure, because the application's position must then be checked. */
  constructor(rules: InstanceRules, doubt: () => void) {
    this.#rules = rules
    this.#doubt = doubt
  }

  /** The index at which delivery must pause. Infinity when each wanted digest is answered, or has been passed. */
  indexFor(machine: Capabilities | null, appliedIndex: number): number {
    if (!machine?.digest) return Number.POSITIVE_INFINITY
    const { digestIndex, replayedDigest } = this.#rules
    const isAhead = (index: number) => index >= appliedIndex && index !== this.#pending?.index
    if (replayedDigest?.version === machine.version && isAhead(replayedDigest.index)) return replayedDigest.index
    return digestIndex > this.#answeredIndex && isAhead(digestIndex) ? digestIndex : Number.POSITIVE_INFINITY
  }

  /** Call it when the application has reached the marker. Only the newest digest counts, so an earlier one ends. */
  async ask(hooks: ApplicationHooks, marker: Marker): Promise<void> {
    const { index, position, version } = marker
    this.cancel()
    let problem: string
    try {
      // A replay waits for its digest, so that a deployment cannot pass before that check.
      const answer = await hooks.digest(index === this.#rules.replayedDigest?.index ? null : this.#rules.place)
      if (typeof answer.digest !== 'string') this.#pending = { index, digest: answer.digest }
      // Another release may have taken over the state, and it may compute the digest in another way.
      await hooks.position()
      const versionAfter = hooks.description.machine?.version ?? 1
      if (answer.position === position && versionAfter === version) {
        if (typeof answer.digest === 'string') this.#answered({ ...marker, digest: crc32(answer.digest) }, null)
        else void this.#awaitDigest(marker, answer.digest)
        return
      }
      problem =
        versionAfter === version
          ? `The application sent its digest at ${answer.position}, but its position is ${position}`
          : `The application changed from version ${version} to ${versionAfter} while it was asked for its digest`
    } catch (error) {
      problem = messageOf(error)
    }
    this.cancel()
    this.#fail(marker, problem)
  }

  /** Call it before the state is replaced. A later answer would be taken for the digest of the new state. */
  cancel(): void {
    this.#pending?.digest.cancel()
    this.#pending = null
  }

  /** Cancels the digest if delivery has gone back before its entry, because it comes from a process that has ended. */
  follow(appliedIndex: number): void {
    if (this.#pending !== null && appliedIndex < this.#pending.index) this.cancel()
  }

  async #awaitDigest(marker: Marker, digest: LaterDigest): Promise<void> {
    const { index, version } = marker
    const outcome = await digest.text.catch((error: unknown) => ({ problem: messageOf(error) }))
    if (this.#pending?.digest !== digest) return
    this.#pending = null
    if (typeof outcome === 'string') return this.#answered({ ...marker, digest: crc32(outcome) }, null)
    // Report it now: once delivery has passed the entry, only a replay brings a second attempt.
    if (index > this.#answeredIndex) this.digest = { index, version, digest: null, ...outcome }
    this.#fail(marker, outcome.problem)
  }

  #fail(marker: Marker, problem: string): void {
    const { index } = marker
    this.#failed = { index, attempts: this.#failed.index === index ? this.#failed.attempts + 1 : 1 }
    if (this.#failed.attempts >= maxAttempts) this.#answered({ ...marker, digest: null }, problem)
    this.#doubt()
  }

  #answered(taken: TakenDigest, problem: string | null): void {
    const { index, version, digest } = taken
    const before = this.#rules.replayedDigest
    // A replay that differs only warns. The leader would set the instance aside for that digest.
    const hasChanged = before?.index === index && before.version === version && before.digest !== digest
    const answer = hasChanged
      ? { digest: null, problem: problem ?? 'A replay has changed its digest' }
      : { digest, problem }
    if (index > this.#answeredIndex) this.digest = { index, version, ...answer }
    this.#answeredIndex = Math.max(this.#answeredIndex, index)
    this.#failed = { index: 0, attempts: 0 }
    this.#rules.digested(taken)
  }
}

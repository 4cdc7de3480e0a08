// Gives a replica's snapshots and digests to the hooks. Commands wait until a method has resolved, and the rest of the
// work runs between them.

import { createHash } from 'node:crypto'
import { after, nowMs } from '../../client/clock.ts'
import type { ComputeDigest, DigestTiming } from '../../client/hooks/background-digest.ts'
import type { Replica } from '../replica.ts'
import type { SavedError } from './format.ts'
import { inSlices } from './portions.ts'

/** Commands wait while a snapshot writes this much, for some tens of milliseconds. */
const firstBytes = 1024 * 1024
/** A digest becomes urgent after this share of the node's timeout. */
const patientShare = 0.2
/**
 * Reading one huge object takes a long turn, so the instances begin their digests one after the other. Their starts are
 * spread over a second for 50 MB, and over a tenth of the timeout at most.
 */
const spread = { bytesPerMs: 50_000, share: 0.1 }
/** The node limits only each silence of a snapshot, but a backup or a follower may wait for its end. */
const patientSnapshotMs = 15_000

export class Exports {
  /** Ends the digests in the background, which would delay the shutdown. */
  isClosing = false
  readonly #replica: Replica
  #hasBrokenOff = false

  constructor(replica: Replica) {
    this.#replica = replica
  }

  /**
   * A failure before the first part reaches the node with its message. After it, the stream only breaks off. So a small
   * state is written before its first part, and so is the next one after such a failure.
   */
  async snapshot(errors: readonly SavedError[]): Promise<AsyncIterable<Buffer>> {
    let urgentAtMs = 0
    const slices = inSlices(this.#replica.write(errors), () => nowMs() >= urgentAtMs)
    await this.#prepareForCommands()
    // Atomic commands refuse flaws themselves, so a look at the start of a large state is not worth their wait.
    const isLargeAndFit = this.#replica.contents?.isAtomic && this.#replica.usage.stateBytes > firstBytes
    const heldBytes = isLargeAndFit ? 1 : firstBytes
    const first: Buffer[] = []
    try {
      for (let sizeBytes = 0; sizeBytes < heldBytes || this.#hasBrokenOff;) {
        const { done, value } = await slices.next()
        if (done) break
        first.push(value)
        sizeBytes += value.length
      }
    } finally {
      // The node may never read the rest. Commands would then keep copies for it indefinitely.
      void this.#finishTapes({ isUrgent: false })
    }
    this.#hasBrokenOff = false
    urgentAtMs = nowMs() + patientSnapshotMs
    return this.#stream(first, slices)
  }

  /** Resolves with the function that computes the digest of this moment. The caller must call it. */
  async beginDigest({ timeoutMs, place = 0 }: DigestTiming): Promise<ComputeDigest> {
    const urgentAtMs = nowMs() + patientShare * timeoutMs
    const slices = inSlices(this.#replica.writeForDigest(), () => nowMs() >= urgentAtMs)
    await this.#prepareForCommands()
    const delayMs = place * Math.min(this.#replica.usage.stateBytes / spread.bytesPerMs, spread.share * timeoutMs)
    return async (hasNodeLeft) => {
      if (delayMs >= 1) await new Promise<void>((resolve) => after(delayMs, resolve))
      const hash = createHash('sha256')
      try {
        for await (const bytes of slices) {
          if (hasNodeLeft !== undefined && (this.isClosing || hasNodeLeft())) return null
          hash.update(bytes)
        }
      } finally {
        void this.#finishTapes({ isUrgent: false })
      }
      return hash.digest('hex')
    }
  }

  /** A command that is not atomic would finish the tape in one long turn, which stops the whole application. */
  async #prepareForCommands(): Promise<void> {
    if (!this.#replica.contents?.isAtomic) await this.#finishTapes({ isUrgent: true })
  }

  async #finishTapes({ isUrgent }: { readonly isUrgent: boolean }): Promise<void> {
    for await (const _ of inSlices(this.#replica.recorder.finishInSteps(), () => isUrgent));
  }

  async *#stream(first: readonly Buffer[], rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    try {
      yield* first
      yield* rest
    } catch (error) {
      this.#hasBrokenOff = error instanceof TypeError || error instanceof RangeError
      throw error
    }
  }
}

// The progress of one attempt. Each write is an entry in the log, so a handler that reports often gets only its newest
// value written. A write that fails never fails the job.

import { within } from '../calls/waiting.ts'
import { type Cancel, inBackgroundAfter, nowMs } from '../clock.ts'

const intervalMs = 500
/** The work does not wait longer for a cluster that is slow or away. */
const patienceMs = 1000

export class ProgressWriter {
  readonly #write: (text: string) => Promise<unknown>
  readonly #report: (error: unknown) => void
  /** The newest value, and the one that the cluster has, as JSON. */
  #wanted = ''
  #written = ''
  #writing: Promise<void> | null = null
  #nextMs = 0
  #cancel: Cancel | null = null
  #isClosed = false
  #hasReported = false

  constructor(write: (text: string) => Promise<unknown>, report: (error: unknown) => void) {
    this.#write = write
    this.#report = report
  }

  /** Waits only for a write that it starts. So that value leaves even if the handler then blocks the event loop. */
  async set(toJson: () => string): Promise<void> {
    try {
      this.#wanted = toJson()
    } catch (error) {
      return this.#reportOnce(error)
    }
    const writing = this.#continue()
    if (writing !== null) await within(writing, patienceMs)
  }

  /** Writes the last value. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#cancel?.()
    await this.#writing
    if (this.#wanted !== this.#written) await this.#send()
  }

  /** Returns the write that it has started. */
  #continue(): Promise<void> | null {
    if (this.#isClosed || this.#writing !== null || this.#wanted === this.#written) return null
    const leftMs = this.#nextMs - nowMs()
    if (leftMs > 0) {
      this.#cancel ??= inBackgroundAfter(leftMs, () => {
        this.#cancel = null
        void this.#continue()
      })
      return null
    }
    this.#writing = this.#send().then(() => {
      this.#writing = null
      this.#nextMs = nowMs() + intervalMs
      void this.#continue()
    })
    return this.#writing
  }

  async #send(): Promise<void> {
    const text = this.#wanted
    try {
      await this.#write(text)
      this.#written = text
    } catch (error) {
      this.#reportOnce(error)
      // A refusal is an entry in the log, too. So only a new value is tried again.
      if (this.#wanted === text) this.#wanted = this.#written
    }
  }

  #reportOnce(error: unknown): void {
    if (!this.#hasReported) this.#report(error)
    this.#hasReported = true
  }
}

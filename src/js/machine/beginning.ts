// Waits until this instance has a state. In a new cluster, it proposes the command that gives the machine its first
// one.

import { randomUUID } from 'node:crypto'
import { defaultTimeoutMs } from '../client/calls/caller.ts'
import { isTransient } from '../client/calls/retries.ts'
import { within } from '../client/calls/waiting.ts'
import { nowMs } from '../client/clock.ts'
import { ownError, SidecarError } from '../client/error.ts'
import { beginOf, notProposed } from './log-commands.ts'
import type { MachineParts } from './parts.ts'
import type { ReadOptions } from './types.ts'

export class FirstCommand {
  readonly #parts: MachineParts
  #attempt: Promise<true> | null = null
  /** Without it, a sidecar that delivers no commands would log the initial state again at each attempt. */
  readonly #key = randomUUID()

  constructor(parts: MachineParts) {
    this.#parts = parts
  }

  get isOver(): boolean {
    return this.#attempt === null && this.#parts.replica.contents !== null
  }

  async wait({ timeoutMs = defaultTimeoutMs, signal }: ReadOptions = {}): Promise<void> {
    if (this.isOver) return
    const [isShared, deadlineMs] = [this.#attempt !== null, nowMs() + timeoutMs]
    this.#attempt ??= this.#begin({ timeoutMs }).finally(() => {
      this.#attempt = null
    })
    try {
      if (await within(this.#attempt, timeoutMs, signal)) return
    } catch (error) {
      // The attempt of another call has ended at that call's deadline, and this one has time left.
      if (!isShared || !(error instanceof SidecarError) || !isTransient(error)) notProposed(error)
      return await this.wait({ timeoutMs: Math.max(Math.round(deadlineMs - nowMs()), 1), ...(signal && { signal }) })
    }
    const message = `The sidecar has not filled the state within ${timeoutMs} ms. Run "raft-sidecar status" to see why.`
    notProposed(ownError('no-answer', message))
  }

  async #begin(limits: ReadOptions): Promise<true> {
    const { client, replica, rules } = this.#parts
    await client.barrier(limits)
    if (replica.contents !== null) return true
    await client.propose(beginOf(rules), { ...limits, key: this.#key }).catch((error: unknown) => {
      if (!(error instanceof SidecarError) || error.status !== 413) throw error
      const message = `Cannot begin the machine: its initial state is too large. Add the data with commands instead. ${error.message}`
      throw new SidecarError(message, { ...error, cause: error })
    })
    await client.barrier(limits)
    if (replica.contents !== null) return true
    throw ownError(
      'no-delivery',
      'The sidecar delivers no commands to this process. Set its APP_URL to the port on which the machine listens, ' +
        'or give "raft-sidecar dev" the option --hooks.',
    )
  }
}

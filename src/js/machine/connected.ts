// Calls the commands of a machine from a process that has no replica, such as a further worker of pm2.

import { defaultTimeoutMs } from '../client/calls/caller.ts'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { within } from '../client/calls/waiting.ts'
import { type Client, createClient } from '../client/client.ts'
import { nowMs } from '../client/clock.ts'
import { ownError } from '../client/error.ts'
import { unroundedJson } from '../client/exact-json.ts'
import { clientOptions, commandOptions, limitsOf, OpenCalls } from './calls.ts'
import { callError, type LogResult, notProposed, tick } from './log-commands.ts'
import type { CommandOptions, ConnectOptions, ReadOptions } from './types.ts'
import { refuseNonJson } from './values.ts'

const askAgainMs = 200

export class Connected {
  readonly #client: Client
  readonly #calls = new OpenCalls()
  #hasBegun = false

  constructor(options?: ConnectOptions) {
    // The default of the client would turn a number such as 1.8e18 in a result into a bigint.
    this.#client = createClient({ ...refuseUnknown('connect', options, clientOptions), json: unroundedJson })
  }

  async call(name: string, args: unknown, options?: CommandOptions): Promise<unknown> {
    this.#calls.enter()
    try {
      refuseUnknown(name, options, commandOptions)
      refuseNonJson(args, `call ${name}`, 'args')
      const command = { call: name, args: this.#hasBegun ? args : structuredClone(args) }
      if (!this.#hasBegun) await this.#awaitBeginning(limitsOf(options)).catch(notProposed)
      const { result, index, term } = await this.#client.propose<LogResult>(command, options)
      if (result.error === undefined) return result.value
      throw callError(name, result.error, await this.#thrownAt(index, limitsOf(options)), { index, term })
    } finally {
      this.#calls.leave()
    }
  }

  close(): Promise<void> {
    return this.#calls.close(() => this.#client.close())
  }

  /** A call before the machine's first command would fail, and use up its key. */
  async #awaitBeginning({ timeoutMs = defaultTimeoutMs, signal }: ReadOptions): Promise<void> {
    for (const deadlineMs = nowMs() + timeoutMs; nowMs() < deadlineMs;) {
      const limits = { timeoutMs: Math.ceil(deadlineMs - nowMs()) || 1, ...(signal && { signal }) }
      const { result } = await this.#client.propose<LogResult | null>(tick, limits)
      if (result === null) break
      this.#hasBegun ||= result.error === undefined
      if (this.#hasBegun) return
      await within(new Promise(() => {}), askAgainMs, signal)
    }
    throw ownError(
      'no-delivery',
      'No machine runs beside the sidecar. Call start() in one process, and set APP_URL to its port.',
    )
  }

  /** The node knows the newest errors of its instance. A barrier makes it ask for them. */
  async #thrownAt(index: number, limits: ReadOptions): Promise<{ readonly error: unknown } | undefined> {
    const status = await this.#client
      .barrier(limits)
      .then(() => this.#client.status(limits))
      .catch(() => null)
    const failed = status?.machine?.failedCommands?.find((each) => each.index === index)
    return failed && { error: new Error(failed.message) }
  }
}

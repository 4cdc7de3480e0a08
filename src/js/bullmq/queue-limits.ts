// BullMQ counts attempts itself, and keeps ended jobs until it is told otherwise. So before its first job, a queue gets
// the largest limits that the store takes. An operator may lower all but `attempts` afterwards.

import type { QueueResponse } from '../../server/api/jobs/queues.ts'
import type { Caller, CallOptions } from '../client/calls/caller.ts'
import { retried } from '../client/calls/request.ts'
import { nowMs } from '../client/clock.ts'
import { forgetUnused } from './forget-unused.ts'
import { apiDuration, maxCount, maxDurationMs } from './plan.ts'
import { warnOfIgnored } from './warnings.ts'

const noLimits = {
  attempts: maxCount,
  minBackoff: '0s',
  maxBackoff: '0s',
  maxRun: apiDuration(maxDurationMs),
  keepResults: apiDuration(maxDurationMs),
  maxResults: maxCount,
  keepData: maxCount,
}
/** Another process may delete the queue, and its settings with it. */
const checkAgainMs = 10_000
const unusedAfterMs = 60_000

export class QueueLimits {
  readonly #caller: Caller
  readonly #checkedMs = new Map<string, number>()

  constructor(caller: Caller) {
    this.#caller = caller
  }

  /** Returns nothing when there is nothing to wait for. */
  lift(storeName: string, options: CallOptions): Promise<void> | undefined {
    const checkedMs = this.#checkedMs.get(storeName)
    if (checkedMs === undefined) return this.#check(storeName, options)
    if (nowMs() - checkedMs < checkAgainMs) return undefined
    this.#checkedMs.set(storeName, nowMs())
    this.#check(storeName, {}).catch(() => this.forget(storeName))
    return undefined
  }

  /** Call it after deleting the queue. */
  forget(storeName: string): void {
    this.#checkedMs.delete(storeName)
  }

  async #check(storeName: string, options: CallOptions): Promise<void> {
    const path = `/v1/queues/${storeName}`
    const { settings } = await this.#caller.call<QueueResponse, CallOptions>('info', `GET ${path}`, options, retried)
    if (settings.attempts !== maxCount) {
      // The backoff has no meaning for BullMQ, so it shows whether the other limits are an operator's choice.
      const wasLifted = settings.maxBackoff === '0s'
      if (wasLifted) warnOfIgnored(`The setting attempts of ${storeName}`, "BullMQ uses each job's option attempts")
      // A cluster before version 15 has a limit, and takes only a number.
      const maxFailed = settings.maxFailed === null ? null : maxCount
      const limits = JSON.stringify(wasLifted ? { attempts: maxCount } : { ...noLimits, maxFailed })
      await this.#caller.write('configure', `PUT ${path}`, options, retried, limits)
    }
    // BullMQ knows neither an id without its job, nor a job without its data.
    if (!settings.wholeJobs)
      await this.#caller.write('configure', `PUT ${path}`, options, retried, '{"wholeJobs":true}')
    if (!this.#checkedMs.has(storeName)) forgetUnused(this.#checkedMs, (atMs) => nowMs() - atMs > unusedAfterMs)
    this.#checkedMs.set(storeName, nowMs())
  }
}

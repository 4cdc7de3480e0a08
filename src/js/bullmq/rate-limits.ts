// Rate limits and the pause of a queue. All are settings of the queue, so they hold for each of its workers.

import { inBackgroundAfter } from '../client/clock.ts'
import { failedWith } from '../client/error.ts'
import { refuseUnknownFields } from './errors.ts'
import { limiterFields } from './option-uses.ts'
import { withoutNulls } from './parameters.ts'
import { type ApiFields, apiDuration } from './plan.ts'
import { queueMetadata } from './queue-metadata.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'
import { warnOfIgnored } from './warnings.ts'

const checkEveryMs = 30_000

/**
 * Keeps the queue's rate in line with this worker's `limiter`, unless the queue has a global rate limit. A worker with
 * a limiter keeps renewing a key in the store. Once that key has expired, a worker without a limiter removes the rate.
 * So removing the limiter from the code takes effect too.
 */
export async function followLimiter(queue: SidecarQueue): Promise<void> {
  refuseUnknownFields('limiter', queue.options.limiter, limiterFields)
  await applyLimiter(queue)
  const check = () => {
    cancel = inBackgroundAfter(checkEveryMs, check)
    // Ignore an error, because the next periodic check applies the limiter again.
    applyLimiter(queue).catch(() => {})
  }
  let cancel = inBackgroundAfter(checkEveryMs, check)
  queue.atClose.push(() => cancel())
}

/** Sets the queue's rate from this worker's `limiter`, or removes the rate of a limiter that no worker has any more. */
async function applyLimiter(queue: SidecarQueue): Promise<void> {
  const limiter = withoutNulls(queue.options.limiter)
  const [key, rateKey] = [queue.key('limiter'), queue.key('limiter-rate')]
  const rate = limiter?.max !== undefined ? `${limiter.max}/${apiDuration(Math.abs(limiter.duration))}` : null
  const current = (await queue.info()).settings.rate
  if (rate === null && current === null) return
  if ((await queueMetadata.getQueueMetaField(queue, 'max')) !== null) return
  const { kv } = queue.connection
  // The sidecar normalizes the text of a rate. So the key stores both the requested text and the text that the sidecar
  // shows.
  const [asked, shown] = (await kv.get<readonly string[]>(rateKey, queue.callOptions))?.value ?? []
  if (rate === null) {
    // A rate that an operator has set stays.
    if (shown === current && (await kv.get(key, queue.callOptions)) === null) await queue.configure({ rate })
    return
  }
  const changes: ApiFields[] = [{ set: key, value: true, ttl: apiDuration(3 * checkEveryMs) }]
  if (asked !== rate || shown !== current)
    changes.push({ set: rateKey, value: [rate, (await queue.configure({ rate })).settings.rate] })
  await queue.transact({ changes }).catch((error) => {
    // A full store must not stop the worker, because only workers can free room. The rate is set already, and a later
    // check writes the keys.
    if (!failedWith(error, 'store-full')) throw error
  })
}

export async function limitedForMs(queue: SidecarQueue): Promise<number> {
  return (await queue.info()).limitedForMs ?? 0
}

export const rateLimits = {
  async pause(queue, paused) {
    await queue.configure({ paused })
    await queue.change(queue.event(paused ? 'paused' : 'resumed', {}))
  },
  async setRateLimit(queue, durationMs) {
    await queue.configure({ pauseFor: apiDuration(durationMs) })
  },
  async removeRateLimitKey(queue) {
    const wasLimited = (await limitedForMs(queue)) > 0
    await queue.configure({ pauseFor: '0s' })
    return Number(wasLimited)
  },
  async getRateLimitTtl(queue, maxJobs) {
    const { limitedForMs: leftMs, settings } = await queue.info()
    if (maxJobs && settings.rate && maxJobs !== Number.parseInt(settings.rate, 10))
      warnOfIgnored('The argument of getRateLimitTtl', "the cluster only knows when the queue's own max is reached")
    // Without `maxJobs`, BullMQ on Redis returns the time to live of its limiter key, which is -2 if there is no limit.
    return leftMs || (maxJobs ? 0 : -2)
  },
} satisfies Methods

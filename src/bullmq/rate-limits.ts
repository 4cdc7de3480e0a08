// Rate limits and the pause of a queue. All are settings of the queue, so they hold for each of its workers.

import { durationOf } from './plan.ts'
import { queueMetadata } from './queue-metadata.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

/** The worker that starts last decides, so a deployment can remove the limiter. A global rate limit comes first. */
export async function applyLimiter(queue: SidecarQueue): Promise<void> {
  const { limiter } = queue.options
  if (!limiter && (await queue.info()).settings.rate === null) return
  if ((await queueMetadata.getQueueMetaField(queue, 'max')) !== null) return
  await queue.configure({ rate: limiter ? `${limiter.max}/${durationOf(Math.abs(limiter.duration))}` : null })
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
    await queue.configure({ pauseFor: durationOf(durationMs) })
  },
  async removeRateLimitKey(queue) {
    const wasLimited = (await limitedForMs(queue)) > 0
    await queue.configure({ pauseFor: '0s' })
    return Number(wasLimited)
  },
  // Without a number of jobs, Redis answers with the time to live of a key, which is -2 for a missing one.
  getRateLimitTtl: async (queue, maxJobs) => (await limitedForMs(queue)) || (maxJobs ? 0 : -2),
} satisfies Methods

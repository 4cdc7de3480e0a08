// What happens to each option of BullMQ. The compiler compares the tables with BullMQ's types, so a new option cannot
// be missed. An option that has no effect on the cluster gets a warning.

import type * as bullmq from 'bullmq'
import { refuseUnknownFields, unsupported } from './errors.ts'
import { maxDurationMs } from './plan.ts'
import { warnOfIgnored, warnOnce } from './warnings.ts'

/**
 * - `backend`: this backend implements it, or refuses it.
 * - `bullmq`: BullMQ implements it alike for every backend.
 * - `redis`: it only tunes how BullMQ talks to Redis, so a program misses nothing.
 * - `ignored`: the reason for the warning.
 */
type Use = 'backend' | 'bullmq' | 'redis' | { readonly ignored: string }
type NamesOf<Options> = Options extends unknown ? keyof Options : never
type Uses<Options> = Readonly<Record<NamesOf<Options>, Use>>

type ObjectOptions =
  | bullmq.QueueOptions
  | bullmq.WorkerOptions
  | bullmq.QueueEventsOptions
  | bullmq.QueueEventsProducerOptions
  | bullmq.FlowProducerOptions

export const noEvents = 'the cluster does not store events'

const ofObjects: Uses<ObjectOptions> = {
  connection: 'redis',
  blockingConnection: 'redis',
  skipVersionCheck: 'redis',
  skipWaitingForReady: 'redis',
  prefix: 'backend',
  telemetry: 'bullmq',
  settings: 'bullmq',
  autorun: 'bullmq',

  defaultJobOptions: 'bullmq',
  jobsAddedMetricAttributes: 'bullmq',
  skipMetasUpdate: 'bullmq',
  streams: { ignored: noEvents },
  lastEventId: 'backend',
  blockingTimeout: 'redis',

  name: 'backend',
  concurrency: 'bullmq',
  limiter: 'backend',
  maximumRateLimitDelay: 'bullmq',
  metrics: 'backend',
  removeOnComplete: 'backend',
  removeOnFail: 'backend',
  maxStartedAttempts: 'bullmq',
  drainDelay: 'bullmq',
  runRetryDelay: 'bullmq',
  lockDuration: 'backend',
  lockRenewTime: 'bullmq',
  skipLockRenewal: 'bullmq',
  maxStalledCount: 'backend',
  stalledInterval: 'bullmq',
  skipStalledCheck: { ignored: 'the cluster itself returns the jobs of a lost worker' },
  useWorkerThreads: 'bullmq',
  workerForkOptions: 'bullmq',
  workerThreadsOptions: 'bullmq',
}

/** Most options of a connection only say how to reach Redis. These change what a program sees. */
const ofConnection = {
  db: { ignored: 'the cluster has one set of queues. Use prefix to keep queues apart' },
} satisfies Partial<Uses<bullmq.RedisOptions>>

const ofJobs: Uses<bullmq.JobSchedulerJobOptions> = {
  jobId: 'backend',
  timestamp: 'backend',
  priority: 'backend',
  delay: 'backend',
  lifo: 'backend',
  attempts: 'bullmq',
  backoff: 'bullmq',
  removeOnComplete: 'backend',
  removeOnFail: 'backend',
  keepLogs: 'backend',
  stackTraceLimit: 'bullmq',
  sizeLimit: 'bullmq',
  deduplication: 'backend',
  telemetry: 'bullmq',
  parent: 'backend',
  failParentOnFailure: 'backend',
  continueParentOnFailure: 'backend',
  ignoreDependencyOnFailure: 'backend',
  removeDependencyOnFailure: 'backend',
  repeat: 'bullmq',
  repeatJobKey: 'backend',
  prevMillis: 'bullmq',
}

/** The options whose fields the backend must interpret. */
const ofRetention: Uses<bullmq.KeepJobs> = {
  count: 'backend',
  age: 'backend',
  limit: { ignored: 'the cluster itself limits how many jobs it deletes at once' },
}
const ofDeduplication: Uses<bullmq.DeduplicationOptions> = {
  id: 'backend',
  ttl: 'backend',
  extend: 'backend',
  replace: 'backend',
  reschedule: 'backend',
  keepLastIfActive: 'backend',
}
const ofLimiter: Uses<bullmq.RateLimiterOptions> = { max: 'backend', duration: 'backend' }
const ofMetrics: Uses<bullmq.MetricsOptions> = { maxDataPoints: 'backend' }

const retentions = ['removeOnComplete', 'removeOnFail'] as const
export const limiterFields = Object.keys(ofLimiter)

/** For the options of a `Queue`, a `Worker`, a `QueueEvents` or a `FlowProducer`. */
export function checkObjectOptions(options: Partial<bullmq.WorkerOptions>): void {
  warnOfUnused('', options, ofObjects)
  // A client of ioredis has the options with which it was made.
  const connection = Object(Object(options.connection).options ?? options.connection)
  warnOfUnused('connection.', connection, ofConnection)
  if (connection.enableOfflineQueue === false)
    warnOfIgnored('connection.enableOfflineQueue', 'a call always tries for 60 seconds to reach the cluster')
  for (const name of retentions) warnOfFields(name, options[name], ofRetention)
  warnOfFields('metrics', options.metrics, ofMetrics)
}

export function checkJobOptions(options: bullmq.JobsOptions): void {
  if ('group' in options && options.group)
    throw unsupported('the groups of BullMQ Pro', 'use those of raft-sidecar/client')
  warnOfUnused('', options, ofJobs)
  for (const name of retentions) checkFields(name, options[name], ofRetention)
  checkFields('deduplication', options.deduplication, ofDeduplication)
  if ((options.delay ?? 0) > maxDurationMs) warnOnce('A delay of more than ten years is shortened to ten years.')
}

function checkFields(option: string, value: unknown, uses: Readonly<Record<string, Use>>): void {
  if (typeof value !== 'object') return
  refuseUnknownFields(option, value, Object.keys(uses))
  warnOfUnused(`${option}.`, value, uses)
}

function warnOfFields(option: string, value: unknown, uses: Readonly<Record<string, Use>>): void {
  if (typeof value !== 'object' || value === null) return
  warnOfUnused(`${option}.`, value, uses)
  for (const [field, given] of Object.entries(value)) {
    if (given !== undefined && given !== null && !(field in uses))
      warnOfIgnored(`${option}.${field}`, 'raft-sidecar does not know it')
  }
}

/** An option that BullMQ does not know belongs to the program, and Redis ignores it too. */
function warnOfUnused(path: string, options: object | null, uses: Readonly<Record<string, Use>>): void {
  for (const name in options) {
    const use = uses[name]
    if (typeof use === 'object' && Object(options)[name]) warnOfIgnored(path + name, use.ignored)
  }
}

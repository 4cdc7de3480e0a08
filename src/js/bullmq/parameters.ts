// What the backend does with each parameter of BullMQ's interface. The compiler compares the table with that interface,
// so a new parameter cannot be missed, even an optional one.

import type { IQueueBackend } from 'bullmq'
import { warnOfIgnored, warnOnce } from './warnings.ts'

/**
 * - `needed`: the method needs a value. Redis has no meaning for null here.
 * - `optional`: null counts as missing, also in its fields. So it is on Redis, whose scripts get nil.
 * - `value`: it belongs to the program, and may be null.
 * - `redundant`: the backend has the same from another source, or it only tunes how Redis does the work.
 */
type Use = 'needed' | 'optional' | 'value' | 'redundant'

type UsesOf<All extends readonly unknown[]> = { readonly [At in keyof All]-?: Use }
type Table = {
  readonly [Name in Exclude<keyof IQueueBackend, Synchronous>]: UsesOf<Parameters<IQueueBackend[Name]>>
}
/** Fields, and the methods of the emitter. */
type Synchronous =
  | ('closing' | 'minimumBlockTimeout' | 'maximumBlockTimeout' | 'qualifiedName' | 'keys')
  | ('on' | 'once' | 'removeListener')

const table: Table = {
  waitUntilReady: [],
  close: ['optional'],
  disconnect: [],
  setName: ['needed'],
  forQueue: ['needed', 'optional'],
  toKey: ['needed'],
  parseNodeKey: ['needed'],
  clientName: ['optional'],

  addJob: ['optional', 'optional', 'redundant'],
  addJobs: ['optional', 'optional'],
  addFlow: ['optional'],

  moveToActive: ['needed', 'redundant'],
  waitForJob: ['needed'],
  disconnectBlocking: ['redundant'],
  reconnectBlocking: [],
  extendLock: ['needed', 'needed', 'needed'],
  extendLocks: ['needed', 'needed', 'needed'],
  moveStalledJobsToWait: [],
  moveToCompleted: ['needed', 'value', 'optional', 'needed', 'optional'],
  moveToFailed: ['needed', 'value', 'optional', 'needed', 'optional', 'optional'],
  moveToDelayed: ['needed', 'redundant', 'needed', 'needed', 'optional'],
  moveToWaitingChildren: ['needed', 'needed', 'optional'],
  moveJobFromActiveToWait: ['needed', 'needed'],
  retryJob: ['needed', 'optional', 'needed', 'optional'],

  updateData: ['needed', 'value'],
  updateProgress: ['needed', 'value'],
  addLog: ['needed', 'value', 'optional'],
  clearLogs: ['needed', 'optional'],
  changeDelay: ['needed', 'needed'],
  changePriority: ['needed', 'optional', 'optional'],
  promote: ['needed'],
  retryFinishedJob: ['needed', 'needed', 'optional'],
  remove: ['needed', 'optional'],
  removeUnprocessedChildren: ['needed'],
  removeChildDependency: ['needed', 'needed'],
  removeDeduplicationKey: ['needed', 'needed'],
  deleteDeduplicationKey: ['needed'],

  retryFinishedJobs: ['optional', 'redundant', 'optional'],
  promoteJobs: ['redundant'],
  pause: ['needed'],
  drain: ['optional'],
  cleanJobsByState: ['needed', 'needed', 'optional'],
  obliterate: ['optional'],
  removeOrphanedJobs: ['redundant', 'redundant'],

  addJobScheduler: ['needed', 'optional', 'needed', 'optional', 'optional', 'optional', 'redundant'],
  updateJobSchedulerNextMillis: ['needed', 'optional', 'redundant', 'optional', 'optional'],
  removeJobScheduler: ['needed'],
  getJobScheduler: ['needed'],
  isJobScheduler: ['needed'],
  getJobSchedulerData: ['needed'],
  getJobSchedulersRange: ['needed', 'needed', 'optional'],
  getJobSchedulersCount: [],

  getState: ['value'],
  isFinished: ['value', 'optional'],
  isMaxed: [],
  isJobInState: ['needed', 'value'],
  getJobData: ['value'],
  getDeduplicationJobId: ['value'],
  getJobLogs: ['needed', 'needed', 'needed', 'optional'],
  getRateLimitTtl: ['optional'],
  getCounts: ['needed', 'optional'],
  getCountsPerPriority: ['needed'],
  getRanges: ['needed', 'needed', 'needed', 'optional'],
  getDependencyCounts: ['needed', 'needed'],
  getDependencies: ['needed', 'optional'],
  getProcessedChildrenValues: ['needed'],
  getIgnoredChildrenFailures: ['needed'],
  getMetrics: ['needed', 'optional', 'optional'],
  getClientList: [],
  paginate: ['needed', 'needed'],

  setQueueMeta: ['needed'],
  getQueueMetaField: ['needed'],
  getQueueMetaFields: ['needed'],
  getQueueMeta: [],
  removeQueueMetaFields: ['needed'],
  hasQueueMetaField: ['needed'],
  setRateLimit: ['needed'],
  removeRateLimitKey: [],
  removeDeprecatedPriorityKey: [],

  // The method warns that it does nothing.
  trimEvents: ['redundant'],
  publishEvent: ['value', 'redundant'],
  readEvents: ['needed', 'redundant'],
}

/** The arguments as the method takes them. */
export function argumentsOf(method: string, given: readonly unknown[]): readonly unknown[] {
  const uses: readonly Use[] = table[method as keyof Table]
  return given.map((value, at) => {
    if (uses[at] === 'optional') return withoutNulls(value)
    if (uses[at] === 'needed' && value === null)
      warnOnce(`A call of BullMQ has passed null to ${method}, which needs a value. Give one.`)
    if (uses[at] === undefined && value !== undefined)
      warnOfIgnored(`Argument ${at + 1} of ${method}`, 'this BullMQ is newer than raft-sidecar')
    return value
  })
}

/** Copies only what contains null, because every job passes here. */
export function withoutNulls<Value>(value: Value): Value {
  if (value === null) return undefined as Value
  if (typeof value !== 'object') return value
  let copy: Value | undefined
  for (const name in value) {
    const field = withoutNulls(value[name])
    if (Object.is(field, value[name])) continue
    copy ??= (Array.isArray(value) ? [...value] : { ...value }) as Value
    ;(copy as typeof value)[name] = field
  }
  return copy ?? value
}

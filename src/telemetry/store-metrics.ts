// Metrics of the store and its queues. Every node reports the same values, so queries take their `max`, not their
// `sum`.

import { Counter, Gauge, type Registry } from 'prom-client'
import type { QueueStatus, StoreStatus } from '../node/contract.ts'

type Readings<Source> = readonly (readonly [name: string, help: string, read: (source: Source) => number])[]

const storeGauges: Readings<StoreStatus> = [
  ['store_keys', 'Keys in the store.', (store) => store.keys],
  ['store_bytes', 'Approximate memory of keys, jobs and schedules.', (store) => store.sizeBytes],
  ['store_limit_bytes', 'Limit of the store. NaN while it has none.', (store) => store.maxBytes ?? Number.NaN],
  ['sessions', 'Open sessions in the cluster.', (store) => store.sessions],
  ['locks_held', 'Locks that have a holder.', (store) => store.locks.held],
  ['locks_awaited', 'Claims that wait in line for a lock.', (store) => store.locks.awaited],
  ['schedules', 'Schedules in the store.', (store) => store.schedules.count],
  ['schedules_overdue', 'Schedules that are more than a minute late.', (store) => store.schedules.overdue?.count ?? 0],
]

const queueGauges: Readings<QueueStatus> = [
  [
    'queue_oldest_waiting_seconds',
    'For how long the oldest waiting job has waited; 0 without one.',
    (queue) => (queue.oldestWaitingMs ?? 0) / 1000,
  ],
  ['queue_workers', 'Sessions that take jobs of the queue, or still run some.', (queue) => queue.workers],
  ['queue_slots', 'Jobs that the workers of the queue take at a time.', (queue) => queue.slots],
  ['queue_paused', '1 while the queue is paused.', (queue) => Number(queue.paused)],
]

const states = ['waiting', 'delayed', 'running', 'failed'] as const

/** Returns the function that updates the metrics before a scrape. */
export function addStoreMetrics(registry: Registry): (store: StoreStatus) => void {
  const registers = [registry]
  const gauge = (name: string, help: string, ...labelNames: string[]) =>
    new Gauge({ name: `raft_sidecar_${name}`, help, labelNames, registers })
  const ofStore = storeGauges.map(([name, help, read]) => ({ metric: gauge(name, help), read }))
  const ofQueue = queueGauges.map(([name, help, read]) => ({ metric: gauge(name, help, 'queue'), read }))
  const jobs = gauge('queue_jobs', 'Jobs of the queue by state.', 'queue', 'state')
  const stuck = gauge('queue_stuck', '1 for each queue that the status shows as stuck.', 'queue', 'reason')
  const events = new Counter({
    name: 'raft_sidecar_queue_events_total',
    help: 'Jobs that were added, were done, have failed, or were retried after a failed attempt.',
    labelNames: ['queue', 'event'],
    registers,
  })

  return (store) => {
    for (const { metric, read } of ofStore) metric.set(read(store))
    // A queue that no longer exists must leave the metrics.
    for (const metric of [jobs, stuck, events, ...ofQueue.map((each) => each.metric)]) metric.reset()
    for (const status of store.queues) {
      const { name: queue, isStuck, waitReason: reason, totals } = status
      for (const { metric, read } of ofQueue) metric.set({ queue }, read(status))
      for (const state of states) jobs.set({ queue, state }, status[state])
      for (const [event, total] of Object.entries(totals)) events.inc({ queue, event }, total)
      if (isStuck && reason !== null) stuck.set({ queue, reason }, 1)
    }
  }
}

// Counts what happens in the workflows of each queue. A queue has series from its first such event on.

import type { QueueStatus } from '../node/contract.ts'
import type { NodeEvent, WorkflowEvent } from '../node/ports.ts'
import { family } from './store-metrics.ts'

const none: Readonly<Record<WorkflowEvent, number>> = {
  'message-accepted': 0,
  'message-duplicate': 0,
  'message-late': 0,
  'message-unread': 0,
  'wait-timed-out': 0,
  'step-retried': 0,
}

/** Queues come and go, and only a scrape forgets those that are gone. */
const maxQueues = 10_000

export function workflowMetrics() {
  const startedMs = Date.now()
  let byQueue = new Map<string, Record<WorkflowEvent, number>>()
  return {
    observe({ queue, event, timestampMs }: Extract<NodeEvent, { type: 'workflow' }>): void {
      // A node replays its log when it starts. Counting those entries again would make a peak in every rate.
      if (timestampMs < startedMs) return
      const counts = byQueue.get(queue) ?? { ...none }
      counts[event]++
      if (byQueue.size < maxQueues) byQueue.set(queue, counts)
    },

    render(queues: readonly QueueStatus[]): string {
      const names = new Set(queues.map(({ name }) => name))
      byQueue = new Map([...byQueue].filter(([name]) => names.has(name)))
      const samples = [...byQueue].flatMap(([name, counts]) =>
        Object.entries(counts).map(([event, count]) => `{queue="${name}",event="${event}"} ${count}`),
      )
      const help = 'Messages, unread messages, timeouts of waits, and retries of steps, since this node has started.'
      return family('queue_workflow_events_total', help, samples, 'counter')
    },
  }
}

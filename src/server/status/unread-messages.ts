// When unread messages need a person. The status, the command line and the dashboard all use this rule.

import { unreadQueue } from '../../common/workflow.ts'

interface ShownQueue {
  readonly name: string
  readonly waitReason: string | null
  readonly paused: boolean
}

/** Whether unread messages wait without a worker. An operator pauses the queue to keep them without a warning. */
export function hasUnreadMessages({ name, waitReason, paused }: ShownQueue): boolean {
  return name === unreadQueue && waitReason === 'no-workers' && !paused
}

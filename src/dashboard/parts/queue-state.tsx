// The node's judgement of a queue, in a few words.

import { openFailuresOf } from '../../server/status/open-failures.ts'
import { hasUnreadMessages } from '../../server/status/unread-messages.ts'
import type { ShownQueue } from '../node/answers.ts'
import { Badge } from './card.tsx'

export const waitWords: Readonly<Record<NonNullable<ShownQueue['waitReason']>, string>> = {
  paused: 'paused',
  'no-workers': 'no workers',
  'workers-silent': 'no worker answers',
  'attempt-stopping': 'an attempt is stopping',
  'lost-twice': 'a job was lost twice',
  'group-failing': 'a failing job blocks its group',
  'group-order': 'jobs wait for their group',
  concurrency: 'at its concurrency limit',
  'slots-busy': 'all slots are busy',
  'workers-busy': 'all workers are busy',
  'timed-pause': 'paused for a time',
  'rate-limit': 'at its rate limit',
  'group-concurrency': 'a group is at its limit',
  'group-rate': 'a group is at its rate limit',
  'fair-turns': 'groups take turns',
  'unique-key': 'a job waits for its unique key',
  'being-deleted': 'being deleted',
  'no-room': 'jobs wait for room in the store',
  'unhandled-failures': 'the jobs of onFailure or onUnread must be taken first',
}

export function QueueState({ queue }: { readonly queue: ShownQueue }) {
  const [tone, words] = stateOf(queue)
  return <Badge tone={tone}>{words}</Badge>
}

function stateOf(queue: ShownQueue): readonly [tone: string, words: string] {
  const { isStuck, hasBlockedGroup, isFailing, waitReason, paused, running, blocked, fullAt } = queue
  const wait = waitReason === null ? null : (waitWords[waitReason] ?? waitReason)
  if (isStuck) return ['warning', `stuck: ${wait}`]
  if (waitReason === 'being-deleted') return ['quiet', waitWords[waitReason]]
  if (waitReason === 'no-room' || queue.refusedAttempts) return ['warning', waitWords['no-room']]
  if (fullAt) return ['warning', `full: at its ${fullAt}`]
  if (queue.held) return ['warning', 'has held jobs']
  if (hasUnreadMessages(queue)) return ['warning', 'has unread messages']
  if (queue.childrenStuckIn) return ['warning', `children are stuck in ${queue.childrenStuckIn}`]
  if (hasBlockedGroup) return ['warning', waitWords['group-failing']]
  if (isFailing) return ['warning', 'a job keeps failing']
  if (openFailuresOf(queue) > 0) return ['warning', `${paused ? 'paused, ' : ''}has failed jobs`]
  if (paused) return ['quiet', 'paused']
  if (wait !== null || running > 0) return ['good', wait ?? 'working']
  return ['quiet', blocked ? 'jobs wait for children or signals' : 'idle']
}

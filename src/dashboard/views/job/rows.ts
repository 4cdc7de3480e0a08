// The rows of a job's timeline: the node's items with their times, their saved values, and their states in words.

import { prefixes } from '../../../protocol/workflow.ts'
import type { Job, TimelineItem } from '../../node/answers.ts'
import { isOver } from '../../waits.ts'
import { count, plural, timeLeft } from '../../words.ts'

/** `unread`: the job has a message, and its handler has not waited for that name. */
type Item = Omit<TimelineItem, 'state'> & { readonly state: TimelineItem['state'] | 'unread' }

export interface Row extends Item {
  readonly key: string
  readonly tone: string
  readonly words: string
  /** The job has failed here, or waits here. */
  readonly isCurrent: boolean
  /** The bar. Null if the worker has saved no time. */
  readonly span: { readonly fromMs: number; readonly toMs: number } | null
  /** The end of a wait that is not over. */
  readonly untilMs: number | null
  readonly sentAt: string | undefined
  /** The result of a step, or the value of a message. */
  readonly value: unknown
}

export function rowsOf(job: Job, nowMs: number): readonly Row[] {
  const sent = new Map(job.messages?.map(({ name, sentAt }) => [name, sentAt]))
  return itemsOf(job).map((item) => {
    const { kind, name, state, until } = item
    const sentAt = kind === 'message' ? sent.get(name) : undefined
    const isOpen = state === 'waiting' || state === 'retrying'
    const isAhead = until !== undefined && sentAt === undefined && !isOver(job, until)
    const [tone, words] = stateOf(item, { isAhead, isSent: sentAt !== undefined })
    return {
      ...item,
      key: `${kind} ${name}`,
      tone,
      words,
      isCurrent: job.state === 'failed' ? state === 'failed' && name === job.failedStep : isOpen,
      span: spanOf(item, isOpen ? Math.min(nowMs, Date.parse(until ?? '') || nowMs) : Date.parse(job.at)),
      untilMs: isAhead ? Date.parse(until) : null,
      sentAt,
      value: savedValueOf(job, item),
    }
  })
}

/** An unread message stands at the time when it was sent. So a person sees one that has a misspelt name. */
function itemsOf({ timeline = [], messages = [] }: Job): readonly Item[] {
  const awaited = new Set(timeline.filter(({ kind }) => kind === 'message').map(({ name }) => name))
  const unread = messages
    .filter(({ name }) => !awaited.has(name))
    .map(({ name, sentAt }): Item => ({ kind: 'message', name, state: 'unread', startedAt: null, endedAt: sentAt }))
  const timeOf = ({ startedAt, endedAt }: Item) => Date.parse(startedAt ?? endedAt ?? '') || 0
  return [...timeline, ...unread].sort((a, b) => timeOf(a) - timeOf(b))
}

function spanOf({ startedAt, endedAt }: Item, openEndMs: number): Row['span'] {
  const from = startedAt ?? endedAt
  if (from === null) return null
  const fromMs = Date.parse(from)
  // The times come from the clocks of workers, of the cluster and of the viewer, which may differ.
  return { fromMs, toMs: Math.max(fromMs, endedAt === null ? openEndMs : Date.parse(endedAt)) }
}

function savedValueOf({ meta }: Job, { kind, name }: Item): unknown {
  const entries = Object(meta)
  if (kind === 'message') return Object(entries[prefixes.message + name]).value
  return kind === 'step' ? Object(entries[prefixes.success + name]).result : undefined
}

function stateOf(
  { kind, state, until = '', attempts = 1, children }: Item,
  { isAhead, isSent }: { readonly isAhead: boolean; readonly isSent: boolean },
): readonly [tone: string, words: string] {
  const tries = attempts > 1 ? ` after ${count(attempts)} attempts` : ''
  const { total = 0, open = 0 } = children ?? {}
  switch (state) {
    case 'done': {
      const ended = total > 0 ? `${plural(total, 'child', 'children')} ended` : 'children ended'
      return ['done', { step: `done${tries}`, sleep: 'slept', message: 'message received', children: ended }[kind]]
    }
    case 'failed':
      return ['failed', kind === 'children' ? 'children failed' : `failed${tries}`]
    case 'retrying':
      return ['delayed', `${plural(attempts, 'attempt')} failed${isAhead ? `, next in ${timeLeft(until)}` : ''}`]
    case 'waiting':
      if (kind === 'children')
        return ['blocked', `${count(total - open)} of ${plural(total, 'child', 'children')} ended`]
      if (isAhead)
        return ['delayed', `${kind === 'sleep' ? 'sleeps' : 'waits for the message'}, ${timeLeft(until)} left`]
      return ['waiting', kind === 'sleep' ? 'sleep is over' : isSent ? 'message has come' : 'timed out']
    case 'timed-out':
      return ['quiet', 'timed out, no message']
    case 'abandoned':
      return ['quiet', 'the job ended without it']
    case 'unread':
      return ['quiet', 'message not awaited so far']
    default:
      return state satisfies never
  }
}

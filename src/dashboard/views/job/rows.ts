// The rows of a job's timeline: the node's items with their times, their saved values, and their states in words.

import { prefixes } from '../../../common/workflow.ts'
import type { ShownJob, TimelineItem } from '../../node/answers.ts'
import { isOver, receivedBy } from '../../waits.ts'
import { count, quantity, timeLeft } from '../../words.ts'

/**
 * An item of the timeline, with two more states. `unread`: a message that no wait has received. `held`: the step, not
 * yet saved, at which the job is held.
 */
type Item = Omit<TimelineItem, 'state'> & {
  readonly state: TimelineItem['state'] | 'unread' | 'held'
  /** For an unread message: no wait can receive it any more. */
  readonly isFinal?: true | undefined
}

export interface Row extends Item {
  readonly key: string
  readonly tone: string
  readonly words: string
  /** Whether the job has failed at this row, or currently waits at it. */
  readonly isCurrent: boolean
  /** Start and end of the row's bar in the timeline. Null if the worker has saved no time. */
  readonly span: { readonly fromMs: number; readonly toMs: number } | null
  /** The end of a wait that is not over. */
  readonly untilMs: number | null
  readonly sentAt: string | undefined
  /** The result of a step, or the value of a message. */
  readonly value: unknown
}

/** Returns the rows of a job's timeline: one for each step, wait and unread message. */
export function rowsOf(job: ShownJob, nowMs: number): readonly Row[] {
  const sent = new Map(job.messages?.map(({ name, sentAt }) => [name, sentAt]))
  return itemsOf(job).map((item) => {
    const { kind, name, state, until } = item
    const message = state === 'unread' ? name : messageOf(job, item)
    const sentAt = message === undefined ? undefined : sent.get(message)
    const isUnfinished = state === 'waiting' || state === 'retrying'
    const isOpen = isUnfinished && job.state !== 'failed'
    const isAhead = isOpen && until !== undefined && sentAt === undefined && !isOver(job, until)
    const [tone, words] =
      isUnfinished && !isOpen && kind !== 'children'
        ? ['quiet', 'was open when the job failed']
        : stateOf(item, { isAhead, isSent: sentAt !== undefined })
    const remark =
      heldStepOf(job) === name && state !== 'held'
        ? 'the job is held because of it'
        : item.passedBy && 'a later run passed it by'
    return {
      ...item,
      key: `${state === 'unread' ? state : item.messages ? 'any' : kind} ${name}`,
      tone: remark ? 'delayed' : tone,
      words: remark ? `${words}, but ${remark}` : words,
      isCurrent: job.state === 'failed' ? state === 'failed' && name === job.failedStep : isOpen || state === 'held',
      span: spanOf(item, isOpen ? Math.min(nowMs, Date.parse(until ?? '') || nowMs) : Date.parse(job.at)),
      untilMs: isAhead ? Date.parse(until) : null,
      sentAt,
      value: savedValueOf(job, item, message),
    }
  })
}

/** Returns the name of the message that this item's wait has received, if any. */
function messageOf(job: ShownJob, item: Item): string | undefined {
  return item.kind === 'message' && item.state !== 'abandoned' ? receivedBy(job, item) : undefined
}

/**
 * Returns the timeline's items, plus unread messages and the held call, by time. Unread messages are shown so that a
 * person can spot a misspelt name.
 */
function itemsOf(job: ShownJob): readonly Item[] {
  const { timeline = [], messages = [] } = job
  const awaited = new Set(timeline.map((item) => messageOf(job, item)))
  const unread = messages
    .filter(({ name }) => !awaited.has(name))
    .map(
      ({ name, sentAt, unread: isFinal }): Item => ({
        isFinal,
        kind: 'message',
        name,
        state: 'unread',
        startedAt: null,
        endedAt: sentAt,
      }),
    )
  const timeOf = ({ startedAt, endedAt }: Item) => Date.parse(startedAt ?? endedAt ?? '') || 0
  const items: readonly Item[] = [...timeline, ...unread].sort((a, b) => timeOf(a) - timeOf(b))
  const name = heldStepOf(job)
  if (name === undefined || items.some((item) => item.name === name)) return items
  return [...items, { kind: 'step', name, state: 'held', startedAt: null, endedAt: null }]
}

/** Returns the name of the step at which the job is held. Undefined while the job runs. */
function heldStepOf({ held, state }: ShownJob): string | undefined {
  return state === 'running' ? undefined : held?.step
}

/** Returns the start and end of an item's bar in the timeline. An unfinished item ends at `openEndMs`. */
function spanOf({ startedAt, endedAt }: Item, openEndMs: number): Row['span'] {
  const from = startedAt ?? endedAt
  if (from === null) return null
  const fromMs = Date.parse(from)
  // The times come from the clocks of workers, of the cluster and of the viewer, which may differ.
  return { fromMs, toMs: Math.max(fromMs, endedAt === null ? openEndMs : Date.parse(endedAt)) }
}

/** Returns the value of `message`, or otherwise the saved result of the step, from the job's meta. */
function savedValueOf({ meta }: ShownJob, { kind, name }: Item, message: string | undefined): unknown {
  const entries = Object(meta)
  if (message !== undefined) return Object(entries[prefixes.message + message]).value
  return kind === 'step' ? Object(entries[prefixes.success + name]).result : undefined
}

/**
 * Returns a row's color tone and its state in words. `isAhead` means that the deadline of its wait is still to come.
 */
function stateOf(
  { kind, state, until = '', attempts = 1, children, message = 'message', messages = ['the message'], isFinal }: Item,
  { isAhead, isSent }: { readonly isAhead: boolean; readonly isSent: boolean },
): readonly [tone: string, words: string] {
  const tries = attempts > 1 ? ` after ${count(attempts)} attempts` : ''
  const { total = 0, open = 0 } = children ?? {}
  switch (state) {
    case 'done': {
      const ended = total > 0 ? `${quantity(total, 'child', 'children')} ended` : 'children ended'
      return ['done', { step: `done${tries}`, sleep: 'slept', message: `${message} received`, children: ended }[kind]]
    }
    case 'failed':
      return ['failed', kind === 'children' ? 'children failed' : `failed${tries}`]
    case 'retrying':
      return ['delayed', `${quantity(attempts, 'attempt')} failed${isAhead ? `, next in ${timeLeft(until)}` : ''}`]
    case 'waiting':
      if (kind === 'children')
        return ['blocked', `${count(total - open)} of ${quantity(total, 'child', 'children')} ended`]
      if (isAhead)
        return [
          'delayed',
          `${kind === 'sleep' ? 'sleeps' : `waits for ${messages.join(' or ')}`}, ${timeLeft(until)} left`,
        ]
      return ['waiting', kind === 'sleep' ? 'sleep is over' : isSent ? `${message} has come` : 'timed out']
    case 'timed-out':
      return ['quiet', 'timed out, no message']
    case 'abandoned':
      return ['quiet', 'the job ended without it']
    case 'held':
      return ['delayed', 'the job is held here']
    case 'unread':
      return isFinal ? ['delayed', 'unread, the job ended without it'] : ['quiet', 'message not awaited so far']
    default:
      return state satisfies never
  }
}

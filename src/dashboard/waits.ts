// What a job waits for, in words, and what happens when a person ends that wait.

import { prefixes } from '../common/workflow.ts'
import type { ShownJob, ShownWait } from './node/answers.ts'
import { quantity, timeLeft } from './words.ts'

type NamedWait = Pick<ShownWait, 'kind' | 'name' | 'until' | 'messages' | 'message'>

const maxNamed = 2

/** Returns the open waits of a job, the earliest first. */
export function namedWaitsOf(job: ShownJob): readonly NamedWait[] {
  if (job.waits?.length) return job.waits
  if (job.state !== 'delayed' || job.error !== null) return []
  // A sleep that release 0.5 has begun is stored as a step. `job.waits` lacks it, so search the meta.
  return Object.entries(job.meta ?? {}).flatMap(([entry, record]) => {
    const { n, until } = Object(record)
    const isSleep = entry.startsWith(prefixes.success) && n === undefined && typeof until === 'string'
    const name = entry.slice(prefixes.success.length)
    return isSleep && Date.parse(until) > Date.now() ? [{ kind: 'sleep', name, until: job.at }] : []
  })
}

/** Returns the name of the message that this wait has received, or undefined if none has come. */
export function receivedBy(
  job: ShownJob,
  { name, messages, message }: Omit<NamedWait, 'kind' | 'until'>,
): string | undefined {
  return messages === undefined ? job.messages?.find((sent) => sent.name === name && !sent.unread)?.name : message
}

/**
 * Whether the deadline `until` of a wait has passed. The store lists such a wait as open until the job starts again.
 */
export function isOver(job: ShownJob, until: string | null | undefined): boolean {
  return typeof until === 'string' && until !== (job.state === 'delayed' && job.at) && Date.parse(until) <= Date.now()
}

/** The names of the messages that can still come in time. */
export function awaitedMessages(job: ShownJob): readonly string[] {
  return namedWaitsOf(job)
    .filter((wait) => wait.kind === 'message' && receivedBy(job, wait) === undefined && !isOver(job, wait.until))
    .flatMap(({ name, messages }) => messages ?? name)
}

/**
 * Describes the job's waits, such as "waits for paid, 2 days left". A job may have 2,000 waits, so those after the
 * second are only counted.
 */
export function waitTexts(job: ShownJob): readonly string[] {
  const { held } = job
  if (held?.forNewerWorker) return ['is held for a newer worker']
  if (held) return [held.step === undefined ? 'is held' : `is held at ${held.step}`]
  const waits = namedWaitsOf(job)
  const named = waits.slice(0, maxNamed).map((wait) => waitText(job, wait))
  return waits.length > maxNamed ? [...named, `has ${quantity(waits.length - maxNamed, 'more wait')}`] : named
}

/**
 * Returns the job's current error and its step, or null. While a step waits for its own retry, `job.error` is null, so
 * the error comes from the step's record in the meta.
 */
export function lastErrorOf(job: ShownJob): { readonly error: string; readonly step: string | undefined } | null {
  if (job.error !== null) return { error: job.error, step: job.failedStep }
  const step = job.waits?.find(({ kind }) => kind === 'backoff')?.name
  const error = step && Object(job.meta)[prefixes.tries + step]?.error?.message
  return typeof error === 'string' ? { error, step } : null
}

function waitText(job: ShownJob, wait: NamedWait): string {
  const { kind, until } = wait
  const name = wait.messages?.join(' or ') ?? wait.name
  if (kind === 'children' || until === null)
    return job.openChildren
      ? `waits for ${name}, ${quantity(job.openChildren, 'child', 'children')} left`
      : `the children of ${name} have ended`
  const received = kind === 'message' ? receivedBy(job, wait) : undefined
  if (received !== undefined) return `has received ${received}`
  const [open, over] = {
    message: [`waits for ${name}, ${timeLeft(until)} left`, `the wait for ${name} has timed out`],
    sleep: [`sleeps in ${name}, ${timeLeft(until)} left`, `the sleep ${name} is over`],
    backoff: [`tries ${name} again in ${timeLeft(until)}`, `is due to try ${name} again`],
  }[kind]
  return (isOver(job, until) ? over : open) as string
}

export interface WaitEnd {
  readonly sentence: string
  readonly timesOut: boolean
}

/**
 * Describes what the button "Run now" does to a delayed job. Null if the handler has not asked for the delay, as in the
 * backoff after a failed attempt.
 */
export function waitEndOf(job: ShownJob): WaitEnd | null {
  if (job.held) return { sentence: 'The held job tries again at once.', timesOut: false }
  const [wait] = namedWaitsOf(job)
  // A job can also have open waits during the pause after a failed attempt. "Run now" ends only that pause.
  if (wait === undefined || wait.until !== job.at) {
    const isSnoozed = job.history.at(-1)?.outcome === 'snoozed' || (wait !== undefined && job.error === null)
    return isSnoozed ? { sentence: 'The pause that the handler has asked for ends early.', timesOut: false } : null
  }
  const { kind, name, messages } = wait
  if (messages !== undefined)
    return {
      sentence: `The wait for “${messages.join('” or “')}” times out. The handler continues without a message.`,
      timesOut: true,
    }
  if (kind === 'message')
    return {
      sentence: `The wait for “${name}” times out. The handler continues without the message, which can no longer be sent.`,
      timesOut: true,
    }
  const sentence =
    kind === 'sleep'
      ? `The sleep “${name}” ends early. The handler continues after it.`
      : `The step “${name}” is tried again at once.`
  return { sentence, timesOut: false }
}

// Sleeps, waits for messages, backoffs and waits for children. Only the store ends a wait, and it saves the end as a
// numbered record. So a wait without a record always ends the attempt, whatever this machine's clock says.

import { prefixes, type WaitKind } from '../../../protocol/workflow.ts'
import { refuseUnknown } from '../../calls/refuse-unknown.ts'
import { durationText, millisecondsOf } from '../../changes.ts'
import type { WaitOptions } from '../context.ts'
import type { Failure, Suspension } from '../outcomes.ts'
import type { Owner } from './owner.ts'
import { numberOf } from './records.ts'
import type { Run } from './run.ts'

export type Wait =
  | { readonly kind: Exclude<WaitKind, 'children'>; readonly name: string; readonly durationMs: number }
  | { readonly kind: 'children'; readonly name: string }

/** A call gives the handler a value, or the job must wait first. */
export type Next<Value> = { readonly value: Value } | { readonly wait: Wait }

const titles = {
  sleep: 'the sleep',
  message: 'the wait for the message',
  backoff: 'the backoff of the step',
  children: 'the wait for the children',
} as const

/** Whether an earlier run has begun this wait, and the store has not ended it. */
export function isOpen({ waits }: Owner['job'], kind: WaitKind, name: string): boolean {
  return waits?.some((wait) => wait.name === name && wait.kind === kind) === true
}

export async function sleep({ records, order }: Run, name: string, durationMs: number): Promise<Next<void>> {
  const end = records.get('success', name)
  if (end === undefined) return { wait: { kind: 'sleep', name, durationMs } }
  return { value: await order.add(numberOf(end), Promise.resolve()) }
}

/** Throws TypeError. */
export function timeoutMsOf(name: string, options: WaitOptions | undefined): number {
  const timeout = typeof options === 'object' ? options?.timeout : undefined
  // This comes first, because the other refusal of NaN would advise to leave the timeout out.
  const timeoutMs = timeout === undefined ? undefined : millisecondsOf('wait', timeout)
  if (typeof options === 'object') refuseUnknown('waitFor', options, { timeout: '' })
  if (timeoutMs !== undefined) return timeoutMs
  throw new TypeError(`Cannot wait for ${JSON.stringify(name)} without a timeout: give one, such as { timeout: '3d' }`)
}

export async function waitFor({ records, order }: Run, name: string, durationMs: number): Promise<Next<unknown>> {
  const end = records.get('waitEnd', name)
  if (end === undefined) return { wait: { kind: 'message', name, durationMs } }
  const value = end.received ? (records.get('message', name)?.value ?? null) : undefined
  return { value: await order.add(numberOf(end), Promise.resolve(value)) }
}

export function suspensionOf(waits: readonly Wait[], nextOutcome: number): Suspension {
  const listed = waits.map((wait) =>
    wait.kind === 'children' ? wait : { kind: wait.kind, name: wait.name, for: durationText(wait.durationMs) },
  )
  const named = waits.slice(0, 3).map(({ kind, name }) => `${titles[kind]} ${JSON.stringify(name)}`)
  if (waits.length > named.length) named.push(`${waits.length - named.length} more`)
  const what = named.join(' and ')
  const fields = { nextOutcome, waits: listed }
  return { kind: 'suspended', what, fields, beforeVersion10: () => beforeVersion10(what, waits) }
}

/** Such a cluster knows one time for a job, so all waits last as long as the longest. */
function beforeVersion10(what: string, waits: readonly Wait[]): Suspension | Failure {
  if (waits.some(({ kind }) => kind === 'message')) {
    const error = 'Cannot wait for a message before cluster version 10: start this release on every node'
    return { kind: 'failed', error, stack: undefined, retryIn: undefined }
  }
  const durationsMs = waits.flatMap((wait) => (wait.kind === 'children' ? [] : wait.durationMs))
  // Children continue during a sleep, and the next run waits for those that are still open.
  if (durationsMs.length === 0) return { kind: 'suspended', what, fields: { waitForChildren: true } }
  const longestMs = durationsMs.reduce((a, b) => Math.max(a, b))
  const until = new Date(Date.now() + longestMs).toJSON()
  const sleeps = waits.filter(({ kind }) => kind === 'sleep').map(({ name }) => [prefixes.success + name, { until }])
  const meta = sleeps.length === 0 ? undefined : Object.fromEntries(sleeps)
  return { kind: 'suspended', what, fields: { snooze: durationText(longestMs), leaveGroup: true, meta } }
}

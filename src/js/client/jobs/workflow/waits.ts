// Sleeps, waits for messages, backoffs and waits for children. Only the store ends a wait, and it saves the end as a
// numbered record. So a wait without a record always ends the attempt, whatever this machine's clock says.

import { inspect } from 'node:util'
import { some } from '../../../../common/words.ts'
import { maxAwaitedMessages, maxStepNameLength, type WaitKind } from '../../../../common/workflow.ts'
import { refuseUnknown } from '../../calls/refuse-unknown.ts'
import { durationText, millisecondsOf } from '../../changes.ts'
import type { WaitOptions } from '../context.ts'
import type { Suspension } from '../outcomes.ts'
import type { Owner } from './owner.ts'
import { isName, numberOf, wantedName } from './records.ts'
import type { HandlerRun } from './run.ts'

interface AnyWait {
  readonly name: string
  readonly messages: readonly string[]
  readonly durationMs: number
}

export type WantedWait =
  | ({ readonly kind: 'message' } & AnyWait)
  | { readonly kind: Exclude<WaitKind, 'children'>; readonly name: string; readonly durationMs: number }
  | { readonly kind: 'children'; readonly name: string }

/** A call gives the handler a value, or the job must wait first. */
export type Next<Value> = { readonly value: Value } | { readonly wait: WantedWait }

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

export async function sleep({ records, order }: HandlerRun, name: string, durationMs: number): Promise<Next<void>> {
  const end = records.get('success', name)
  if (end === undefined) return { wait: { kind: 'sleep', name, durationMs } }
  return { value: await order.add(numberOf(end), Promise.resolve()) }
}

/** Throws TypeError. */
export function maxWaitMsOf(call: 'waitFor' | 'waitForAny', name: string, options: WaitOptions | undefined): number {
  const timeout = typeof options === 'object' ? options?.timeout : undefined
  // This comes first, because the other refusal of NaN would advise to leave the timeout out.
  const timeoutMs = timeout === undefined ? undefined : millisecondsOf('wait', timeout)
  if (typeof options === 'object') refuseUnknown(call, options, { timeout: '' })
  if (timeoutMs !== undefined) return timeoutMs
  throw new TypeError(`Cannot wait for ${JSON.stringify(name)} without a timeout: give one, such as { timeout: '3d' }`)
}

export async function waitFor(
  { records, order }: HandlerRun,
  name: string,
  durationMs: number,
): Promise<Next<unknown>> {
  const end = records.get('waitEnd', name)
  if (end === undefined) return { wait: { kind: 'message', name, durationMs } }
  const value = end.received ? (records.get('message', name)?.value ?? null) : undefined
  return { value: await order.add(numberOf(end), Promise.resolve(value)) }
}

/** Throws TypeError. */
export function awaitedOf(name: string, messages: readonly string[]): readonly string[] {
  const cannot = `Cannot call waitForAny ${JSON.stringify(name)}`
  if (!Array.isArray(messages) || messages.length === 0)
    throw new TypeError(`${cannot} without messages: give a list of their names, such as ['paid', 'cancel']`)
  if (messages.length > maxAwaitedMessages)
    throw new TypeError(`${cannot} with ${messages.length} messages: give at most ${maxAwaitedMessages}`)
  for (const message of messages) {
    if (isName(message)) continue
    const shown = inspect(message, { maxStringLength: maxStepNameLength })
    throw new TypeError(`${cannot} with the message ${shown}: give ${wantedName}`)
  }
  return [...messages]
}

/** Only the store picks the winner, even if the job has one of the messages already. */
export async function waitForAny({ records, order }: HandlerRun, wait: AnyWait): Promise<Next<unknown>> {
  const end = records.get('anyEnd', wait.name)
  if (end === undefined) return { wait: { kind: 'message', ...wait } }
  const name = end.message
  const winner = name === undefined ? undefined : { name, value: records.get('message', name)?.value ?? null }
  return { value: await order.add(numberOf(end), Promise.resolve(winner)) }
}

export function suspensionOf(waits: readonly WantedWait[], nextOutcome: number): Suspension {
  const listed = waits.map((wait) => {
    if (wait.kind === 'children') return wait
    const { durationMs, ...rest } = wait
    return { ...rest, for: durationText(durationMs) }
  })
  const named = waits.map(
    (wait) => `${'messages' in wait ? 'the wait' : titles[wait.kind]} ${JSON.stringify(wait.name)}`,
  )
  return { kind: 'suspended', what: some(named, 3), fields: { nextOutcome, waits: listed } }
}

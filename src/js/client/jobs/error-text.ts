// What a job keeps of the value that its handler threw. Other properties of an error stay out, because those of HTTP
// libraries hold credentials.

import { inspect, types } from 'node:util'
import type { StepError } from '../../../common/workflow.ts'

export interface ErrorText {
  /** The message, followed by those of the causes. */
  readonly error: string
  /** Undefined when no error has a frame. */
  readonly stack: string | undefined
}

/** The sidecar keeps no more. */
export const maxErrorLength = 2000
const maxStackLength = 8000
/** These limits also end a circle of causes. */
const maxDepth = 3
const maxInnerErrors = 5
/** A long message must leave room for the frames and the causes. */
const maxTitleLength = 300

/** Never throws. */
export function errorTextOf(thrown: unknown): ErrorText {
  try {
    const stacks = stacksOf(thrown, '', 0)
    // Each error gets its share, so that a deep stack does not hide the cause.
    const share = Math.floor(maxStackLength / stacks.length) - 1
    const stack = stacks.map((one) => one.slice(0, share)).join('\n')
    return { error: messageOf(thrown, 0).slice(0, maxErrorLength), stack: stack === '' ? undefined : stack }
  } catch {
    return { error: 'The handler threw a value that cannot be read', stack: undefined }
  }
}

/** What the record of a step keeps. Never throws. */
export function stepErrorOf(thrown: unknown): StepError {
  const { error: message, stack } = errorTextOf(thrown)
  const texts = { message, ...(stack !== undefined && { stack }) }
  try {
    const { name, code } = Object(thrown)
    const hasCode = typeof code === 'string' ? code.length <= maxTitleLength : Number.isFinite(code)
    return {
      name: isError(thrown) ? String(name).slice(0, maxTitleLength) : 'Error',
      ...(hasCode && { code }),
      ...texts,
    }
  } catch {
    return { name: 'Error', ...texts }
  }
}

/** The value, and all errors that it holds as causes or as parts of an AggregateError. Never throws. */
export function causesOf(thrown: unknown): readonly unknown[] {
  const all = new Set([thrown])
  try {
    for (const one of all) if (isError(one)) for (const inner of [one.cause, ...innerErrorsOf(one)]) all.add(inner)
  } catch {}
  return [...all]
}

/** Includes the causes, because messages such as "fetch failed" say little, and an AggregateError often has none. */
function messageOf(error: unknown, depth: number): string {
  if (!isError(error)) return typeof error === 'string' && error !== '' ? error : inspect(error)
  const own = String(error.message || error.name)
  if (depth === maxDepth) return own
  const all = innerErrorsOf(error)
  const inner = all.slice(0, maxInnerErrors).map((one) => messageOf(one, depth + 1))
  if (all.length > inner.length) inner.push(`and ${all.length - inner.length} more`)
  const cause = error.cause === undefined ? '' : `: ${messageOf(error.cause, depth + 1)}`
  return `${own}${inner.length === 0 ? '' : ` (${inner.join('; ')})`}${cause}`
}

function stacksOf(error: unknown, label: string, depth: number): readonly string[] {
  if (!isError(error)) return []
  const title = `${label}${error.name}: ${error.message}`.slice(0, maxTitleLength)
  const frames = String(error.stack).match(/^ +at .*$/gm) ?? []
  const own = frames.length === 0 ? [] : [[title, ...frames].join('\n')]
  if (depth === maxDepth) return own
  const inner = innerErrorsOf(error).slice(0, maxInnerErrors)
  return [
    ...own,
    ...inner.flatMap((one) => stacksOf(one, 'Contains ', depth + 1)),
    ...stacksOf(error.cause, 'Caused by ', depth + 1),
  ]
}

function innerErrorsOf(error: Error): readonly unknown[] {
  const { errors } = error as Partial<AggregateError>
  return Array.isArray(errors) && (error.name === 'AggregateError' || error instanceof AggregateError) ? errors : []
}

/** Under jest, the errors of Node itself come from another realm. */
function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value)
}

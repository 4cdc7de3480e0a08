// Proposes commands exactly once. All attempts of a call have the same idempotency key, so repeating it is always safe.

import { randomUUID } from 'node:crypto'
import type { ProblemResponse } from '../api/problem.ts'
import type { Applied, Committed } from './answers.ts'
import type { Caller, CallOptions } from './caller.ts'
import { afterEarlier, errorOf, malformed, SidecarError } from './error.ts'
import { call, jsonOf, requestOf } from './request.ts'
import { isTransient } from './retries.ts'

const maxKeyLength = 255

export interface ProposeOptions extends CallOptions {
  /**
   * Idempotency key, 1 to 255 visible ASCII characters. Only one of all proposals with the same key takes effect.
   * Default: a new key.
   */
  readonly key?: string
  /** When to answer. Default: `applied`. */
  readonly wait?: 'applied' | 'committed'
  /** W3C trace context. It travels through the log to the application's hooks. */
  readonly traceparent?: string
}

const places = { ...call, key: 'idempotency-key', wait: '?wait', traceparent: 'traceparent' } as const

export async function propose(caller: Caller, command: unknown, options?: ProposeOptions): Promise<unknown> {
  const keyed = { ...options, key: idempotencyKey(options?.key) }
  const body =
    command instanceof Uint8Array
      ? ([new Uint8Array(command), 'application/octet-stream'] as const)
      : [jsonOf(caller.json, command)]
  return await caller.call('propose', 'POST /v1/commands', keyed, places, ...body)
}

type Result = Applied | Committed | SidecarError

/**
 * Resolves with one result per command, in order, or a SidecarError for a command that got none. Rejects when no
 * command got an answer.
 */
export async function proposeBatch(
  caller: Caller,
  commands: readonly unknown[],
  options?: ProposeOptions,
): Promise<readonly Result[]> {
  const keyed = { ...options, key: idempotencyKey(options?.key, maxKeyLength - '/10000'.length) }
  const body = commands.map((command) => `${jsonOf(caller.json, command)}\n`).join('')
  const request = requestOf('proposeBatch', 'POST /v1/commands/batch', keyed, places, body, 'application/x-ndjson')
  if (commands.length === 0) return []
  const results: (Result | null)[] = commands.map(() => null)
  let isAnswered = false

  function update(at: number, later: Result): void {
    const earlier = results[at] ?? null
    // A final answer stays, whatever a later attempt reports.
    if (earlier !== null && !mayBeAnswered(earlier)) return
    results[at] = later instanceof SidecarError ? afterEarlier(earlier, later) : later
  }

  try {
    // Repeats the whole batch, even if only a few commands failed. The sidecar recognizes the others by their keys.
    await caller.repeat(options, async (attemptMs) => {
      try {
        const answer = await caller.attempt(request, attemptMs, options?.signal)
        for (const [at, result] of readResults(answer, commands.length).entries()) update(at, result)
        isAnswered = true
      } catch (error) {
        if (error instanceof SidecarError) for (const at of results.keys()) update(at, error)
        throw error
      }
      const waiting = results.find(mayBeAnswered)
      if (waiting !== undefined) throw waiting
    })
  } catch (error) {
    if (!(error instanceof SidecarError && isAnswered)) throw error
  }
  return results as Result[]
}

function mayBeAnswered(result: Result | null): result is SidecarError {
  return result instanceof SidecarError && isTransient(result)
}

function readResults(answer: unknown, count: number): readonly Result[] {
  const results = (answer as { readonly results?: readonly (Applied | ProblemResponse)[] } | null)?.results
  if (results?.length !== count)
    throw malformed(`The sidecar did not answer with one result for each of ${count} commands`, 200, true)
  return results.map((line) => ('code' in line ? errorOf(line, 200, true) : line))
}

/** Creates a key if none is given. */
export function idempotencyKey(key: string = randomUUID(), maxLength = maxKeyLength): string {
  if (!/^[!-~]+$/.test(key) || key.length > maxLength) {
    const wanted = `it has 1 to ${maxLength} visible ASCII characters`
    throw new TypeError(`Cannot use ${JSON.stringify(key)} as an idempotency key: ${wanted}`)
  }
  // A key that begins like a quoted string would be parsed as one, so it is quoted.
  return key.startsWith('"') ? `"${key.replace(/["\\]/g, '\\$&')}"` : key
}

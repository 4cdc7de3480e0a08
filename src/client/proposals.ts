// Proposes commands exactly once. All attempts of a call have the same idempotency key, so repeating it is always safe.

import { sendBatch, writeTogether } from './calls/batch.ts'
import type { Caller, CallOptions } from './calls/caller.ts'
import { Gathering } from './calls/gathering.ts'
import { refuseUnknown } from './calls/refuse-unknown.ts'
import { call, idempotencyKey, jsonOf, requestOf } from './calls/request.ts'

const maxBatchKeyLength = 255 - '/10000'.length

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

const batchTarget = 'POST /v1/commands/batch'

export function createPropose(caller: Caller): (command: unknown, options?: ProposeOptions) => Promise<never> {
  const gatherings = {
    applied: new Gathering(writeTogether(caller, batchTarget)),
    committed: new Gathering(writeTogether(caller, batchTarget, { wait: 'committed' })),
  }
  const alone = (line: string, options: ProposeOptions) =>
    caller.write<never, ProposeOptions>('propose', 'POST /v1/commands', options, places, line)
  return async (command, options) => {
    if (command instanceof Uint8Array)
      return await caller.write<never, ProposeOptions>(
        'propose',
        'POST /v1/commands',
        options,
        places,
        new Uint8Array(command),
        'application/octet-stream',
      )
    const line = jsonOf(caller.json, command)
    if (options !== undefined) refuseUnknown('propose', options, places)
    const gathering: Gathering | undefined = gatherings[options?.wait ?? 'applied']
    // A request has only one key and one trace context.
    if (gathering === undefined || options?.key !== undefined || options?.traceparent !== undefined)
      return await alone(line, { ...options })
    return await gathering.add<never>(line, options, (left) => alone(line, { ...options, ...left }))
  }
}

/**
 * Resolves with one result per command, in order, or a SidecarError for a command that got none. Rejects when no
 * command got an answer.
 */
export async function proposeBatch(
  caller: Caller,
  commands: readonly unknown[],
  options?: ProposeOptions,
): Promise<readonly unknown[]> {
  const body = commands.map((command) => `${jsonOf(caller.json, command)}\n`).join('')
  const send = async (key: string) => {
    const request = requestOf('proposeBatch', batchTarget, { ...options, key }, places, body, 'application/x-ndjson')
    const results: unknown[] = commands.map(() => null)
    if (results.length === 0) return results
    const { errors, failure } = await sendBatch(caller, request, results.length, options, (at, answer) => {
      results[at] = answer
    })
    if (failure !== null) throw failure
    return results.map((result, at) => errors.get(at) ?? result)
  }
  return await (options?.key === undefined
    ? caller.keys.use(commands.length, send)
    : send(idempotencyKey(options.key, maxBatchKeyLength)))
}

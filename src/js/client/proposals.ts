// Proposes commands exactly once. All attempts of a call have the same idempotency key, so repeating it is always safe.

import { inspect } from 'node:util'
import { sendBatch, writeTogether } from './calls/batch.ts'
import type { Caller, CallOptions } from './calls/caller.ts'
import { Gathering } from './calls/gathering.ts'
import { keyedLine, proposeKeyed } from './calls/keyed-batch.ts'
import { refuseUnknown } from './calls/refuse-unknown.ts'
import { type Body, idempotencyKey, jsonOf, requestOf, retried } from './calls/request.ts'
import type { Endpoint } from './calls/send.ts'
import { currentTrace } from './jobs/trace.ts'
import { isVersion, versionRange } from './version.ts'

const maxBatchKeyLength = 255 - '/10000'.length

export interface ProposeOptions extends CallOptions {
  /**
   * Idempotency key, 1 to 255 visible ASCII characters. Only one of all proposals with the same key takes effect.
   * Default: a new key.
   */
  readonly key?: string
  /**
   * When to answer. `committed`: a majority has the command. `applied`, the default: this node's hooks have applied it.
   * `delivered` also waits for a listener, and asks the first address unless the client has `sharedListener`.
   */
  readonly wait?: 'applied' | 'committed' | 'delivered'
  /**
   * W3C trace context. It travels through the log to the application's hooks. The default of `propose` is the active
   * span of OpenTelemetry.
   */
  readonly traceparent?: string
  /**
   * The application version that the command needs. Default: 1. The call waits until that version or a higher one is in
   * force. At its deadline, it rejects with `upgrade-pending`, which names the members that hold the version back.
   */
  readonly version?: number
}

const places = {
  ...retried,
  key: 'idempotency-key',
  wait: '?wait',
  traceparent: 'traceparent',
  version: '?version',
} as const

const batchTarget = 'POST /v1/commands/batch'

/** Calls without a key and a trace context have their own batches, which nodes of every release take. */
interface Gatherings {
  readonly plain: Gathering
  readonly keyed: Gathering
}

/** A tool that traces HTTP would give all commands of a shared request the trace of one of their callers. */
function withTrace(options: ProposeOptions | undefined): ProposeOptions | undefined {
  const traceparent = options?.traceparent ?? currentTrace()?.traceparent
  return traceparent === undefined ? options : { ...options, traceparent }
}

export function createPropose(caller: Caller): (command: unknown, options?: ProposeOptions) => Promise<never> {
  // A request has only one `wait` and one version.
  const gatherings = {
    applied: new Map<number, Gatherings>(),
    committed: new Map<number, Gatherings>(),
    delivered: new Map<number, Gatherings>(),
  }
  function gatheringsFor(wait: keyof typeof gatherings, version: number): Gatherings {
    let found = gatherings[wait].get(version)
    if (found === undefined) {
      const query = { ...(wait !== 'applied' && { wait }), ...(version !== 1 && { version: String(version) }) }
      const node = nodeFor(caller, wait)
      found = {
        plain: new Gathering(writeTogether(caller, batchTarget, query, node)),
        keyed: new Gathering(proposeKeyed(caller, { query, node })),
      }
      gatherings[wait].set(version, found)
    }
    return found
  }
  const alone = async (options: ProposeOptions | undefined, ...body: Body) => {
    const request = requestOf('propose', 'POST /v1/commands', toSend(options), places, ...body)
    return await caller.writeRequest<never>({ ...request, node: nodeFor(caller, options?.wait) }, options)
  }
  return async (command, given) => {
    const options = withTrace(given)
    const version = versionOf('propose', options)
    if (command instanceof Uint8Array) return await alone(options, new Uint8Array(command), 'application/octet-stream')
    const text = jsonOf(caller.json, command)
    if (options !== undefined) refuseUnknown('propose', options, places)
    const wait = options?.wait ?? 'applied'
    const isKeyed = options?.key !== undefined || options?.traceparent !== undefined
    const line = isKeyed ? keyedLine(options.key, options.traceparent, text) : text
    // The sidecar explains a wrong `wait`.
    if (!Object.hasOwn(gatherings, wait) || line === null) return await alone(options, text)
    const gathering = gatheringsFor(wait, version)[isKeyed ? 'keyed' : 'plain']
    // The application may change its object while the call waits, for example to give the next call another key.
    const own = options && { ...options }
    return await gathering.add<never>(line, own, (left) => alone({ ...own, ...left }, text))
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
  versionOf('proposeBatch', options)
  const body = commands.map((command) => `${jsonOf(caller.json, command)}\n`).join('')
  const send = async (key: string) => {
    const request = requestOf(
      'proposeBatch',
      batchTarget,
      { ...toSend(options), key },
      places,
      body,
      'application/x-ndjson',
    )
    const results: unknown[] = commands.map(() => null)
    if (results.length === 0) return results
    const node = nodeFor(caller, options?.wait)
    const { errors, failure } = await sendBatch(caller, { ...request, node }, results.length, options, (at, answer) => {
      results[at] = answer
    })
    if (failure !== null) throw failure
    return results.map((result, at) => errors.get(at) ?? result)
  }
  return await (options?.key === undefined
    ? caller.keys.use(commands.length, send)
    : send(idempotencyKey(options.key, maxBatchKeyLength)))
}

function nodeFor(caller: Caller, wait: ProposeOptions['wait']): Endpoint | undefined {
  return wait === 'delivered' ? caller.nodes.ofListener : undefined
}

/** Throws TypeError for an invalid version. `name` is the function that was called. */
function versionOf(name: string, options: ProposeOptions | undefined): number {
  const version = options?.version
  if (version === undefined) return 1
  if (isVersion(version)) return version
  throw new TypeError(
    `Cannot call ${name} with \`version: ${inspect(version)}\`: give ${versionRange}, or leave it out`,
  )
}

/** Leaves out version 1, which is always in force. */
function toSend(options: ProposeOptions | undefined): ProposeOptions {
  const { version = 1, ...others } = options ?? {}
  return version === 1 ? others : { ...others, version }
}

// Calls the hooks of an application as a sidecar does, and judges the answers with the sidecar's own rules. A missing
// answer, or one that breaks the contract, is a Failure.

import { randomUUID } from 'node:crypto'
import { Agent as HttpAgent, type IncomingMessage } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import { signatureHeaders, webhookKey } from '../../common/standard-webhooks.ts'
import { messageOf } from '../../server/base/errors.ts'
import type { HeaderValues } from '../../server/config/app-headers.ts'
import { shownListenerUrl, shownUrl } from '../../server/config/urls.ts'
import type { ApplyOutcome, RestoreOutcome } from '../../server/delivery/hooks.ts'
import {
  descriptionIn,
  type HookAnswer,
  judgeApplyAnswer,
  judgeDigestAnswer,
  judgeEmptyBatchAnswer,
  judgePositionAnswer,
  judgeRestoreAnswer,
  judgeSnapshotAnswer,
} from '../../server/delivery/http/answers.ts'
import { censorFor } from '../../server/delivery/http/censor.ts'
import { hiddenEnd } from '../../server/delivery/http/end-mark.ts'
import { baseHeaders, encodingOf } from '../../server/delivery/http/response.ts'
import { type Description, undescribed } from '../../server/delivery/release/machine.ts'
import type { Entry } from '../../server/raft/entry.ts'
import { applyBody, sender } from './apply-body.ts'
import { type ExchangeOptions, HookExchange } from './exchange.ts'
import { Failure } from './finding.ts'

export interface HookCallerOptions {
  readonly url: string
  /** The secret that signs the requests, or null to send them unsigned. */
  readonly secret: string | null
  readonly headers?: HeaderValues
  readonly timeoutMs: number
}

/** The answer to GET /position. */
export interface PositionReply extends Description {
  /** Index of the last command that the application has applied. */
  readonly position: number
}

export interface DigestAnswer {
  readonly position: number
  readonly digest: string
}

export interface FetchedSnapshot {
  readonly position: number
  readonly body: Buffer
}

export interface OpenedSnapshot {
  readonly position: number
  readonly headers: IncomingMessage['headers']
  /** Reads the snapshot's body, without the marker that the application may append to prove that the body is whole. */
  read(): Promise<Buffer>
}

interface RestoreRequest {
  readonly position: number
  readonly version: number | null
  /** For Content-Length. */
  readonly sizeBytes: number
  /** For raft-length. */
  readonly stateBytes?: number
}

export type HookTarget = Pick<ExchangeOptions, 'url' | 'shownUrl'>

type Headers = Readonly<Record<string, string>>
type Call = Pick<ExchangeOptions, 'method' | 'headers' | 'sizeBytes' | 'agent'> & {
  readonly hook: string
  readonly timeoutMs?: number
}

const nothing = Buffer.alloc(0)
const json = { 'content-type': 'application/json' }

/** An HTTP client that calls the hooks of one application, as a sidecar would. */
export class HookCaller {
  readonly kind: 'hooks' | 'listener' = 'hooks'
  readonly #options: HookCallerOptions
  readonly #agent: HttpAgent | HttpsAgent
  readonly #censor: HookAnswer['censor']
  #lastMoment = 0
  #lastStatus: number | null = null

  /** No message quotes the path or the query of `secretUrl`. */
  constructor(options: HookCallerOptions, secretUrl?: URL) {
    this.#options = options
    this.#censor = censorFor(options.headers, secretUrl)
    // One persistent connection for all requests that are sent one after the other.
    const keptAlive = { keepAlive: true, maxSockets: 1 }
    this.#agent = new URL(options.url).protocol === 'https:' ? new HttpsAgent(keptAlive) : new HttpAgent(keptAlive)
  }

  /** The application's URL for messages, with its secrets removed. */
  get url(): string {
    return this.target('').shownUrl
  }

  /** Whether the application has answered the last request with 401, and no secret was given. */
  get lacksSecret(): boolean {
    return this.#lastStatus === 401 && this.#options.secret === null
  }

  /** Asks the application for its position. `apart` uses a new connection. */
  async position({ apart = false } = {}): Promise<number> {
    return (await this.describe({ apart })).position
  }

  /** Returns the position and the application's self-description. Hooks without GET /position get an empty batch. */
  async describe({ apart = false } = {}): Promise<PositionReply> {
    const reply = await this.askPositionHook({ apart })
    if (reply !== null) return reply
    const answer = await this.emptyBatch(1, '', { apart })
    return { position: judged(() => judgeEmptyBatchAnswer(answer)), ...undescribed }
  }

  /** Calls GET /position. Null if the application has no such hook. */
  async askPositionHook({ apart = false } = {}): Promise<PositionReply | null> {
    const call = { method: 'GET', hook: '/position', headers: this.signedFor('position'), sizeBytes: null } as const
    const answer = await this.#ask(apart ? call : { ...call, agent: this.#agent }, nothing)
    const position = judged(() => judgePositionAnswer(answer))
    return position === null ? null : { position, ...descriptionIn(answer) }
  }

  /**
   * Asks the application for the digest of its state. Uses a new connection, so that the request can overtake a batch.
   */
  async digest(): Promise<DigestAnswer> {
    const headers = this.signedFor('digest')
    const answer = await this.#ask({ method: 'GET', hook: '/digest', headers, sizeBytes: null }, nothing)
    return judged(() => judgeDigestAnswer(answer))
  }

  /** Classifies an answer of /apply, such as applied or rejected, by the sidecar's own rules. */
  judgeApply(answer: HookAnswer, commands: readonly Entry[]): ApplyOutcome {
    return judgeApplyAnswer(answer, commands, Date.now())
  }

  /** Signs `body` and posts it to /apply. `commands` are not sent, and only determine the request's signed id. */
  applyBody(body: Buffer, commands: readonly Entry[]): Promise<HookAnswer> {
    return this.applyAs(this.signed(this.applyId(commands), body), body)
  }

  /** Posts `body` to /apply with the given headers instead of a valid signature. */
  applyAs(headers: Headers, body: Buffer, { apart = false } = {}): Promise<HookAnswer> {
    const call = { method: 'POST', hook: '/apply', headers: { ...json, ...headers }, sizeBytes: body.length } as const
    return this.#ask(apart ? call : { ...call, agent: this.#agent }, body)
  }

  /** Posts a batch without commands, which asks for the position. Each of `fields` has a comma after it. */
  emptyBatch(after: number, fields = '', { apart = false } = {}): Promise<HookAnswer> {
    const body = applyBody(after, [], { extra: { batch: `"probe":true,${fields}`, command: '' } })
    return this.applyAs(this.signedFor('probe', body), body, { apart })
  }

  /** Begins a request on a new connection. The caller writes the body. */
  beginApply(body: Buffer, commands: readonly Entry[]): HookExchange {
    const headers = { ...json, ...this.signed(this.applyId(commands), body) }
    // A check may keep this request open while it waits for a second request. The doubled timeout lets the second
    // request time out first.
    const timeoutMs = 2 * this.#options.timeoutMs
    return this.#begin({ method: 'POST', hook: '/apply', headers, sizeBytes: body.length, timeoutMs })
  }

  /** Ends a request that `beginApply` has begun, and returns the outcome of its batch. */
  async endApply(exchange: HookExchange, commands: readonly Entry[]): Promise<ApplyOutcome> {
    return this.judgeApply(await answerOf(exchange), commands)
  }

  /** Requests a snapshot, and leaves its body for the caller to read. Null if the application has no snapshot hook. */
  async openSnapshot(): Promise<OpenedSnapshot | null> {
    const end = randomUUID()
    const headers = { ...this.signedFor('snapshot'), 'raft-end': end }
    const exchange = this.#begin({ method: 'POST', hook: '/snapshot', headers, sizeBytes: 0 })
    const response = await exchange.head()
    const isBounded = ['content-length', 'transfer-encoding', 'raft-end'].some((name) => name in response.headers)
    const status = response.statusCode ?? 0
    const answer = status === 200 ? { status, retryAfter: null, body: '' } : await exchange.answer(response)
    const raftPosition = response.headers['raft-position']
    const position = judged(() => judgeSnapshotAnswer(answer, raftPosition, isBounded))
    if (position === null) return null
    const readState = async () => stripEndMarker(await exchange.read(response), end, response.headers)
    return { position, headers: response.headers, read: readState }
  }

  async snapshot(): Promise<FetchedSnapshot | null> {
    const opened = await this.openSnapshot()
    return opened === null ? null : { position: opened.position, body: await opened.read() }
  }

  /** Asks the application to restore the snapshot. `version` is null if the application reports no version. */
  async restore(snapshot: FetchedSnapshot, version: number | null): Promise<RestoreOutcome> {
    return judgeRestoreAnswer(await this.putSnapshot(snapshot, version), true, Date.now())
  }

  /** Sends a snapshot to the restore hook, and returns the raw HTTP answer. `stateBytes` goes into raft-length. */
  async putSnapshot(
    { position, body }: FetchedSnapshot,
    version: number | null,
    stateBytes = body.length,
  ): Promise<HookAnswer> {
    const exchange = this.beginRestore({ position, version, sizeBytes: body.length, stateBytes })
    await exchange.write(body)
    return await answerOf(exchange)
  }

  /**
   * Begins a restore request, whose body the caller writes. Only the position is signed, because a real sidecar does
   * not read the whole state in advance.
   */
  beginRestore({ position, version, sizeBytes, stateBytes = sizeBytes }: RestoreRequest): HookExchange {
    const headers = {
      ...this.signedFor(`restore-${position}`, Buffer.from(String(position))),
      ...restoreHeaders(position, stateBytes),
      ...(version === null ? {} : { 'raft-version': String(version) }),
    }
    return this.#begin({ method: 'PUT', hook: '/snapshot', headers, sizeBytes })
  }

  /** Posts a signed change of leadership to the hook /leadership, and returns the answer. */
  leadership(change: unknown): Promise<HookAnswer> {
    const body = Buffer.from(JSON.stringify(change))
    const headers = { ...json, ...this.signedFor('leadership', body) }
    const call = { method: 'POST', hook: '/leadership', headers, agent: this.#agent } as const
    return this.#ask({ ...call, sizeBytes: body.length }, body)
  }

  /** Asks for a snapshot with the given headers, and returns the status of the answer. */
  async snapshotAs(headers: Headers): Promise<number> {
    return (await this.#ask({ method: 'POST', hook: '/snapshot', headers, sizeBytes: 0 }, nothing)).status
  }

  /** Calls the health check at `path` on the application's host, and ignores the answer. */
  async health(path: string): Promise<void> {
    const url = new URL(path, this.#options.url)
    const call = { method: 'GET', hook: '', headers: this.signedFor('health'), sizeBytes: null } as const
    await answerOf(this.#begin(call, { url, shownUrl: shownListenerUrl(url.href) }))
  }

  /** Sends a request without a signature. */
  async unsigned(hook: 'restore' | 'leadership' | 'digest', position: number, body: Buffer): Promise<HookAnswer> {
    if (hook === 'digest')
      return await this.#ask({ method: 'GET', hook: '/digest', headers: {}, sizeBytes: null }, body)
    if (hook === 'restore') {
      const call = { method: 'PUT', hook: '/snapshot', headers: restoreHeaders(position, body.length) } as const
      return await this.#ask({ ...call, sizeBytes: body.length }, body)
    }
    const call = { method: 'POST', hook: '/leadership', headers: json } as const
    return await this.#ask({ ...call, sizeBytes: body.length }, body)
  }

  /** Returns the signature headers for a request, or no headers if there is no secret. */
  signed(id: string, body: Uint8Array): Headers {
    const { secret } = this.#options
    if (secret === null) return {}
    return signatureHeaders([webhookKey(secret)], { id, timestamp: Math.floor(Date.now() / 1000), content: body })
  }

  /** Signs a request that is never repeated. Its id names its hook, as that of a node does. */
  signedFor(hook: string, body: Uint8Array = nothing): Headers {
    this.#lastMoment = Math.max(Date.now(), this.#lastMoment + 1)
    return this.signed(this.#id(`${hook}-${this.#lastMoment}`), body)
  }

  /** Id of a batch. It stays the same when the batch is sent again. */
  applyId(commands: readonly Entry[]): string {
    return this.#id(`${commands[0]?.index ?? 0}-${commands.at(-1)?.index ?? 0}`)
  }

  close(): void {
    this.#agent.destroy()
  }

  protected target(hook: string): HookTarget {
    const url = `${this.#options.url}${hook}`
    return { url: new URL(url), shownUrl: shownUrl(url) }
  }

  /** Builds the id of a signed request from the names of the cluster and the node, and `what`. */
  #id(what: string): string {
    return `${sender.cluster}-${sender.node}-${what}`
  }

  /** Starts an HTTP request to a hook. The caller writes the body. */
  #begin({ hook, ...call }: Call, target = this.target(hook)): HookExchange {
    const headers = { ...baseHeaders(this.#options.headers), ...call.headers }
    return new HookExchange({
      timeoutMs: this.#options.timeoutMs,
      ...call,
      ...target,
      headers,
      censor: this.#censor,
    })
  }

  /** Sends a whole request to a hook and returns the answer. Remembers the answer's status for `lacksSecret`. */
  async #ask(call: Call, body: Uint8Array): Promise<HookAnswer> {
    this.#lastStatus = null
    const exchange = this.#begin(call)
    await exchange.write(body)
    const answer = await answerOf(exchange)
    this.#lastStatus = answer.status
    return answer
  }
}

/**
 * Removes the marker `end`, which proves that a snapshot is whole. Throws Failure unless the answer has both the
 * marker and the header `raft-end`, or neither.
 */
function stripEndMarker(body: Buffer, end: string, headers: IncomingMessage['headers']): Buffer {
  const [repeated, encoding] = [headers['raft-end'], encodingOf(headers)]
  const hasEnd = body.subarray(-end.length).toString() === end
  if (repeated === undefined && !hasEnd) return body
  if (repeated !== end)
    throw new Failure(
      'The snapshot lacks the header raft-end with the text of the request: repeat that header unchanged',
    )
  if (hasEnd) return body.subarray(0, -end.length)
  if (encoding !== undefined) throw new Failure(`Cannot take a snapshot: ${hiddenEnd(encoding)}`)
  throw new Failure(
    'The snapshot has the header raft-end, but does not end with its text: append the text to the state, without a line break after it',
  )
}

/** Returns the headers of a request that restores the snapshot taken at `position`, without a signature. */
function restoreHeaders(position: number, stateBytes: number): Headers {
  return {
    'content-type': 'application/octet-stream',
    'raft-position': String(position),
    'raft-length': String(stateBytes),
  }
}

/** Ends the request, and reads the whole answer. */
async function answerOf(exchange: HookExchange): Promise<HookAnswer> {
  return await exchange.answer(await exchange.head())
}

/** Returns the result of `judge`, and rethrows any error as a Failure of the check. */
function judged<T>(judge: () => T): T {
  try {
    return judge()
  } catch (error) {
    throw new Failure(messageOf(error), { cause: error })
  }
}

// One HTTP request and its answer in parts, so that a check can send a body slowly, interrupt it, or leave an answer
// unread. A missing or incomplete answer is a Failure.

import { type Agent, type ClientRequest, type IncomingMessage, request as requestByHttp } from 'node:http'
import { request as requestByHttps } from 'node:https'
import type { HookAnswer } from '../../server/delivery/hooks.ts'
import { whyNoAnswer } from '../../server/delivery/http/no-answer.ts'
import { answerOf } from '../../server/delivery/http/response.ts'
import { Failure } from './finding.ts'

export interface ExchangeOptions {
  readonly method: 'GET' | 'POST' | 'PUT'
  readonly url: URL
  /** `url` without its secrets. */
  readonly shownUrl: string
  readonly headers: Readonly<Record<string, string>>
  /** Size of the body. Null: the request has no body. */
  readonly sizeBytes: number | null
  /** Limit for the whole exchange. */
  readonly timeoutMs: number
  /** Without an agent, the exchange has its own connection. */
  readonly agent?: Agent
  readonly censor: HookAnswer['censor']
}

/** What a node reads of the results of a batch. */
const maxAnswerBytes = 16 * 1024 * 1024

const unaskedContinue =
  'The application sent "100 Continue" unasked, so a node cannot read its answer: send it only to a request with the header Expect'

export class HookExchange {
  readonly #options: ExchangeOptions
  readonly #timeout: AbortSignal
  readonly #request: ClientRequest
  readonly #response: Promise<IncomingMessage>

  constructor(options: ExchangeOptions) {
    const { method, url, sizeBytes, agent } = options
    this.#options = options
    this.#timeout = AbortSignal.timeout(options.timeoutMs)
    const length = sizeBytes === null ? {} : { 'content-length': String(sizeBytes) }
    const request = (url.protocol === 'https:' ? requestByHttps : requestByHttp)(url, {
      method,
      headers: { ...options.headers, ...length },
      agent: agent ?? false,
      signal: this.#timeout,
    })
    this.#request = request
    this.#response = new Promise((resolve, reject) => {
      request.once('response', resolve)
      request.once('continue', () => {
        reject(new Failure(unaskedContinue))
        request.destroy()
      })
      request.on('error', (error) => reject(this.#noAnswer(error)))
    })
    // A check that interrupts the exchange does not read the answer. Without this handler, the rejection would end the
    // process.
    this.#response.catch(() => {})
    if (method !== 'GET') request.flushHeaders()
  }

  /**
   * Resolves when the part was sent or could not be sent. An application may answer before it has read everything, so
   * `head` reports the error.
   */
  async write(part: Uint8Array): Promise<void> {
    if (part.length === 0) return
    await new Promise<void>((resolve) => this.#request.write(part, () => resolve()))
  }

  /** Ends the request, and resolves with the answer. The caller must read its body. */
  async head(): Promise<IncomingMessage> {
    this.#request.end()
    return await this.#response
  }

  async read(response: IncomingMessage): Promise<Buffer> {
    try {
      return Buffer.concat(await Array.fromAsync(response))
    } catch (error) {
      throw this.#noAnswer(error)
    }
  }

  /** Reads the body of a response, and returns the answer as a node would see it. */
  async answer(response: IncomingMessage): Promise<HookAnswer> {
    const { url, censor } = this.#options
    const { statusCode: status = 0, headers } = response
    const bytes = await this.read(response)
    return answerOf({ status, headers, bytes }, { url: url.href, maxBytes: maxAnswerBytes, censor })
  }

  /** Closes the connection immediately. Resolves when it is closed. */
  async cut(): Promise<void> {
    if (this.#request.closed) return
    const closed = new Promise<void>((resolve) => this.#request.once('close', () => resolve()))
    this.#request.destroy()
    await closed
  }

  #noAnswer(error: unknown): Failure {
    const { method, shownUrl, timeoutMs } = this.#options
    const why = this.#timeout.aborted ? `timed out after ${timeoutMs} ms` : whyNoAnswer(error)
    return new Failure(`${method} ${shownUrl} got no complete answer: ${why}`, { cause: error })
  }
}

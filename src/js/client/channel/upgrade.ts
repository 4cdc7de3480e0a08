// Opens the channel to a node, and decides which requests take it. All others go through HTTP, and so does everything
// while there is no channel. The request for the upgrade has no other effect, so any failure of it is harmless.

import { hasSubscribers } from 'node:diagnostics_channel'
import { type RequestOptions, request } from 'node:http'
import { Socket } from 'node:net'
import { channelPath, channelProtocol, isCarried, maxHeadBytes } from '../../../common/channel-messages.ts'
import { outsideCalls } from '../async-context.ts'
import type { Connections } from '../calls/connections.ts'
import type { LimitedSignal } from '../calls/limited-signal.ts'
import type { Send } from '../calls/send.ts'
import { ifUnanswered } from '../calls/unanswered-connection.ts'
import { within } from '../calls/waiting.ts'
import { inBackgroundAfter, nowMs } from '../clock.ts'
import { Channel } from './channel.ts'

/** A larger body would hold up the calls after it. Gathered calls are smaller. */
const maxBodyLength = 512 * 1024
/** A session waits this long for a channel, because it cannot move to one later. */
const sessionPatienceMs = 1000
const upgradeTimeoutMs = 15_000
/** A proxy that has refused the channel may be removed. */
const askAgainMs = 60_000

export class Upgrade {
  readonly #target: RequestOptions
  readonly #connections: Connections
  readonly #closing: AbortSignal
  #channel: Channel | null = null
  #opening: Promise<void> | null = null
  /** So a process that makes one call, or whose sidecar is away, does not ask. */
  #hasMetSidecar = false
  #notBeforeMs = 0
  #abandon = () => {}

  /** `closing` closes the channel. Requests end with their own signals. */
  constructor(target: RequestOptions, connections: Connections, closing: AbortSignal) {
    this.#connections = connections
    this.#target = target
    this.#closing = closing
    closing.addEventListener('abort', () => {
      this.#abandon()
      this.#channel?.retire()
    })
  }

  /** Call it when a sidecar has served a request through HTTP. */
  noteSidecar(): void {
    this.#hasMetSidecar = true
  }

  /** Null when the request must go through HTTP. */
  send(...[url, { method, headers: all, body = '' }, limited, use]: Parameters<Send>): ReturnType<Send> | null {
    if (typeof body !== 'string' || body.length > maxBodyLength || !isCarried(method, url) || isWatched()) return null
    const { authorization, ...headers } = all
    if (!this.#channel?.isOpen()) {
      if (this.#hasMetSidecar && nowMs() >= this.#notBeforeMs) void this.#open(authorization)
      return null
    }
    const isStream = use === 'stream'
    if (isStream ? !isSession(url) : this.#channel.isFull) return null
    const fields = JSON.stringify({ method, url, headers }).slice(1)
    // HTTP refuses only the request that has an invalid or overlong head.
    if (fields.length > maxHeadBytes / 2 || /[^ -~]|\\[^"\\]/.test(fields)) return null
    return this.#channel.send(fields, body, limited, isStream)
  }

  /** Call it before the stream of a session is sent. */
  async prepare(authorization: string | undefined, limited: LimitedSignal): Promise<void> {
    if (isWatched() || this.#channel?.isOpen()) return
    await within(this.#open(authorization), sessionPatienceMs, limited.signal)
  }

  #open(authorization: string | undefined): Promise<void> {
    this.#hasMetSidecar = false
    this.#opening ??= outsideCalls(() => this.#ask(authorization))
      .catch(() => null)
      .then((channel) => {
        this.#opening = null
        this.#channel = channel
        if (this.#closing.aborted) channel?.retire()
      })
    return this.#opening
  }

  #ask(authorization: string | undefined): Promise<Channel | null> {
    return new Promise((resolve) => {
      this.#closing.throwIfAborted()
      const headers = { connection: 'upgrade', upgrade: channelProtocol, ...(authorization && { authorization }) }
      const route = this.#connections.routeOf(channelPath, 'stream')
      const sent = request({ ...this.#target, path: channelPath, headers, ...route.options })
      route.watch?.(sent)
      const giveUp = (pauseMs: number) => {
        this.#notBeforeMs = nowMs() + pauseMs
        cancel()
        sent.destroy()
        resolve(null)
      }
      const cancel = inBackgroundAfter(upgradeTimeoutMs, () => giveUp(askAgainMs))
      this.#abandon = () => giveUp(askAgainMs)
      ifUnanswered(sent, () => giveUp(sessionPatienceMs))
      // A tool that adds headers traces requests, and must see all of them.
      const isTraced = sent.getHeaderNames().some((name) => name !== 'host' && !(name in headers))
      sent.on('socket', (socket) => socket.unref?.())
      sent.on('error', () => giveUp(Math.max(sessionPatienceMs, this.#notBeforeMs - nowMs())))
      sent.on('response', (response) => {
        response.on('error', () => {})
        giveUp(response.statusCode === 503 ? sessionPatienceMs : askAgainMs)
      })
      sent.on('upgrade', ({ headers: { upgrade, via, server } }, socket, received) => {
        const namesProxy = via !== undefined || server !== undefined
        if (upgrade !== channelProtocol || namesProxy || isTraced || !(socket instanceof Socket)) {
          socket.destroy()
          return giveUp(askAgainMs)
        }
        cancel()
        this.#abandon = () => {}
        const channel = new Channel(socket, received)
        this.#connections.follow(socket, () => channel.retire())
        resolve(channel)
      })
      sent.end()
    })
  }
}

/** Tracers listen here, and so does the guard of `lock` and `work`, which needs the session on a socket of its own. */
function isWatched(): boolean {
  return hasSubscribers('http.client.request.start')
}

export function isSession(url: string): boolean {
  return url.startsWith('/v1/sessions')
}

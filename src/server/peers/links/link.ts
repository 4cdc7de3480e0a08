// One connection, dialled or accepted. A greeting comes first, then the check of the peer, then frames. A link without
// traffic is closed. A link ends exactly once, for one reason. It reports nothing after its end, even if a chunk has
// more frames.

import type { Socket } from 'node:net'
import { patientMs } from '../../../common/connect-patience.ts'
import { messageOf } from '../../base/errors.ts'
import { free } from '../../base/free.ts'
import type { Standing } from '../../node/ports.ts'
import type { Fork } from '../../raft/fork.ts'
import { decodeGreeting, type Greeting } from '../handshake/greeting.ts'
import { encodeRefusal, maxHandshakeBytes, type PeerRefusal } from '../handshake/handshake.ts'
import { describeError } from '../handshake/security.ts'
import type { PeerSettings } from '../settings.ts'
import { type Frame, FrameParser, frameBytes, ProtocolError } from '../wire/frames.ts'
import { type Fields, unpackHeader } from '../wire/header.ts'

export interface LinkEnd {
  readonly cause: 'closed' | 'error' | 'late' | 'silent' | 'garbage' | 'refusedByPeer' | 'refusedByUs' | 'own'
  /** Code of the system error or of the refusal. */
  readonly code: string | null
  readonly sentence: string
  /** Details that some refusals carry. See PeerRefusal. */
  readonly standing?: Standing
  readonly committedIndex?: number
  readonly fork?: Fork
}

export interface LinkHandlers {
  /** Called once, when the peer's greeting arrives. Answer with `establish`, `refuse` or `end`, now or later. */
  greeted(greeting: Greeting): void
  /**
   * Called for each frame that arrives after `establish`. The fields and the body are not validated yet. The fields can
   * be read only during the call.
   */
  frame(fields: Fields, body: Uint8Array): void
  /**
   * Called several times a second while established. `silentMs` is 0 when something has arrived since the last tick.
   */
  tick(silentMs: number): void
  /** Called once, when the socket is closed. */
  closed(end: LinkEnd): void
}

const closeTimeoutMs = 500

/** Code of a link whose other end has answered like a web server. */
export const apiCode = 'api'
const apiAdvice = 'use the port for peers, which is in MEMBERS or PEER_LISTEN of that node'
/**
 * Matches OpenSSL's errors for a TLS handshake that got an answer other than TLS. A node without TLS does not cause
 * them, because it closes the connection instead.
 */
const answersWithoutTls = /wrong version number|packet length too long/i

/** One connection with a peer, dialled or accepted: its greeting, its frames and its timeouts. */
export class Link {
  readonly socket: Socket
  readonly #settings: PeerSettings
  readonly #handlers: LinkHandlers
  readonly #maxSilentMs: number
  readonly #parser: FrameParser
  #phase: 'greeting' | 'judging' | 'established' | 'ended' = 'greeting'
  #wasEstablished = false
  #version = 0
  #end: LinkEnd | null = null
  #deadline: NodeJS.Timeout | null = null
  #stopTicks: (() => void) | null = null
  /** Whether anything has arrived since the last tick. */
  #hasHeard = false
  /**
   * How long the peer has been silent, summed over ticks. If a clock measured it, a pause of this process would look
   * like the peer's silence.
   */
  #silentMs = 0

  constructor(socket: Socket, settings: PeerSettings, maxSilentMs: number, handlers: LinkHandlers) {
    this.socket = socket
    this.#settings = settings
    this.#handlers = handlers
    this.#maxSilentMs = maxSilentMs
    this.#parser = new FrameParser(maxHandshakeBytes, (header, body) => this.#frame(header, body))
    settings.track(socket)
    socket.on('data', (chunk: Buffer) => this.#read(chunk))
    socket.on('end', () => this.end({ cause: 'closed', code: null, sentence: 'the other end closed it' }))
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (this.#phase === 'greeting' && answersWithoutTls.test(error.message))
        this.end({
          cause: 'garbage',
          code: apiCode,
          sentence: `that address answers without TLS, as an API does; ${apiAdvice}`,
        })
      else this.end({ cause: 'error', code: error.code ?? null, sentence: describeError(error) })
    })
    socket.on('close', () => this.#closed())
  }

  get ended(): boolean {
    return this.#phase === 'ended'
  }

  get wasEstablished(): boolean {
    return this.#wasEstablished
  }

  /** Protocol version of everything after the greetings. */
  get version(): number {
    return this.#version
  }

  /** Ends the link unless the handshake advances within `timeoutMs`. Replaces the previous deadline. */
  expectWithin(timeoutMs: number, what: string): void {
    if (this.#deadline !== null) clearTimeout(this.#deadline)
    const sentence = `${what} within ${timeoutMs} ms`
    // Read the sockets once more before timing out. After a busy event loop, timers run first, although the answer may
    // have arrived.
    const deadline = setTimeout(() => {
      setImmediate(() => {
        if (this.#deadline === deadline) this.end({ cause: 'late', code: null, sentence })
      })
    }, timeoutMs).unref()
    this.#deadline = deadline
  }

  /** The deadline of a link that this node dials. A patient attempt has a longer one, for each address of the host. */
  expectConnection(timeoutMs: number, isPatient: boolean, what: string): void {
    const expect = () => this.expectWithin(timeoutMs + (isPatient ? patientMs : 0), what)
    expect()
    if (isPatient) this.socket.on('connectionAttempt', expect)
  }

  /**
   * Waits for the check whether the peer has lost data. Resolves to a sentence about the loss, or to null. Ends the
   * link when the check fails or takes too long.
   */
  async awaitCheck(verdict: Promise<string | null>): Promise<string | null> {
    this.expectWithin(this.#settings.rpcTimeoutMs, 'this node could not check what it remembers of the peer')
    try {
      return await verdict
    } catch (error) {
      const sentence = `this node cannot store what it learned about the peer: ${messageOf(error)}`
      this.end({ cause: 'error', code: null, sentence })
      return null
    }
  }

  /** Marks the link as established, once the peer has passed all checks. Frames may arrive from now on. */
  establish(maxFrameBytes: number): void {
    if (this.#phase !== 'judging') throw new Error(`A link was established while ${this.#phase}`)
    this.#phase = 'established'
    this.#wasEstablished = true
    this.#parser.limit(maxFrameBytes)
    this.#stopTimers()
    this.#stopTicks = this.#settings.ticker.add((elapsedMs) => this.#tick(elapsedMs))
  }

  /** Records that the peer is alive although nothing has arrived, which restarts the timeout for silence. */
  signOfLife(): void {
    this.#hasHeard = true
  }

  /** Sends the reason to the other end, then closes. */
  refuse(refusal: PeerRefusal): void {
    const { code, sentence } = refusal
    this.#sendLastFrame(encodeRefusal(refusal), { cause: 'refusedByUs', code, sentence })
  }

  /** Sends the only frame of this link, then closes. */
  answer(frame: Frame): void {
    this.#sendLastFrame(frame, { cause: 'own', code: null, sentence: 'answered' })
  }

  /** Closes after written frames have left, or after half a second. */
  closeGracefully(): void {
    if (!this.#finish({ cause: 'own', code: null, sentence: 'closed here' })) return
    if (!this.#wasEstablished) {
      this.socket.destroy()
      return
    }
    this.socket.destroySoon()
    this.#destroyLater()
  }

  /** Ends the link for this reason, and destroys the socket immediately. */
  end(end: LinkEnd): void {
    if (this.#finish(end)) this.socket.destroy()
  }

  /** Ends the link for this reason, and closes the socket after sending this frame. */
  #sendLastFrame(frame: Frame, end: LinkEnd): void {
    if (!this.#finish(end)) return
    this.socket.end(frameBytes(frame))
    this.#destroyLater()
  }

  /** Marks the link as ended, without closing the socket. Returns false if the link had already ended. */
  #finish(end: LinkEnd): boolean {
    if (this.#phase === 'ended') return false
    this.#phase = 'ended'
    this.#end = end
    this.#parser.stop()
    this.#stopTimers()
    return true
  }

  /** Destroys the socket after `closeTimeoutMs`, in case it has not closed in an orderly way by then. */
  #destroyLater(): void {
    this.#deadline = setTimeout(() => this.socket.destroy(), closeTimeoutMs)
  }

  /** Handles the closing of the socket, and tells the handlers why the link has ended. */
  #closed(): void {
    this.#finish({ cause: 'closed', code: null, sentence: 'the connection was closed' })
    this.#stopTimers()
    if (this.#end !== null) this.#handlers.closed(this.#end)
  }

  /** Parses received bytes into frames. Ends the link if the bytes break the peer protocol. */
  #read(chunk: Buffer): void {
    if (this.#phase === 'established') this.#hasHeard = true
    try {
      this.#parser.push(chunk)
      // Only this link reads the socket, and TLS hands over a copy. The parser has copied every body and every
      // unfinished frame. The handlers have read each header into numbers and strings.
      free(chunk)
    } catch (error) {
      // Any other error is a bug in the code that handled the message.
      if (!(error instanceof ProtocolError)) throw error
      if (this.#phase === 'greeting' && chunk.toString('latin1', 0, 5) === 'HTTP/')
        this.end({ cause: 'garbage', code: apiCode, sentence: `that address answers as an API; ${apiAdvice}` })
      else this.end({ cause: 'garbage', code: null, sentence: error.message })
    }
  }

  /** Handles a received frame. The first frame is the peer's greeting. */
  #frame(header: Uint8Array, body: Uint8Array): void {
    const fields = unpackHeader(header)
    if (this.#phase === 'established') {
      this.#handlers.frame(fields, body)
      return
    }
    if (this.#phase === 'judging') throw new ProtocolError('a second frame came before the greeting was answered')
    this.#phase = 'judging'
    const greeting = decodeGreeting(fields, body)
    if (greeting.type === 'hello') this.#version = greeting.version
    this.#handlers.greeted(greeting)
  }

  /** Measures how long the peer has been silent, and ends the link at the limit. */
  #tick(elapsedMs: number): void {
    this.#silentMs = this.#hasHeard ? 0 : this.#silentMs + elapsedMs
    this.#hasHeard = false
    if (this.#silentMs < this.#maxSilentMs) this.#handlers.tick(this.#silentMs)
    else this.end({ cause: 'silent', code: null, sentence: `nothing was heard for ${this.#maxSilentMs} ms` })
  }

  #stopTimers(): void {
    if (this.#deadline !== null) clearTimeout(this.#deadline)
    this.#stopTicks?.()
    this.#deadline = null
    this.#stopTicks = null
  }
}

// Decides whether a session can do without pings, and translates the sidecar's clock. Without pings, the sidecar takes
// the end of the connection for the death of this process. That is true only on one machine, with no proxy in between.

import type { IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import { hostname } from 'node:os'
import { socketFileAt } from '../../../common/socket-file.ts'
import type { SessionEvents } from '../../../server/api/sessions/session-stream.ts'
import type { Send } from '../calls/send.ts'
import { hostOffsetMs, nowMs } from '../clock.ts'

/** The fields of the first event of a session's stream. */
type Greeting = SessionEvents['session']

/** The facts about a session's connection that show whether a proxy lies between the client and the sidecar. */
export interface StreamConnection {
  /** Whether the answer has a header that only a proxy adds. */
  readonly namesProxy: boolean
  /** The client's own port. Null on a unix socket, and when it is unknown, as with the option `fetch`. */
  readonly port: number | null
  /** Device and inode of the client's unix socket. Null over TCP, and when they are unknown. */
  readonly socketFile: string | null
}

/**
 * How far the sidecar's clock may be behind and still count as this machine's clock. Such a lag is safe, because the
 * client only considers its locks expired earlier.
 */
const clockToleranceMs = 500

/** Describes the connection on which the node at `address` has answered. */
export function connectionOf({ headers, body }: Awaited<ReturnType<Send>>, address: string): StreamConnection {
  const namesProxy = headers.get('via') !== null || headers.get('server') !== null
  if (address.startsWith('unix:'))
    return { namesProxy, port: null, socketFile: socketFileAt(address.slice('unix:'.length)) }
  const socket = (body as Partial<IncomingMessage> | null | undefined)?.socket
  // Some runtimes and mocks only imitate a socket, with ports that mean nothing.
  const isReal = socket instanceof Socket
  return { namesProxy, port: isReal ? (socket.localPort ?? null) : null, socketFile: null }
}

/**
 * Whether the sidecar is known to be on this machine, with no proxy in between. `askedMs` is when the client asked for
 * the stream.
 */
export function isDirect(
  greeting: Greeting,
  { namesProxy, port, socketFile }: StreamConnection,
  askedMs: number,
): boolean {
  const isSameConnection =
    port === null ? socketFile !== null && socketFile === greeting.socketFile : port === greeting.clientPort
  if (namesProxy || !isSameConnection) return false
  return hostOffsetMs() === null ? greeting.host === hostname() : sentByMachineClock(greeting, askedMs) !== null
}

/**
 * Returns a lower bound on the client's clock minus the sidecar's clock. Only sessions without pings need it, and they
 * are on one machine.
 */
export function offsetMsOf(greeting: Greeting, askedMs: number): number {
  const sentMs = sentByMachineClock(greeting, askedMs) ?? sentByWallClock(greeting, askedMs) ?? askedMs
  return sentMs - greeting.nowMs
}

/** Returns when the sidecar sent its greeting, on the client's clock. Null unless both share the machine's clock. */
function sentByMachineClock(greeting: Greeting, askedMs: number): number | null {
  const offsetMs = hostOffsetMs()
  if (offsetMs === null) return null
  const sentMs = greeting.nowMs - offsetMs
  return sentMs >= askedMs - clockToleranceMs && sentMs <= nowMs() ? sentMs : null
}

/**
 * Estimates from the wall clock when the sidecar sent the session's first event. Using `askedMs`, the time of the
 * request, would shorten every lock by the time that the stream took to open.
 */
function sentByWallClock({ unixMs }: Greeting, askedMs: number): number | null {
  const readMs = nowMs()
  // Add 1 ms to the event's age, because both wall-clock readings are rounded down. The estimate must not be too late.
  const sentMs = readMs - (Date.now() - unixMs + 1)
  return sentMs >= askedMs && sentMs < readMs ? sentMs : null
}

// How the client sends a request to a node, whichever connection carries it.

import type { LimitedSignal } from './limited-signal.ts'

/** Uint8Array<ArrayBuffer>, written so that TypeScript before 5.7 also reads the types of the package. */
export type Bytes = ReturnType<typeof Uint8Array.of>

/** The part of `fetch` that the client needs. The global one fits. */
export type Fetch = (
  url: string,
  init: {
    method: string
    headers: Record<string, string>
    body?: string | Bytes
    signal: AbortSignal
  },
) => Promise<{
  readonly status: number
  readonly headers: { get(name: string): string | null }
  text(): Promise<string>
  /** Only streams and backups need it: a web stream, or another async iterable of bytes. */
  readonly body?: unknown
}>

/** Streams do not count towards the limit for other calls. */
export type Use = 'call' | 'stream'

export type Send = (
  path: string,
  init: Omit<Parameters<Fetch>[1], 'signal'>,
  limited: LimitedSignal,
  use: Use,
) => ReturnType<Fetch>

/** The way to one node. */
export interface Endpoint {
  /** The URL without a password, for messages. */
  readonly address: string
  readonly authorization: Readonly<Record<string, string>>
  readonly send: Send
}

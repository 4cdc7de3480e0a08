// The options of `useSidecar`, and those of the calls that the adapter makes.

import type { CallOptions } from '../client/calls/caller.ts'

export interface SidecarOptions {
  /** Like `url` of `createClient`. Default: RAFT_SIDECAR_URL, or http://127.0.0.1:4001. */
  readonly url?: string | readonly string[]
  /** A token of the sidecar. By default, the credential API_TOKEN of a systemd service. */
  readonly token?: string
  /** Describes this process in listings of sessions and jobs. Default: its host and its pid. */
  readonly label?: string
  /** Like `pings` of `createClient`. */
  readonly pings?: boolean
}

/** A call of a worker never gives up, because its error would fail a job. Its repeats keep their idempotency key. */
export const patiently: CallOptions = { timeoutMs: Number.POSITIVE_INFINITY }
export const forProducers: CallOptions = { timeoutMs: 60_000 }

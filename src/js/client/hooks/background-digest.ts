// The digest of `defineMachine`, during which commands continue. The headers of the answer tell the node that the
// position is fixed, and the body follows. A node that understands this names its timeout in the request.

import type { ServerResponse } from 'node:http'

/** Only `defineMachine` has this key. */
export const beginDigestKey = Symbol('begin digest')

export interface DigestTiming {
  readonly timeoutMs: number
  /** The node's place among the members, from 0 to less than 1. */
  readonly place?: number
}

/** Resolves with null if it has ended early, because the node has left or the machine is closing. */
export type ComputeDigest = (hasNodeLeft?: () => boolean) => Promise<string | null>

/** Commands wait until it resolves. */
export type BeginDigest = (timing: DigestTiming) => Promise<ComputeDigest>

export async function sendDigestLater(
  response: ServerResponse,
  { position, compute }: { readonly position: number; readonly compute: ComputeDigest },
  onError: (error: unknown) => void,
): Promise<void> {
  const headers = { 'raft-position': position, 'content-type': 'application/json', 'cache-control': 'no-transform' }
  response.writeHead(200, headers).flushHeaders()
  try {
    const digest = await compute(() => response.destroyed)
    if (digest === null) response.destroy()
    else response.end(JSON.stringify({ position, digest }))
  } catch (error) {
    response.destroy()
    onError(error)
  }
}

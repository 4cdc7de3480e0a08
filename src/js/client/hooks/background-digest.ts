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

/** Commands wait until it resolves. The function that it resolves with computes the digest. */
export type BeginDigest = (timing: DigestTiming) => Promise<() => Promise<string>>

export async function sendDigestLater(
  response: ServerResponse,
  { position, compute }: { readonly position: number; readonly compute: () => Promise<string> },
  onError: (error: unknown) => void,
): Promise<void> {
  const headers = { 'raft-position': position, 'content-type': 'application/json', 'cache-control': 'no-transform' }
  response.writeHead(200, headers).flushHeaders()
  try {
    response.end(JSON.stringify({ position, digest: await compute() }))
  } catch (error) {
    response.destroy()
    onError(error)
  }
}

// Where the hooks of an instance listen. `raft-sidecar dev` and application@.service tell it through the environment.

import type { StartOptions } from './types.ts'
import { shortText } from './values.ts'

/** The port that the manual uses. */
const usualUrl = 'http://127.0.0.1:8080'

/** Throws TypeError. */
export function addressOf({ port, host }: StartOptions): { readonly port: number; readonly host: string } {
  if (port !== undefined) {
    if (/^\d{1,5}$/.test(String(port).trim()) && port >= 1 && port <= 65_535)
      return { port: Number(port), host: host ?? '127.0.0.1' }
    throw new TypeError(
      `Cannot start the machine on the port ${shortText(port)}: give the port of the sidecar's APP_URL.`,
    )
  }
  const given = process.env.RAFT_APP_URL?.trim()
  if (!given && process.env.RAFT_NODE !== undefined)
    throw new TypeError(
      'Cannot start the machine: the nodes of "raft-sidecar dev" deliver no commands. Add the option --hooks to it.',
    )
  const url = URL.canParse(given || usualUrl) ? new URL(given || usualUrl) : null
  if (url?.protocol !== 'http:')
    throw new TypeError(
      "Cannot start the machine: RAFT_APP_URL does not begin with http://. Set it to the sidecar's APP_URL.",
    )
  return { port: Number(url.port || 80), host: host ?? url.hostname.replace(/^\[|\]$/g, '') }
}

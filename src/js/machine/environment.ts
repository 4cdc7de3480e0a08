// What `raft-sidecar dev` and application@.service tell an instance through the environment.

import { createHash } from 'node:crypto'
import { get } from 'node:http'
import type { Rules } from './rules.ts'
import type { StartOptions } from './types.ts'
import { shortText } from './values.ts'

/** The port that the manual uses. */
const usualUrl = 'http://127.0.0.1:8080'

/** After an edit of the machine, `dev` ends this process instead of answering. See cli/dev/machine-edits.ts. */
export async function tellDev(rules: Rules, { url }: StartOptions): Promise<void> {
  const { RAFT_DEV_URL: devUrl, RAFT_SIDECAR_URL: nodeUrl } = process.env
  // A test within the application may have a node of its own.
  if (!devUrl || (url !== undefined && String(url) !== nodeUrl)) return
  const { version, isAtomic, initialState, commands, upgrades } = rules
  const text = [version, isAtomic, initialState, ...commands, ...upgrades].join('\n')
  const query = `version=${version}&code=${createHash('sha256').update(text).digest('hex')}`
  await new Promise((resolve) =>
    get(`${devUrl}?${query}`, { agent: false }, (response) => resolve(response.resume())).on('error', resolve),
  )
}

/** Where the hooks listen. Throws TypeError. */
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
  const url = URL.parse(given || usualUrl)
  if (url?.protocol !== 'http:')
    throw new TypeError(
      "Cannot start the machine: RAFT_APP_URL does not begin with http://. Set it to the sidecar's APP_URL.",
    )
  return { port: Number(url.port || 80), host: host ?? url.hostname.replace(/^\[|\]$/g, '') }
}

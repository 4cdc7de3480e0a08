// An application with its state in memory, in the releases that the runbook "Deploy" installs.
// node versioned-application.mjs first | second | forgetful

import { hash } from 'node:crypto'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { createClient, SidecarError } from '../../../../src/js/client/client.ts'
import { createHooks } from '../../../../src/js/client/hooks.ts'

/** What a write costs in each release. The last one changes the price, and does not raise the version. */
const releases = {
  first: { version: 1, priceIn: () => 1 },
  second: { version: 2, priceIn: (version: number) => (version >= 2 ? 10 : 1) },
  forgetful: { version: 2, priceIn: (version: number) => (version >= 2 ? 20 : 1) },
}

export type Release = keyof typeof releases

/** GET /state */
export interface VersionedState {
  readonly release: Release
  readonly effects: readonly Effect[]
}

interface Effect {
  readonly write: { readonly key: string }
  readonly version: number
  readonly price: number
}

const release = process.argv[2] as Release
const { version, priceIn } = releases[release]
let effects: Effect[] = []

const hooks = createHooks({
  version,
  deterministic: true,
  apply: (command, meta) => {
    const price = priceIn(meta.version)
    effects.push({ write: command as Effect['write'], version: meta.version, price })
    return price
  },
  snapshot: () => effects,
  restore: async (state) => {
    effects = await state.json<Effect[]>()
  },
  digest: () => hash('sha256', JSON.stringify(effects)),
})
const raft = createClient()

createServer(async (request, response) => {
  const send = (status: number, body: unknown) => void response.writeHead(status).end(JSON.stringify(body))
  if (request.url === '/state') return send(200, { release, effects } satisfies VersionedState)
  if (request.url !== '/writes') return await hooks(request, response)
  try {
    send(200, await raft.propose(await json(request), { key: String(request.headers['idempotency-key']) }))
  } catch (error) {
    if (error instanceof SidecarError) send(error.status ?? 503, { code: error.code })
    else send(500, { code: String(error) })
  }
}).listen(8080)

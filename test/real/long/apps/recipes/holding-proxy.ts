// A way from an application to its sidecar. It records what the application writes, and can hold a write back, so that
// a test can kill the application at that step.

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'

/** Sends a held write to the sidecar, and returns the body of its answer. */
type Release = () => Promise<string>

export class HoldingProxy {
  url = ''
  /** The type of each command, or "transaction". */
  readonly writes: string[] = []
  #hold: { readonly write: string; release?: Release } | null = null

  static async start(t: TestContext, sidecarUrl: string): Promise<HoldingProxy> {
    const proxy = new HoldingProxy()
    const server = createServer(async (request, response) => {
      try {
        const { method = 'GET', url } = request
        const body = method === 'GET' ? null : await text(request)
        const headers = Object.entries(request.headers).flatMap(([name, value]): [string, string][] =>
          /^(content-type|accept|idempotency-key|raft-.*)$/.test(name) ? [[name, String(value)]] : [],
        )
        const send = () => fetch(sidecarUrl + url, { method, headers, body })
        if (proxy.#holds(body ?? '', async () => await (await send()).text())) return
        const answer = await send()
        const bytes = Buffer.from(await answer.arrayBuffer())
        response.writeHead(answer.status, { 'content-type': answer.headers.get('content-type') ?? '' }).end(bytes)
      } catch {
        // The application or the sidecar was killed.
        response.destroy()
      }
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.after(() => server.close().closeAllConnections())
    proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    return proxy
  }

  /** Resolves when the next write of this kind has arrived. The application never gets an answer to it. */
  async hold(write: string): Promise<Release> {
    const hold: { readonly write: string; release?: Release } = { write }
    this.#hold = hold
    return await until(`the write "${write}"`, () => hold.release)
  }

  #holds(body: string, release: Release): boolean {
    const write = body.includes('"then"') ? 'transaction' : /"type":"(\w+)"/.exec(body)?.[1]
    if (write === undefined) return false
    this.writes.push(write)
    if (this.#hold?.write !== write) return false
    this.#hold.release = release
    this.#hold = null
    return true
  }
}

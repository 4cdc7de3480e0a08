// The API in front of a real node that is its own quorum. The node's clocks move only when the test moves them.

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import type { ApiOptions } from '../../../src/server/api/options.ts'
import { createApi } from '../../../src/server/api/server.ts'
import { SessionEvents } from '../../../src/server/api/sessions/session-stream.ts'
import { spokenVersions } from '../../../src/server/peers/handshake/protocol-version.ts'
import { type KitSetup, leader, type NodeKit } from '../node/node-kit.ts'
import { assertFits, readDocument } from './described.ts'
import { openEvents } from './event-source.ts'
import { apiOptions, jsonType, portOf, type Reply, sender } from './running-api.ts'

export const linesType = { 'content-type': 'application/x-ndjson' }
export const startTime = '2027-01-01T00:00:00.000Z'

export async function startStoreApi(t: TestContext, setup: KitSetup = {}, options: Partial<ApiOptions> = {}) {
  const kit = await leader({ voters: ['n1'], version: spokenVersions.newest, hasApplication: false, ...setup }, [])
  return await serveKit(t, kit, options)
}

/** The same for a node in any state. */
export async function serveKit(t: TestContext, kit: NodeKit, options: Partial<ApiOptions> = {}) {
  kit.clock.wallMs = Date.parse(startTime)
  // Real clients keep sending requests while a test waits for the node to become idle.
  kit.maxTurns = 100_000
  const defer = kit.clock.defer.bind(kit.clock)
  kit.clock.defer = (run) => {
    defer(run)
    setImmediate(() => kit.clock.turn())
  }
  const api = createApi(apiOptions(kit.node, { maxCommandBytes: 64 * 1024, ...options }))
  const port = portOf((await api.listen()).api)
  const send = sender(t, port)
  t.after(() => api.close())

  /** `request` is `METHOD /path`. A body that is not text is sent as JSON. */
  function call(request: string, body?: unknown, headers: Record<string, string> = {}): Promise<Reply> {
    const [method = '', path = ''] = request.split(' ')
    if (body === undefined) return send(method, path, { headers })
    return send(method, path, {
      headers: { ...jsonType, ...headers },
      body: typeof body === 'string' ? body : JSON.stringify(body),
    })
  }

  /** Returns the body of an answer that must be a success. */
  async function ok(...request: Parameters<typeof call>) {
    const { status, text } = await call(...request)
    assert.ok(status < 300, `${request[0]}: ${text}`)
    return JSON.parse(text)
  }

  /** `expected` matches `STATUS CODE: DETAIL`. */
  async function refuses(expected: RegExp, ...request: Parameters<typeof call>): Promise<void> {
    const { status, json, text } = await call(...request)
    assert.match(`${status} ${json.code}: ${json.detail ?? text}`, expected)
  }

  async function pass(ms: number): Promise<void> {
    kit.clock.wallMs += ms
    await kit.advance(ms)
  }

  return { api, kit, port, call, ok, refuses, pass, open: (path = '/v1/sessions') => openSession(t, port, path) }
}

async function openSession(t: TestContext, port: number, path: string) {
  const source = await openEvents(t, port, path, {}, 'POST')
  assert.equal(source.response.statusCode, 200)
  let read = 0

  /** Skips to the next event with this name, and checks it against its schema. */
  async function next<Name extends keyof SessionEvents>(name: Name): Promise<SessionEvents[Name]> {
    const event = await until(`the event ${name}`, () => source.events.slice(read).find((each) => each.name === name))
    read = source.events.indexOf(event) + 1
    const data = JSON.parse(String(event.data))
    assertFits(await readDocument(), SessionEvents.properties[name], data, `The event ${name} arrived`)
    return data
  }

  return { ...source, ...(await next('session')), next, close: () => source.response.destroy() }
}

// What the programs on Restate share: its SDK, and the requests to its servers.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http2'
import { Pool } from 'undici'
import { until } from '../../harness/until.ts'
import type { Step } from './caller.ts'
import { requireFrom } from './serve.ts'

export interface Context {
  get(name: string): Promise<number | null>
  set(name: string, value: number): void
  run: Step
}

type Define = (definition: { name: string; handlers: object }) => object

interface Sdk {
  object: Define
  service: Define
  createEndpointHandler(options: { services: object[] }): () => void
}

export function loadSdk(directory: string): Sdk {
  // The SDK would otherwise log each call to standard output, which carries the results of this program.
  process.env.RESTATE_LOGGING = 'ERROR'
  return requireFrom<Sdk>(directory, '@restatedev/restate-sdk')
}

export async function register(
  sdk: Sdk,
  services: object[],
  { ownPort, adminPort }: Record<'ownPort' | 'adminPort', number>,
): Promise<void> {
  await once(createServer(sdk.createEndpointHandler({ services })).listen(ownPort, '127.0.0.1'), 'listening')
  const admin = new Pool(`http://127.0.0.1:${adminPort}`)
  await untilAccepted(() => post(admin, '/deployments', { uri: `http://127.0.0.1:${ownPort}` }))
}

export async function increment(context: Context): Promise<number> {
  const count = ((await context.get('count')) ?? 0) + 1
  context.set('count', count)
  return count
}

export async function post(pool: Pool, path: string, input: unknown): Promise<unknown> {
  const headers = { 'content-type': 'application/json' }
  const { statusCode, body } = await pool.request({ method: 'POST', path, headers, body: JSON.stringify(input) })
  if (statusCode >= 300) throw new Error(`Restate answered ${path} with ${statusCode}: ${await body.text()}`)
  return await body.json()
}

/** A new cluster refuses requests until it has its partitions, and until each node knows the service. */
export async function untilAccepted(request: () => Promise<unknown>): Promise<void> {
  let refusal: unknown
  const isAccepted = async () => {
    refusal = await request().then(() => null, String)
    return refusal === null
  }
  await until(isAccepted).catch(() => assert.fail(`Restate did not become ready. ${refusal}`))
}

// One instance of an application on Restate, which also makes calls. Its argument is its Setup, as JSON. Each instance
// registers a service of its own, so that the three share the work without a load balancer.

import assert from 'node:assert/strict'
import { Pool } from 'undici'
import { anyCounter, callerOf, runSteps } from './caller.ts'
import { type Context, increment, loadSdk, post, register, untilAccepted } from './restate-sdk.ts'
import { serve } from './serve.ts'

export interface Setup {
  readonly kind: 'counters' | 'workflows'
  /** The directory in which the SDK is installed. */
  readonly directory: string
  readonly ingressPort: number
  readonly adminPort: number
  readonly ownPort: number
}

const { kind, directory, ingressPort, adminPort, ownPort }: Setup = JSON.parse(process.argv[2] ?? '')
const sdk = loadSdk(directory)
const name = `${kind}${ownPort}`
/** Restate's own client uses fetch, which would take more of the cores that the servers need. */
const ingress = new Pool(`http://127.0.0.1:${ingressPort}`)

function run(context: Context, steps: number): Promise<number> {
  return runSteps(steps, (name, action) => context.run(name, action))
}

async function call(): Promise<void> {
  if (kind === 'counters') assert.ok(Number(await post(ingress, `/${name}/${anyCounter()}/add`, {})) > 0)
  else assert.equal(await post(ingress, `/${name}/run`, 5), 5)
}

const functions = {
  ...callerOf(call),

  async register(_: null) {
    const service =
      kind === 'counters'
        ? sdk.object({ name, handlers: { add: increment } })
        : sdk.service({ name, handlers: { run } })
    await register(sdk, [service], { ownPort, adminPort })
    // So many calls reach every partition.
    await untilAccepted(() => Promise.all(Array.from({ length: 20 }, call)))
  },
}
export type RestateProgram = typeof functions

await serve(functions)

// A barrier waits for the node's listener, and delivery waits for the health check. So if either calls the barrier
// without `wait=applied`, it waits for itself. Only the node sees that call, so a small server takes the node's place.

import { once } from 'node:events'
import { createServer } from 'node:http'
import { messageOf } from '../../../server/base/errors.ts'
import { usageError } from '../../failure.ts'
import type { Check } from '../check.ts'
import { Failure } from '../finding.ts'
import type { ListenerRoute } from '../listener-route.ts'

export interface NodeStandIn {
  readonly check: Check
  close(): void
}

/** Passes every barrier at once, so that the other checks can run. `health` is the path of APP_HEALTH. */
export async function standInForNode(port: number, route: ListenerRoute, health: string | null): Promise<NodeStandIn> {
  let waitingCalls = 0
  const server = createServer(({ url = '' }, response) => {
    const [path, query] = url.split('?')
    if (path !== '/v1/barrier') return void response.writeHead(404).end()
    if (new URLSearchParams(query).get('wait') !== 'applied') waitingCalls++
    response.writeHead(200, { 'content-type': 'application/json' }).end('{"index":0}')
  })
  await once(server.listen(port, '127.0.0.1'), 'listening').catch((error) => {
    throw usageError(`Cannot listen on --node-port ${port}: ${messageOf(error)}. Stop the node, or give another port`)
  })

  async function expectNoWait(caller: string, call: () => Promise<unknown>): Promise<void> {
    const before = waitingCalls
    await call()
    if (waitingCalls > before)
      throw new Failure(`${caller} calls the barrier, which waits for the listener: call it with wait=applied`)
  }
  const check: Check = {
    name: 'barrier',
    claim: 'the application calls no barrier that would wait for its own answer',
    async run({ subject }) {
      await expectNoWait('The listener', () => subject.take(subject.log.append(subject.log.templates.length)))
      if (health === null) return 'give the path of APP_HEALTH with --health to check that too'
      await expectNoWait('The health check', () => route.health(health))
      return undefined
    },
  }
  return { check, close: () => server.close().closeAllConnections() }
}

// The application of the recorded clusters. It runs with the library of the recorded release, and later with today's.
// The recordings hold its state and the names of its steps, so keep both.

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { appSecret } from '../../../scripts/harness/app-secret.ts'
import type { Job, JobContext } from '../../../src/js/client/client.ts'
import type { createHooks } from '../../../src/js/client/hooks.ts'

export interface Instance {
  /** The value for APP_URL. */
  readonly url: string
  /** The commands that it has applied, in order. */
  readonly commands: readonly unknown[]
  close(): void
}

export async function startInstance(create: typeof createHooks): Promise<Instance> {
  const commands: unknown[] = []
  const hooks = create({
    secret: appSecret,
    apply: (command) => commands.push(command),
    snapshot: () => [...commands],
    restore: async (state) => void commands.splice(0, commands.length, ...((await state.json()) as unknown[])),
  })
  const server = createServer(hooks).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/raft`
  return { url, commands, close: () => server.close().closeAllConnections() }
}

/**
 * Returns the handler of the queue `orders`. Each step returns its name and `when`, so the result of an order shows
 * when each step has run. A recorded order is asleep, or waits for its child in the queue `parts`.
 */
export function orderHandler(when: 'recorded' | 'today') {
  return async ({ id }: Job, { step, sleep, waitFor, children }: JobContext): Promise<unknown> => {
    const work = (name: string) => step(name, () => `${name} ${when}`)
    const paid = () => waitFor('paid', { timeout: '3d' })
    const path: unknown[] = [await work('charge')]
    if (id === 'asleep') await sleep('cool-off', '1h')
    if (id === 'paid') path.push(await paid())
    if (id === 'reminded') path.push(await Promise.race([paid(), sleep('reminder', 1).then(() => work('remind'))]))
    path.push(...(await children('parts', [{ queue: 'parts', data: id }])))
    return [...path, await work('ship')]
  }
}

/** The result of each order that was recorded and then finished today, if a part's result is `part today`. */
export const orderResults: Readonly<Record<string, readonly string[]>> = {
  plain: ['charge recorded', 'part today', 'ship today'],
  asleep: ['charge recorded', 'part today', 'ship today'],
  paid: ['charge recorded', 'payment recorded', 'part today', 'ship today'],
  reminded: ['charge recorded', 'remind recorded', 'part today', 'ship today'],
}

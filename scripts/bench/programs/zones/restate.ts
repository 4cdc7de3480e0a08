// An instance on Restate, where a call of a virtual object stands for a proposal. Restate's leader calls the handlers
// without a delay, as if they were in its own zone.

import { Pool } from 'undici'
import { increment, loadSdk, post, register, untilAccepted } from '../restate-sdk.ts'
import type { Instance, Message, Placement } from './instance.ts'

export async function onRestate(placement: Placement): Promise<Instance> {
  const { directory, port, ownPort = 0, adminPort = 0, zone, arrived } = placement
  if (zone === 0) {
    const sdk = loadSdk(directory)
    async function run(_: unknown, { id }: Message): Promise<number> {
      arrived(id)
      return id
    }
    const counters = sdk.object({ name: 'counters', handlers: { increment } })
    await register(sdk, [counters, sdk.service({ name: 'jobs', handlers: { run } })], { ownPort, adminPort })
  }
  const ingress = new Pool(`http://127.0.0.1:${port}`)
  await untilAccepted(() => post(ingress, '/counters/first/increment', {}))
  return {
    propose: (message) => post(ingress, `/counters/${message.key}/increment`, message),
    add: (message) => post(ingress, '/jobs/run/send', message),
    run: (message) => post(ingress, '/jobs/run', message),
  }
}

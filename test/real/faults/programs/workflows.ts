// Workflows with steps, a message, a sleep and children, and the handlers for the jobs of the bank and the operator.
// Whatever must happen exactly once sets a key, which is called its effect.

import { setTimeout as pause } from 'node:timers/promises'
import { type Client, JobError } from '../../../../src/js/client/client.ts'
import type { Notice, OrderEnd } from '../history.ts'
import { call, failSometimes, newId, quiet, random } from './calls.ts'
import { effectPrefix, outageKey, partsPerOrder, persistent, queues } from './settings.ts'

const payWithinMs = 2000

/** An effect that happens twice leaves two keys, or a changed one. */
function effect(name: string, value: unknown = null) {
  return { set: `${effectPrefix}${name}@${newId()}`, value }
}

export function workWithEffects(raft: Client, stopOnSignals: boolean): void {
  const options = { slots: 8, graceMs: 200, stopOnSignals, onError: () => {} }
  raft.queue(queues.orders).work(async ({ id }, { step, waitFor, waitForAny, sleep, children, onFinish }) => {
    const ticket = await step(
      'reserve',
      (context) => {
        const drawn = newId()
        context.onFinish(effect(`${id}/step`, drawn))
        failSometimes()
        return drawn
      },
      persistent,
    )
    const timeout = payWithinMs / 2
    const early = await waitForAny<{ cancel: string; paid: string }>('early', ['cancel', 'paid'], { timeout })
    const payment = early?.value ?? (await waitFor<string>('paid', { timeout })) ?? null
    await sleep('pack', 200)
    const names = Array.from({ length: partsPerOrder }, (_, position) => `${id}/part-${position}`)
    const parts = await children(
      'parts',
      names.map((data) => ({ queue: queues.parts, data, ...persistent })),
    )
    onFinish(effect(`${id}/end`, { ticket, payment, parts } satisfies OrderEnd))
    failSometimes()
  }, options)
  raft.queue<string, string>(queues.parts).work(async ({ data }, { onFinish }) => {
    const result = newId()
    onFinish(effect(data, result))
    await pause(random.between(0, 300))
    failSometimes()
    return result
  }, options)
  raft
    .queue<Notice>(queues.notices)
    .work(({ data }, { onFinish }) => onFinish(effect(`notice/${data.id}`, data)), options)
  raft.queue(queues.imports).work(async ({ id }, { onFinish }) => {
    if ((await raft.kv.get(outageKey)) !== null) throw new JobError('The other service is down', { retryIn: 'never' })
    onFinish(effect(id))
  }, options)
}

/** Its payment comes early, in time, late, twice or never. */
export async function placeOrder(raft: Client): Promise<void> {
  const orders = raft.queue(queues.orders)
  const order = newId()
  await call('order', { order }, (options) =>
    orders.add(null, { id: order, ...persistent, ...options }).then(() => null),
  )
  for (let left = random.pick([0, 1, 1, 2, 2]); left > 0; left--) {
    if (random.chance(0.6)) await pause(random.between(0, 1.5 * payWithinMs), null, quiet).catch(() => {})
    await call('message', { order }, async (options, id) => ({
      status: (await orders.send(order, 'paid', id, options)).status,
    }))
  }
}

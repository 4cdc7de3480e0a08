// A workflow for the dashboard to show: it charges, waits for the payment, ships, and waits for the delivery.

import type { TestContext } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import type { Client } from '../../../../src/js/client/client.ts'

/** Resolves when every order waits for `paid`. An order with an empty address then fails in `ship`. */
export async function startOrders(
  t: TestContext,
  client: Client,
  name: string,
  addresses: Readonly<Record<string, string>>,
) {
  const queue = client.queue<string>(name)
  const charged: string[] = []
  const worker = queue.work(
    async ({ id, data: address }, { step, sleep, waitFor }) => {
      await step('charge', () => `receipt-${charged.push(id)}`)
      await sleep('settle', '1ms')
      if ((await waitFor('paid', { timeout: '3d' })) === undefined) return
      await step('ship', () => address || Promise.reject(new Error('No address')), { attempts: 1 })
      await waitFor('delivered', { timeout: '1d' })
    },
    { stopOnSignals: false },
  )
  t.after(() => worker.stop())
  for (const [id, address] of Object.entries(addresses)) {
    await queue.add(address, { id })
    await until(async () => (await queue.get(id))?.waits?.[0]?.name === 'paid')
  }
  return { queue, charged }
}

// The handlers of orders.ts, which an actor runs.

import { setTimeout as pause } from 'node:timers/promises'
import type { Client } from '../../../../src/js/client/client.ts'

export interface Entry {
  readonly order: number
  readonly step: string
  readonly token: number
}

export const ledgerSteps = ['reserve', 'charge'] as const

export function pricesOf(order: number): readonly number[] {
  return Array.from({ length: 1 + (order % 9) }, (_, item) => 100 * order + item)
}

/** `running` hears of each run of a step. */
export async function runShop(raft: Client, running: (entry: Entry) => void): Promise<void> {
  const items = raft.queue<number, number>('items').work(({ data }) => pause(data % 8, 2 * data), { slots: 16 })
  const orders = raft.queue<number, number>('orders').work(
    async ({ data: order, token }, { step, sleep, children, progress }) => {
      function booked<Result>(name: (typeof ledgerSteps)[number], result: Result): Promise<Result> {
        return step(name, async ({ onFinish }) => {
          running({ order, step: name, token })
          onFinish({ addJob: 'ledger', data: { order, step: name, token } })
          return await pause(5, result)
        }) as Promise<Result>
      }
      const prices = await booked('reserve', pricesOf(order))
      await sleep('cool-off', 20 * (order % 10))
      const doubled = await children<number>(
        'price',
        prices.map((data) => ({ queue: 'items', data })),
      )
      await progress({ items: doubled.length })
      return await booked(
        'charge',
        doubled.reduce((sum, price) => sum + price, 0),
      )
    },
    { slots: 8 },
  )
  await Promise.all([items.ready, orders.ready])
}

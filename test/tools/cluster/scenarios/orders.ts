// Orders with steps, a sleep and children, while sidecars and workers are killed. Every sum is right, no saved step
// runs again, and the changes of each step happen once.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Actor } from './actor.ts'
import { patient } from './actor-messages.ts'
import { type Entry, ledgerSteps, pricesOf } from './order-handlers.ts'
import type { Figure, Stage } from './stage.ts'

const part = { type: 'shop' } as const

export async function ordersUnderKills(stage: Stage, count: number, kills: number): Promise<Figure[]> {
  const [{ client }] = stage.nodes
  const orders = client.queue<number, number>('orders')
  const workers = new Map(stage.nodes.map((node) => [node, stage.actor(node, part)]))
  const killed: Actor[] = []
  const ids: string[] = []
  for (const queue of [orders, client.queue('items')])
    await queue.configure({ attempts: kills + 1, minBackoff: '50ms', maxBackoff: '1s' })
  await orders.configure({ fair: true, groupConcurrency: 4 })

  // Each kill has its own share of the orders, so that it meets work in progress on a machine of any speed.
  for (let share = 1; share <= kills; share++) {
    for (const worker of workers.values()) await worker.said('ready')
    const [leader, follower] = await stage.ranked()
    const node = share % 4 < 2 ? leader : follower
    const worker = workers.get(node) as Actor
    const stepsBefore = worker.all('step').length
    const numbers = Array.from({ length: Math.round((count * share) / kills) - ids.length }, (_, at) => ids.length + at)
    const added = await Promise.all(
      numbers.map((number) => orders.add(number, { ...patient, group: `shop-${number % 7}` })),
    )
    ids.push(...added.map(({ id }) => id))
    // The kills meet different steps.
    await until('a step, or the end of all orders', async () => {
      const { waiting, delayed, running, blocked = 0 } = await orders.info(patient)
      return worker.all('step').length > stepsBefore + ((share * 7) % 20) || waiting + delayed + running + blocked === 0
    })
    if (share % 2 === 0) await stage.restart(node, 'SIGKILL')
    else {
      await worker.kill()
      killed.push(worker)
      workers.set(node, stage.actor(node, part))
    }
  }

  const sums = await Promise.all(ids.map((id) => orders.result(id)))
  assert.deepEqual(
    sums,
    ids.map((_, number) => pricesOf(number).reduce((sum, price) => sum + 2 * price, 0)),
  )
  // Each step has written the token of the attempt that saved it.
  const savedWith = new Map<string, number>()
  for await (const { data } of client.queue<Entry>('ledger').list({ state: 'waiting' })) {
    const { order, step, token } = data as Entry
    assert.equal(savedWith.has(`${order} ${step}`), false, `The changes of ${step} happened twice for order ${order}`)
    savedWith.set(`${order} ${step}`, token)
  }
  assert.equal(savedWith.size, count * ledgerSteps.length)
  const items = (await client.status()).store?.queues.find(({ name }) => name === 'items')?.totals
  const children = ids.reduce((sum, _, number) => sum + pricesOf(number).length, 0)
  assert.deepEqual([items?.added, items?.done], [children, children])
  for (const worker of workers.values()) await worker.kill()
  const runs = [...killed, ...workers.values()].flatMap((worker) => worker.all('step'))
  for (const { order, step, token } of runs)
    assert.ok(token <= (savedWith.get(`${order} ${step}`) ?? 0), `${step} of order ${order} ran after it was saved`)
  return [
    { name: 'orders, each with the right sum', value: count },
    { name: 'children, each added and finished once', value: children },
    { name: 'killed sidecars', value: kills - killed.length },
    { name: 'killed workers', value: killed.length },
    { name: 'steps, each saved once with its changes', value: savedWith.size },
    {
      name: 'runs of a step that were lost before it was saved',
      value: runs.filter(({ order, step, token }) => savedWith.get(`${order} ${step}`) !== token).length,
    },
  ]
}

// An instance on RabbitMQ. The first instance declares all queues, so its node leads them.

import assert from 'node:assert/strict'
import { rabbitQueue } from '../rabbit-queue.ts'
import { type Instance, type Message, type Placement, slots } from './instance.ts'

export async function onRabbitMq({ directory, port, zone, arrived }: Placement): Promise<Instance> {
  const adders = new Map<Message['to'], Instance['add']>()
  for (const to of [0, 1, 2, 'any'] as const) {
    const queue = await rabbitQueue<Message>(directory, port, { prefetch: slots, name: `zone-${to}` })
    adders.set(to, queue.add)
    // The instances start in the order of their zones.
    const consumers = to === 'any' ? zone + 1 : 1
    if (to === zone || to === 'any') await queue.work(async ({ data }) => arrived(data.id), consumers)
  }
  return { add: (message) => adders.get(message.to)?.(message) ?? assert.fail(`No queue for zone ${message.to}`) }
}

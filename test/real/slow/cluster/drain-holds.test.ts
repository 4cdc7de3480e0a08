// `drain` with workflows that are held, or given back for a newer worker.

import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { createClient, type Queue } from '../../../../src/js/client/client.ts'
import { startSidecar, type TestSidecar } from '../../../../src/js/testing/testing.ts'

type Handler = Parameters<Queue['work']>[0]

let sidecar: TestSidecar
const clients: { close(): Promise<void> }[] = []
before(async () => {
  sidecar = await startSidecar()
})
after(async () => {
  await Promise.all(clients.map((client) => client.close()))
  await sidecar.stop()
})

function drain(name: string, until: 'ended' | 'idle' = 'ended') {
  return sidecar.drain({ queues: [name], until, timeoutMs: 120_000 })
}

async function deploy(name: string, version: number, handler: Handler) {
  const client = createClient({ url: sidecar.url })
  clients.push(client)
  const worker = client.queue(name).work(handler, { version, stopOnSignals: false, onError: () => {} })
  await worker.ready
  return worker
}

const order: Handler = async (_, { step, waitFor, sleep }) => {
  await step('charge', () => 1)
  const [, delivery] = await Promise.all([waitFor('paid', { timeout: '1d' }), waitFor('delivered', { timeout: '2d' })])
  await sleep('rest', '1h')
  return delivery
}

/** Each order is due, and still has an open wait. The queue has no worker. */
async function paidOrders(name: string, version: number, ids: readonly string[]) {
  const queue = sidecar.client.queue(name)
  const worker = await deploy(name, version, order)
  for (const id of ids) await queue.add(null, { id })
  await drain(name, 'idle')
  await worker.stop()
  for (const id of ids) await queue.send(id, 'paid')
  return queue
}

describe('drain', { concurrency: true }, () => {
  test('names a held job, and lets a corrected worker continue it with its open wait', async () => {
    const queue = await paidOrders('changed', 1, ['a'])
    const changed = await deploy('changed', 1, (_, { step }) => step('refund', () => 1))
    const message = /the job "a" of the queue changed is held at the step "refund": .*"charge".*Correct the handler/
    await assert.rejects(drain('changed'), { code: 'held', message })
    await assert.rejects(drain('changed', 'idle'), { code: 'held', message })
    await changed.stop()
    await deploy('changed', 1, order)
    await drain('changed', 'idle')
    assert.equal((await queue.get('a'))?.held, undefined)
    await queue.send('a', 'delivered', 'in time')
    await drain('changed')
    assert.equal(await queue.result('a'), 'in time')
  })

  test('names a job that is given back, and finds a newer worker among older ones', async () => {
    const ids = ['a', 'b', 'c']
    const queue = await paidOrders('older', 2, ids)
    await deploy('older', 1, order)
    await assert.rejects(drain('older', 'idle'), {
      code: 'held',
      message: /version 2.*Start a worker with its version/,
    })
    await deploy('older', 1, order)
    await deploy('older', 2, order)
    for (const id of ids) await queue.send(id, 'delivered')
    await drain('older')
    assert.equal((await queue.info()).done, ids.length)
  })
})

// A process of an application that uses the real client. Its arguments are the URL of its sidecar and its `Part` as
// JSON. It takes orders from its parent, and reports what happens.

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'
import { createClient } from '../../../../src/js/client/client.ts'
import { type Happening, machineMs, type Order, type Part, patient } from './actor-messages.ts'
import { runShop } from './order-handlers.ts'

const [url = '', partText = ''] = process.argv.slice(2)
const part = JSON.parse(partText) as Part
const raft = createClient({ url })
const orders = new EventEmitter()
const finished = once(orders, 'finish')

process.on('disconnect', () => process.exit())
process.on('message', (order: Order) => {
  if (order.type === 'finish') orders.emit('finish')
  else void block(order.ms)
})

function report(happening: Happening): void {
  process.send?.({ ...happening, atMs: machineMs() })
}

async function block(ms: number): Promise<void> {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  // After this round trip, the client has run its overdue timers.
  await raft.barrier(patient)
  report({ type: 'awake' })
}

async function hold(lock: string): Promise<void> {
  await raft.lock(lock, async ({ signal, fencingToken }) => {
    report({ type: 'held', token: fencingToken })
    await Promise.race([finished, once(signal, 'abort')])
    if (signal.aborted) report({ type: 'lost' })
  })
}

async function work({ queue, slots, waits, receipts }: Extract<Part, { type: 'worker' }>): Promise<void> {
  const worker = raft.queue<number, unknown>(queue).work(
    async ({ id, data, token }, { signal, onFinish }) => {
      report({ type: 'started', id, token })
      await (waits ? finished : pause(data % 8))
      if (signal.aborted) report({ type: 'lost' })
      if (receipts !== undefined && data % receipts.every === 0) onFinish({ addJob: receipts.queue, data })
      return { number: data, token }
    },
    { slots },
  )
  await worker.ready
  report({ type: 'ready' })
}

/** Each lane makes one call at a time, and counts its writes. Even lanes propose, and odd lanes use a key. */
async function call(lanes: number, pauseMs = 0): Promise<void> {
  let isFinished = false
  void finished.then(() => {
    isFinished = true
  })
  const counts = Array.from({ length: lanes }, async (_, lane) => {
    const write = lane % 2 === 0 ? proposer(lane) : keyWriter(`lane/${lane}`)
    let count = 0
    while (!isFinished) {
      await write(++count)
      // All pauses end together, so that the calls still travel together.
      if (pauseMs > 0) await pause(pauseMs - (Date.now() % pauseMs))
    }
    return count
  })
  report({ type: 'ready' })
  report({ type: 'counted', counts: await Promise.all(counts) })
}

/** The application answers with the number of the lane's commands that it has applied. */
function proposer(lane: number) {
  return async (count: number) => assert.deepEqual((await raft.propose(lane, patient)).result, [lane, count])
}

/** A write that is applied twice fails its own condition. A lost write fails the next condition. */
function keyWriter(key: string) {
  let condition: { ifMatch: number } | { ifNoneMatch: '*' } = { ifNoneMatch: '*' }
  return async (count: number) => {
    condition = { ifMatch: (await raft.kv.set(key, count, { ...patient, ...condition })).modifiedIndex }
    if (count % 4 === 0) assert.equal((await raft.kv.get(key, patient))?.value, count)
  }
}

if (part.type === 'holder') await hold(part.lock)
else if (part.type === 'worker') await work(part)
else if (part.type === 'caller') await call(part.lanes, part.pauseMs)
else if (part.type === 'bullmq') {
  // The other parts start more quickly without BullMQ.
  const { runBullMqWorkers } = await import('./bullmq-workers.ts')
  await runBullMqWorkers(url, part, finished, report)
} else {
  await runShop(raft, (entry) => report({ type: 'step', ...entry }))
  report({ type: 'ready' })
}

// A process that adds jobs or works on them, for the comparison of the clients. Its arguments are the checkout, the
// port of its sidecar, and the queue.

import { setTimeout as pause } from 'node:timers/promises'
import { repeatCalls } from '../load.ts'
import { builtClient, serve } from './serve.ts'

const [checkout = '', port, name = ''] = process.argv.slice(2)
const queue = builtClient(checkout, Number(port)).queue<{ addedMs: number; text: string }, void>(name)
/** Makes the JSON of a job about 128 bytes long. */
const text = 'x'.repeat(92)
let started = 0

async function hasUnfinished(): Promise<boolean> {
  const { waiting, delayed, running } = await queue.info()
  return waiting + delayed + running > 0
}

const functions = {
  add: ({ callers, forMs }: { callers: number; forMs: number }) =>
    repeatCalls(callers, forMs, () => queue.add({ addedMs: performance.now(), text })),

  async work(slots: number) {
    await queue.work(async () => void started++, { slots }).ready
  },

  /** Waits until this many jobs are done. */
  async finish(count: number) {
    while (started < count || (await hasUnfinished())) await pause(2)
    if (started > count) throw new Error(`TypeScript started ${started} attempts for ${count} jobs`)
    started = 0
  },
}
export type QueueUser = typeof functions

await serve(functions)

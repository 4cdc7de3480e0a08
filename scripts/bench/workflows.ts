// What workflows cost: a long one beside a shorter one, and many that wait.

import { setTimeout as pause } from 'node:timers/promises'
import type { Client } from '../../src/js/client/client.ts'
import { project } from '../build/compile.ts'
import { cpuMs } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { runSteps } from './programs/caller.ts'
import { builtClient } from './programs/serve.ts'
import { type Measurement, measureInTurn } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { System } from './systems.ts'
import { memoryOf } from './throughput.ts'

/** Time in which waiting jobs must add no entry to the log. */
const idleMs = 10_000

/** The data of a job is its number of steps. */
async function startWorkflows(own: Own, system: System) {
  const cluster = own(await Cluster.start(system))
  const client = own(builtClient(system.checkout ?? project, (await cluster.leader()).apiPort))
  const queue = client.queue<number, number>('workflows')
  await queue.work(({ data }, { step }) => runSteps(data, step), { slots: 1, stopOnSignals: false }).ready
  const run = async (steps: number) => await queue.result((await queue.add(steps)).id)
  const spentMs = () => cluster.nodes.reduce((sum, node) => sum + cpuMs(cluster.pid(node)), cpuMs(process.pid))
  return { run, spentMs }
}

/** CPU time of the nodes and the worker for one workflow, beside one with a tenth of the steps. */
export function measureLongWorkflow(system: System, steps: number, rounds: number): Promise<Measurement[]> {
  return inScope(async (own) => {
    const { run, spentMs } = await startWorkflows(own, system)
    const subjects = [steps, Math.ceil(steps / 10)].map((count) => ({ name: `${count} steps`, count }))
    await run(steps)
    return await measureInTurn(subjects, new Map([['one workflow', null]]), rounds, async ({ count }) => {
      const beforeMs = spentMs()
      await run(count)
      return { 'CPU ms': spentMs() - beforeMs }
    })
  })
}

/** Jobs that have saved one step, and wait for one of two messages, beside jobs that wait for one message. */
export function measureWaiting(system: System, jobs: number, slots: number): Promise<Measurement[]> {
  const subjects = [{ name: 'waitForAny' }, { name: 'waitFor' }]
  return measureInTurn(subjects, new Map([[`${jobs} waiting`, null]]), 1, ({ name }) =>
    inScope(async (own) => {
      const cluster = own(await Cluster.start(system))
      const client: Client = own(builtClient(project, (await cluster.leader()).apiPort))
      const queue = client.queue<number, void>('orders')
      queue.work(
        async (_, { step, waitFor, waitForAny }) => {
          await step('charge', () => 'pay_0123456789')
          if (name === 'waitFor') await waitFor('paid', { timeout: '3d' })
          else await waitForAny('answer', ['paid', 'cancel'], { timeout: '3d' })
        },
        { slots, stopOnSignals: false },
      )
      await queue.addMany(Array.from({ length: jobs }, (_, number) => number))
      while ((await queue.info()).delayed < jobs) await pause(100)
      await cluster.settle()
      const before = await client.status()
      await pause(idleMs)
      const { commitIndex, store } = await client.status()
      const counted = {
        'counted bytes': (store?.sizeBytes ?? 0) / jobs,
        'new entries': commitIndex - before.commitIndex,
      }
      return { ...counted, ...(await memoryOf(cluster)) }
    }),
  )
}

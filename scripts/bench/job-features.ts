// What the features of jobs cost: children beside plain jobs, a new group behind a backlog, and an empty node.

import { setTimeout as pause } from 'node:timers/promises'
import type { Client } from '../../src/js/client/client.ts'
import { project } from '../build/compile.ts'
import { cpuMs, memoryMiB } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { builtClient } from './programs/serve.ts'
import { type Figures, type Measurement, measureInTurn } from './rounds.ts'
import { inScope } from './scope.ts'
import type { System } from './systems.ts'

const backlogGroups = 100
/** A node has loaded all its code and collected its garbage by then. */
const emptyForMs = 1000

function withClient(system: System, measure: (client: Client) => Promise<Measurement[]>): Promise<Measurement[]> {
  return inScope(async (own) => {
    const cluster = own(await Cluster.start(system))
    return await measure(own(builtClient(project, (await cluster.leader()).apiPort)))
  })
}

/** From the first add until the parent is done, beside the same number of plain jobs that one call adds. */
export function measureChildren(system: System, count: number, slots: number, rounds: number): Promise<Measurement[]> {
  return withClient(system, async (client) => {
    const numbers = Array.from({ length: count }, (_, number) => number)
    const parts = client.queue<number, void>('parts')
    const parents = client.queue<null, number>('parents')
    parts.work(() => {}, { slots, stopOnSignals: false })
    parents.work(
      async (_, { children }) =>
        (
          await children(
            'parts',
            numbers.map((data) => ({ queue: parts.name, data })),
          )
        ).length,
      { stopOnSignals: false },
    )
    const subjects = [
      { name: 'children', run: async () => await parents.result((await parents.add(null)).id) },
      {
        name: 'plain jobs',
        async run() {
          await parts.addMany(numbers)
          for (let info = await parts.info(); info.waiting + info.running > 0; info = await parts.info()) await pause(2)
        },
      },
    ]
    for (const { run } of subjects) await run()
    return await measureInTurn(subjects, new Map([[`${count} jobs`, null]]), rounds, async ({ run }) => {
      const beganMs = performance.now()
      await run()
      return { 'done ms': performance.now() - beganMs }
    })
  })
}

/** Counts the starts from the adding of a new group's first job through its own start. */
export function measureTurns(system: System, jobs: number, slots: number, rounds: number): Promise<Measurement[]> {
  return withClient(system, async (client) => {
    const queue = client.queue<number, void>('tenants')
    await queue.configure({ fair: true })
    const backlog = new Array<number>(Math.ceil(jobs / backlogGroups)).fill(0)
    for (let group = 0; group < backlogGroups; group++) await queue.addMany(backlog, { group: `tenant-${group}` })
    // A token is the index of the entry that starts the job.
    let starts: { readonly id: string; readonly token: number }[] = []
    queue.work(({ id, token }) => void starts.push({ id, token }), { slots, stopOnSignals: false })
    let newGroups = 0
    return await measureInTurn([system], new Map([[`${jobs} waiting`, null]]), rounds, async () => {
      starts = []
      const { index, results } = await client.transaction({
        then: [{ addJob: queue.name, data: 0, group: `new-${++newGroups}` }],
      })
      const id = results[0]?.id as string
      await queue.result(id)
      return { starts: starts.filter(({ token }) => token >= index).findIndex((start) => start.id === id) + 1 }
    })
  })
}

/** One node of three starts again, without any data. */
export function measureEmptyNode(systems: readonly System[], rounds: number): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects = []
    for (const system of systems) subjects.push(own(await Cluster.start(system)))
    return await measureInTurn(subjects, new Map([['empty node', null]]), rounds, async (cluster): Promise<Figures> => {
      const node = await cluster.follower()
      await cluster.stop(node, 'SIGTERM')
      const beganMs = performance.now()
      cluster.start(node)
      const ready = `http://127.0.0.1:${node.apiPort}/readyz`
      // A finer look than `until` has, because the whole start takes less than half a second.
      while (
        !(await fetch(ready).then(
          ({ ok }) => ok,
          () => false,
        ))
      )
        await pause(3)
      const readyMs = performance.now() - beganMs
      const spentMs = cpuMs(cluster.pid(node))
      await pause(emptyForMs)
      return { 'ready ms': readyMs, 'CPU ms': spentMs, MiB: memoryMiB(cluster.pid(node)).now }
    })
  })
}

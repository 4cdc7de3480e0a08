// A process that adds jobs or works on them. Its arguments are the library, its directory, the port of its server, and
// the queue. Every library keeps finished jobs, and gets one call for each job that is added.

import { setTimeout as pause } from 'node:timers/promises'
import type { AddOptions } from '../../../src/client/jobs/queue.ts'
import { repeatCalls, servedOf } from '../load.ts'
import { builtClient, requireFrom, serve } from './serve.ts'

interface Data {
  readonly addedMs: number
  readonly text: string
}

interface Queue {
  add(data: Data): Promise<unknown>
  work(slots: number, handle: (data: Data) => void): Promise<unknown>
  /** Number of jobs whose result the server has not stored yet. */
  unfinished(): Promise<number>
}

interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Data): Promise<unknown>
    getJobCountByTypes(...states: string[]): Promise<number>
  }
  Worker: new (
    name: string,
    handle: (job: { data: Data }) => Promise<void>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown> }
}

type PgBoss = new (
  options: object,
) => {
  start(): Promise<unknown>
  createQueue(name: string): Promise<void>
  send(name: string, data: Data): Promise<unknown>
  work(name: string, options: object, handle: (jobs: { data: Data }[]) => Promise<void>): Promise<string>
  notifyWorker(id: string): void
  getQueueSize(name: string, options: object): Promise<number>
}

const [library, directory = '', port, name = 'bench'] = process.argv.slice(2)
const connection = { host: '127.0.0.1', port: Number(port) }
/** Makes the JSON of a job about 128 bytes long. */
const text = 'x'.repeat(92)

let added = 0

function ownQueue(optionsOf: () => AddOptions | undefined): Queue {
  const queue = builtClient(directory, connection.port).queue<Data, void>(name)
  return {
    add: (data) => queue.add(data, optionsOf()),
    work: (slots, handle) => queue.work(async ({ data }) => handle(data), { slots }).ready,
    async unfinished() {
      const { waiting, delayed, running } = await queue.info()
      return waiting + delayed + running
    },
  }
}

const libraries = {
  'raft-sidecar': () => ownQueue(() => undefined),
  'with-options': () =>
    ownQueue(() => ({
      name: 'paid',
      group: `tenant-${Math.floor(Math.random() * 10_000)}`,
      unique: `order/${++added}`,
    })),

  async bullmq(): Promise<Queue> {
    const { Queue, Worker } = requireFrom<BullMq>(directory, 'bullmq')
    const queue = new Queue(name, { connection })
    return {
      add: (data) => queue.add(name, data),
      work: (concurrency, handle) =>
        new Worker(name, async ({ data }) => handle(data), { connection, concurrency }).waitUntilReady(),
      unfinished: () => queue.getJobCountByTypes('waiting', 'delayed', 'active'),
    }
  },

  async 'pg-boss'(): Promise<Queue> {
    const boss = new (requireFrom<PgBoss>(directory, 'pg-boss'))({ ...connection, user: 'postgres' })
    await boss.start()
    await boss.createQueue(name)
    return {
      add: (data) => boss.send(name, data),
      async work(batchSize, handle) {
        // This is the shortest interval that pg-boss allows.
        const id: string = await boss.work(name, { batchSize, pollingIntervalSeconds: 0.5 }, async (jobs) => {
          for (const { data } of jobs) handle(data)
          // Otherwise the worker would pause after each batch, and the interval would decide its speed.
          boss.notifyWorker(id)
        })
      },
      unfinished: () => boss.getQueueSize(name, { before: 'completed' }),
    }
  },
}
export type Library = keyof typeof libraries

/** All processes of a machine share this clock. */
const nowMs = () => Number(process.hrtime.bigint()) / 1e6
const queue = await libraries[library as Library]()
let waitsMs: number[] = []

const functions = {
  add: ({ callers, forMs, pauseMs }: { callers: number; forMs: number; pauseMs: number }) =>
    repeatCalls(callers, forMs, async () => {
      await queue.add({ addedMs: nowMs(), text })
      if (pauseMs > 0) await pause(pauseMs)
    }),

  async work(slots: number) {
    await queue.work(slots, ({ addedMs }) => void waitsMs.push(nowMs() - addedMs))
  },

  /** Waits until this many jobs are done. Returns their times from adding to the start. */
  async finish(count: number) {
    while (waitsMs.length < count || (await queue.unfinished()) > 0) await pause(2)
    if (waitsMs.length > count) throw new Error(`${library} started ${waitsMs.length} attempts for ${count} jobs`)
    const { p50Ms, p99Ms } = servedOf(waitsMs, 0)
    waitsMs = []
    return { p50Ms, p99Ms }
  },
}
export type QueueUser = typeof functions

await serve(functions)

// One instance of a service: it adds jobs and works on them. Its argument is its Setup, as JSON. Every library gets one
// call for each job that is added. All except RabbitMQ keep the data of the newest 1,000 jobs that are done.

import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises'
import { type Pace, paceCalls, repeatCalls } from '../load.ts'
import { rabbitQueue } from './rabbit-queue.ts'
import { builtClient, requireFrom, serve } from './serve.ts'

export interface Setup {
  readonly library: 'raft-sidecar' | 'bullmq-adapter' | 'bullmq' | 'bullmq-replicas' | 'rabbitmq'
  /** The checkout, or the directory in which the library is installed. */
  readonly directory: string
  readonly port: number
  readonly slots: number
  /** Each job has a name, a group, a unique key and a number of attempts. BullMQ has no groups. */
  readonly hasOptions: boolean
}

export interface Adds {
  readonly callers: number
  readonly forMs: number
  /** The jobs get this number and the following ones. */
  readonly firstNumber: number
}

interface Data {
  readonly number: number
  readonly addedUs: number
  readonly items: readonly object[]
  readonly note: string
}

interface Queue {
  add(data: Data): Promise<unknown>
  work(handle: (job: { data: Data }) => Promise<void>): Promise<unknown>
  /** Number of jobs whose result the server has not stored yet. */
  unfinished(): Promise<number>
}

interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Data, options?: object): Promise<unknown>
    getJobCountByTypes(...states: string[]): Promise<number>
  }
  Worker: new (
    name: string,
    handle: (job: { data: Data }) => Promise<void>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown> }
}

interface Adapter {
  useSidecar(options: { url: string }): unknown
}

interface IoRedis {
  Redis: new (options: object) => { call(...command: (string | number)[]): Promise<unknown> }
}

const { library, directory, port, slots, hasOptions }: Setup = JSON.parse(process.argv[2] ?? '')
const groups = 10_000

function ownQueue(): Queue {
  const queue = builtClient(directory, port).queue<Data, void>('bench')
  const optionsOf = ({ number }: Data) => ({
    name: 'paid',
    group: `tenant-${Math.floor(Math.random() * groups)}`,
    unique: `order/${number}`,
    attempts: 5,
  })
  return {
    add: (data) => queue.add(data, hasOptions ? optionsOf(data) : undefined),
    work: (handle) => queue.work(handle, { slots }).ready,
    async unfinished() {
      const { waiting, delayed, running } = await queue.info()
      return waiting + delayed + running
    },
  }
}

function bullQueue(): Queue {
  const { Queue, Worker } = requireFrom<BullMq>(directory, 'bullmq')
  const address = { host: '127.0.0.1', port }
  if (library === 'bullmq-adapter')
    requireFrom<Adapter>(directory, 'raft-sidecar/bullmq').useSidecar({ url: `http://127.0.0.1:${port}` })
  const connection =
    library === 'bullmq-replicas' ? new (requireFrom<IoRedis>(directory, 'ioredis').Redis)(address) : null
  const queue = new Queue('bench', { connection: connection ?? address })
  const optionsOf = ({ number }: Data) => ({ deduplication: { id: `order/${number}` }, attempts: 5 })
  const add = (data: Data) => queue.add('paid', data, hasOptions ? optionsOf(data) : undefined)
  let nextWait: Promise<unknown> | null = null

  /** WAITAOF covers the earlier writes of its connection, so all adds that were answered until then share it. */
  function untilOnReplica(): Promise<unknown> {
    nextWait ??= nextTurn().then(() => {
      nextWait = null
      return connection?.call('WAITAOF', 1, 1, 0)
    })
    return nextWait
  }

  const options = { connection: address, concurrency: slots, removeOnComplete: { count: 1000 } }
  return {
    add: connection === null ? add : (data) => add(data).then(untilOnReplica),
    work: (handle) => new Worker('bench', handle, options).waitUntilReady(),
    unfinished: () => queue.getJobCountByTypes('waiting', 'delayed', 'active'),
  }
}

/** All processes of a machine share this clock. */
const nowUs = () => Number(process.hrtime.bigint() / 1000n)

/** The lines of an order: many small fields cost more to parse and to check than one long text. */
function fill(bytes: number): Pick<Data, 'items' | 'note'> {
  const items: object[] = []
  let left = bytes - JSON.stringify({ number: 1e9, addedUs: nowUs(), items, note: '' }).length
  for (let line = 0; ; line++) {
    const item = { sku: `A-${1000 + line}`, count: 1 + (line % 9), price: 4.95 + (line % 50), gift: line % 7 === 0 }
    const itemBytes = JSON.stringify(item).length + Math.sign(line)
    if (itemBytes > left) return { items, note: 'x'.repeat(left) }
    items.push(item)
    left -= itemBytes
  }
}

let filling = fill(128)
const queue: Queue =
  library === 'raft-sidecar'
    ? ownQueue()
    : library === 'rabbitmq'
      ? await rabbitQueue<Data>(directory, port, { name: 'bench', prefetch: slots })
      : bullQueue()
let started = { numbers: [] as number[], waitsMs: [] as number[] }
await queue.work(async ({ data }) => {
  if (data.items.length !== filling.items.length) throw new Error(`${library} changed the data of job ${data.number}`)
  started.numbers.push(data.number)
  started.waitsMs.push((nowUs() - data.addedUs) / 1000)
})

const addJob = (number: number) => queue.add({ number, addedUs: nowUs(), items: filling.items, note: filling.note })

const functions = {
  /** Sets the size of the JSON of a job's data. No job may be unfinished. */
  async resize(bytes: number) {
    filling = fill(bytes)
  },

  add: ({ callers, forMs, firstNumber }: Adds) => repeatCalls(callers, forMs, (count) => addJob(firstNumber + count)),

  /** Returns how long each add took. */
  addPaced: (pace: Pace & Pick<Adds, 'firstNumber'>) => paceCalls(pace, (count) => addJob(pace.firstNumber + count)),

  /** Waits until the server has stored the results of all jobs, also of those that other instances ran. */
  async finish(_: null) {
    while ((await queue.unfinished()) > 0) await pause(5)
  },

  countStarted: async (_: null) => started.numbers.length,

  /** The jobs that started here since the last call, and their times from adding to the start. */
  async takeStarted(_: null) {
    const taken = started
    started = { numbers: [], waitsMs: [] }
    return taken
  },
}
export type Instance = typeof functions

await serve(functions)

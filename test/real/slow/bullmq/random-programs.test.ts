// Random programs of BullMQ calls run on a real Redis and on a sidecar. Both must give the same answers, and show the
// same jobs. SEEDS=300 runs more programs, and SEED=17 replays one.
//
// The store is crowded during the middle of each program, and drops the completed jobs. The test then deletes the same
// jobs from Redis, as a retention would. All later answers must still agree.

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { createRedisBackend } from 'bullmq'
import { Redis } from 'ioredis'
import { startRedis } from '../../../../scripts/bench/redis.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { messageOf } from '../../../../src/server/base/errors.ts'
import { skip } from '../../../tools/bullmq/installation.ts'
import { drawCall, freeIdsOf } from '../../../tools/bullmq/random/calls.ts'
import { Side } from '../../../tools/bullmq/random/side.ts'
import { Random } from '../../../tools/random.ts'

const { SEED, SEEDS = SEED === undefined ? 4 : 1 } = process.env
const seeds = Array.from({ length: Number(SEEDS) }, (_, at) => Number(SEED ?? testSeed) + at)
/** Reading all jobs costs more than a call, so only a replay does it each time. */
const callsPerView = seeds.length === 1 ? 1 : 4
/** Programs share the waits for the crowded store. */
const programsAtOnce = 20
const callsPerPhase = 20
const storeBytes = 8 * 1024 * 1024

const opened: { close(): unknown }[] = []
let cluster: ClusterProcesses
let client: Client
let redis: Redis

before(async () => {
  if (skip) return
  cluster = await ClusterProcesses.start({ size: 1, env: () => ({ MAX_STORE_BYTES: String(storeBytes) }) })
  opened.push(cluster)
  const { port } = await startRedis((server) => {
    opened.push(server)
    return server
  })
  const { apiUrl: url } = await cluster.leader()
  useSidecar({ url })
  client = createClient({ url })
  redis = new Redis(port, '127.0.0.1', { maxRetriesPerRequest: null })
  opened.push(client, { close: () => redis.disconnect() })
  await redis.config('SET', 'appendonly', 'no')
})
after(async () => {
  for (const each of opened.reverse()) await each.close()
})

class Program {
  /** The first difference. */
  failure: string | undefined
  readonly #seed: number
  readonly #random: Random
  readonly #onRedis: Side
  readonly #onSidecar: Side
  readonly #trace: string[] = []

  constructor(seed: number) {
    const names = [`p${seed}`, `q${seed}`]
    this.#seed = seed
    this.#random = new Random(seed)
    this.#onRedis = new Side(names, redis, createRedisBackend as never)
    this.#onSidecar = new Side(names, {})
  }

  async runPhase(isCrowded: boolean): Promise<void> {
    try {
      for (let left = callsPerPhase; left > 0 && this.failure === undefined; left--) await this.#step(isCrowded)
    } catch (error) {
      this.failure = `Seed ${this.#seed}:\n${this.#trace.join('\n')}\n${messageOf(error)}`
    }
  }

  async end(): Promise<void> {
    for (const queue of this.#onSidecar.queues) await queue.obliterate({ force: true })
    await Promise.all([this.#onRedis.close(), this.#onSidecar.close()])
  }

  async #step(isCrowded: boolean): Promise<void> {
    if (isCrowded && this.#trace.length === callsPerPhase) await this.#dropCompleted()
    const draw = { random: this.#random, step: this.#trace.length, trimsFailed: this.#seed % 2 === 0 }
    const freeIds = await freeIdsOf(this.#onRedis, redis)
    const { text, make } = drawCall({ ...draw, freeIds, reference: this.#onRedis })
    const [answer, expected] = await this.#onBoth((side) => make(side).catch((error) => `refused: ${error.message}`))
    this.#trace.push(`${text} => ${JSON.stringify(expected)}`)
    assert.deepEqual(answer, expected)
    if (isCrowded) await this.#dropCompleted()
    if (this.#trace.length % callsPerView === 0) assert.deepEqual(...(await this.#onBoth((side) => side.view())))
  }

  #onBoth(act: (side: Side) => Promise<unknown>): Promise<[onSidecar: unknown, onRedis: unknown]> {
    return Promise.all([act(this.#onSidecar), act(this.#onRedis)])
  }

  /** Until the store drops a job, it must have its data. */
  async #dropCompleted(): Promise<void> {
    for (const [at, queue] of this.#onRedis.queues.entries()) {
      for (const { id = '', data } of await queue.getCompleted()) {
        await until(`the store to drop ${id}`, async () => {
          const job = await this.#onSidecar.queues[at]?.getJob(id)
          if (job !== undefined) assert.deepEqual(job.data, data)
          return job === undefined
        })
        const suffixes = ['', ':logs', ':dependencies', ':processed', ':failed', ':unsuccessful']
        await redis.del(suffixes.map((suffix) => queue.toKey(id) + suffix))
        await redis.zrem(queue.toKey('completed'), id)
      }
    }
  }
}

/** Three quarters of the store make it crowded. */
async function crowd(): Promise<void> {
  const value = 'x'.repeat(storeBytes / 32)
  await Promise.all(Array.from({ length: 24 }, (_, at) => client.kv.set(`filler/${at}`, value)))
}

for (let start = 0; start < seeds.length; start += programsAtOnce) {
  const some = seeds.slice(start, start + programsAtOnce)
  test(`the programs ${some[0]} to ${some.at(-1)} get the answers of Redis, and leave no byte`, { skip }, async () => {
    const programs = some.map((seed) => new Program(seed))
    const runPhase = (isCrowded: boolean) => Promise.all(programs.map((program) => program.runPhase(isCrowded)))
    try {
      await runPhase(false)
      await crowd()
      await runPhase(true)
      await client.kv.deletePrefix('filler/')
      await runPhase(false)
    } finally {
      await Promise.all(programs.map((program) => program.end()))
    }
    const failures = programs.flatMap(({ failure }) => failure ?? [])
    if (failures.length > 0) assert.fail(failures.join('\n\n'))
    // A cancelled attempt keeps its place until the session of its worker has ended.
    await until('an empty store', async () => (await client.status()).store?.sizeBytes === 0)
  })
}

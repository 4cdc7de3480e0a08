// A fleet grows and shrinks under load, and no operator acts. Its machines vanish without a word, voters among them.
// Nothing acknowledged is lost or doubled.

import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import { patient } from './actor-messages.ts'
import type { Figure, Stage, StageNode } from './stage.ts'

const pauseMs = 100

/** The application of one machine. It proposes commands, reads its own writes, adds jobs, and works on jobs. */
class Traffic {
  readonly node: StageNode
  readonly lane: number
  readonly jobs: string[] = []
  count = 0
  failure: unknown = null
  hasVanished = false
  #isStopping = false
  readonly #running: Promise<void>

  constructor(node: StageNode, lane: number) {
    this.node = node
    this.lane = lane
    node.client.queue('fleet').work(async () => node.id, { slots: 2, onError: () => {} })
    this.#running = this.#run().catch((error: unknown) => {
      if (!this.hasVanished) this.failure = error
    })
  }

  async #run(): Promise<void> {
    const { client } = this.node
    while (!this.#isStopping) {
      assert.deepEqual((await client.propose(this.lane, patient)).result, [this.lane, this.count + 1])
      this.count++
      await client.kv.set(`lane/${this.lane}`, this.count, patient)
      assert.equal((await client.kv.get(`lane/${this.lane}`, patient))?.value, this.count)
      this.jobs.push((await client.queue('fleet').add(this.count, patient)).id)
      await pause(pauseMs)
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#running
  }
}

class Fleet {
  readonly #stage: Stage
  readonly #all: Traffic[] = []

  constructor(stage: Stage) {
    this.#stage = stage
    for (const node of stage.nodes) this.#add(node)
  }

  get present(): readonly Traffic[] {
    return this.#all.filter(({ hasVanished }) => !hasVanished)
  }

  #add(node: StageNode): void {
    this.#all.push(new Traffic(node, this.#all.length))
  }

  async growTo(size: number): Promise<void> {
    const through = this.present.map(({ node }) => node)
    const joining = Array.from({ length: size - through.length }, () => this.#stage.join(through))
    for (const node of await Promise.all(joining)) this.#add(node)
  }

  async vanish(ids: readonly string[]): Promise<void> {
    const doomed = this.present.filter(({ node }) => ids.includes(node.id))
    for (const traffic of doomed) traffic.hasVanished = true
    await Promise.all(ids.map((id) => this.#stage.cluster.kill(id)))
    for (const traffic of doomed) void traffic.stop()
    for (const { node } of doomed) void node.client.close()
  }

  /** Waits until this many of the present machines vote, and no other one. Returns them, the leader first. */
  async voters(count: number): Promise<readonly string[]> {
    const { cluster } = this.#stage
    const ids = this.present.map(({ node }) => node.id)
    const look = async () => {
      for (const { failure } of this.#all) if (failure !== null) throw failure
      const { members = [] } = (await cluster.status((await cluster.leader()).id)) ?? {}
      const voters = members.filter(({ role }) => role === 'voter').sort((a, b) => Number(b.leader) - Number(a.leader))
      const hasRole = (id: string) => members.some((member) => member.id === id && member.role !== 'joining')
      const isSettled = voters.length === count && voters.every(({ id }) => ids.includes(id)) && ids.every(hasRole)
      return isSettled && voters.map(({ id }) => id)
    }
    // A lost voter is replaced after a minute, which is all the time that `until` gives.
    for (let second = 0; second < 60 && (await look()) === false; second++) await pause(1000)
    return await until(`${count} voters among ${ids}`, look)
  }

  async isServing(): Promise<void> {
    const before = this.present.map(({ count }) => count)
    await until('every machine to get answers', () => {
      for (const { failure } of this.#all) if (failure !== null) throw failure
      return this.present.every(({ count }, at) => count > (before[at] ?? 0) + 1)
    })
  }

  async finish(): Promise<Figure[]> {
    await this.isServing()
    await Promise.all(this.present.map((traffic) => traffic.stop()))
    const [first] = this.present
    assert(first !== undefined)
    for (const { node, failure } of this.present) {
      assert.ifError(failure)
      await node.client.barrier(patient)
      for (const { lane, count, hasVanished } of this.#all) {
        // The last command of a machine that vanished may have taken effect without an answer.
        const surplus = (node.application.state.counts[lane] ?? 0) - count
        assert.ok(surplus === 0 || (surplus === 1 && hasVanished), `${node.id} has ${surplus} more commands of ${lane}`)
      }
      assert.deepEqual(node.application.state.counts, first.node.application.state.counts)
    }
    const jobs = this.#all.flatMap((traffic) => traffic.jobs)
    await assertFinishedOnce(first.node, jobs)
    return [
      { name: 'machines that vanished', value: this.#all.length - this.present.length },
      { name: 'commands, each once on every node', value: this.#all.reduce((sum, { count }) => sum + count, 0) },
      { name: 'jobs, each finished once', value: jobs.length },
    ]
  }
}

async function assertFinishedOnce({ client }: StageNode, ids: readonly string[]): Promise<void> {
  const queue = client.queue('fleet')
  await until('all jobs to be done', async () => {
    const { waiting, delayed, running } = await queue.info()
    return waiting + delayed + running === 0
  })
  const missing = new Set(ids)
  for await (const { id, history } of queue.list({ state: 'done' })) {
    assert.match(history.map(({ outcome }) => outcome).join(' '), /^(lost )*done$/)
    missing.delete(id)
  }
  assert.deepEqual([...missing], [])
}

/** In each round, the fleet grows to `size`. Then all machines but three vanish, with two voters at a time. */
export async function scale(stage: Stage, size: number, rounds: number): Promise<Figure[]> {
  const fleet = new Fleet(stage)
  let slowestMs = 0
  for (let round = 0; round < rounds; round++) {
    await fleet.growTo(size)
    let voters = await fleet.voters(5)
    await fleet.isServing()
    const others = fleet.present.map(({ node }) => node.id).filter((id) => !voters.includes(id))
    // Two members that stand by are left, which replace the leader and another voter. Two more voters have no
    // successor.
    for (const [surplus, remaining] of [
      [others.slice(2), 5],
      [[], 3],
    ] as const) {
      const vanishedMs = performance.now()
      await fleet.vanish([...surplus, ...voters.slice(0, 2)])
      await fleet.isServing()
      voters = await fleet.voters(remaining)
      slowestMs = Math.max(slowestMs, performance.now() - vanishedMs)
      // The leader shows the last voter before that change is committed. Until then, two failures stop the cluster.
      await fleet.isServing()
    }
  }
  return [
    ...(await fleet.finish()),
    { name: 'longest time until all voters worked again, in s', value: slowestMs / 1000 },
  ]
}

// Jobs are added and run while sidecars and workers are killed or upgraded. Each is finished exactly once.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Client } from '../../../../src/js/client/client.ts'
import type { Actor } from './actor.ts'
import { type Part, patient } from './actor-messages.ts'
import type { Figure, Stage, StageNode } from './stage.ts'

const receipts = { queue: 'receipts', every: 10 }
const part = { type: 'worker', queue: 'many', slots: 32, waits: false, receipts } as const

export async function jobsUnderKills(stage: Stage, jobs: number, kills: number): Promise<Figure[]> {
  const [{ client }] = stage.nodes
  const queue = client.queue<number>(part.queue)
  await queue.configure({ maxResults: 2 * jobs })
  const ids: string[] = []
  const { killed, survivors } = await killInShares(stage, part, jobs, kills, 64, async (number) => {
    ids[number] = (await queue.add(number, patient)).id
  })
  const { lost, tokens } = await assertFinishedOnce(client, ids)
  for (const worker of survivors) await worker.kill()
  const starts = [...killed, ...survivors].flatMap((worker) => worker.all('started'))
  assert.equal(new Set(starts.map(({ id, token }) => `${id} ${token}`)).size, starts.length, 'An attempt ran twice')
  const inVain = (actors: readonly Actor[]) =>
    actors.flatMap((actor) => actor.all('started')).filter(({ id, token }) => tokens.get(id) !== token).length
  return [
    { name: 'jobs, each finished once', value: tokens.size },
    { name: 'killed sidecars', value: kills - killed.length },
    { name: 'killed workers', value: killed.length },
    {
      name: 'repeated attempts, all because the session of their worker ended',
      value: lost,
      atMost: killed.length * part.slots,
    },
    { name: '  a killed worker had started them', value: inVain(killed) },
    { name: '  a surviving worker had started them', value: inVain(survivors), atMost: 0 },
    { name: '  no worker had reported their start', value: lost - inVain([...killed, ...survivors]) },
  ]
}

/** Calls `add` for each number below `jobs`, `lanes` at a time, while a worker with this part runs on each node. */
export async function killInShares(
  stage: Stage,
  part: Part,
  jobs: number,
  kills: number,
  lanes: number,
  add: (number: number) => Promise<void>,
): Promise<{ killed: readonly Actor[]; survivors: readonly Actor[] }> {
  const workers = new Map(stage.nodes.map((node) => [node, stage.actor(node, part)]))
  const killed: Actor[] = []
  let added = 0

  async function addThrough(count: number): Promise<void> {
    while (added < count) await add(added++)
  }

  /** Kills a sidecar and a worker in turn. Every second sidecar is the leader. */
  async function killAt(count: number, kill: number, adding: Promise<unknown>): Promise<void> {
    const [leader, follower] = await stage.ranked()
    const node = kill % 4 < 2 ? leader : follower
    await until(`job ${count} to be added`, () => added >= count)
    if (kill % 2 === 0) return await stage.restart(node, 'SIGKILL')
    const worker = workers.get(node) as Actor
    // The worker has just started a job then.
    await Promise.race([worker.speaks(), adding])
    await worker.kill()
    killed.push(worker)
    workers.set(node, stage.actor(node, part))
  }

  // Each kill has its own share of the jobs, so that it meets work in progress on a machine of any speed.
  const shares = Math.max(kills, 1)
  for (let share = 0; share < shares; share++) {
    for (const worker of workers.values()) await worker.said('ready')
    const adding = Promise.all(Array.from({ length: lanes }, () => addThrough((jobs * (share + 1)) / shares)))
    await Promise.all([adding, share < kills && killAt((jobs * (share + 0.3)) / shares, share, adding)])
  }
  return { killed, survivors: [...workers.values()] }
}

/** Jobs are added and run through all nodes for as long as `disturb` takes. None may need a second attempt. */
export async function jobsDuring(stage: Stage, disturb: () => Promise<Figure[]>): Promise<Figure[]> {
  const [{ client }] = stage.nodes
  await client.queue(part.queue).configure({ maxResults: 1_000_000 }, patient)
  const workers = stage.nodes.map((node) => stage.actor(node, part))
  for (const worker of workers) await worker.said('ready')
  const ids: string[] = []
  let added = 0
  let isOver = false
  async function add({ client }: StageNode): Promise<void> {
    while (!isOver) {
      const number = added++
      ids[number] = (await client.queue(part.queue).add(number, patient)).id
    }
  }
  const adding = stage.nodes.flatMap((node) => Array.from({ length: 8 }, () => add(node)))
  const disturbed = disturb().finally(() => {
    isOver = true
  })
  const [figures] = await Promise.all([disturbed, ...adding])
  const { lost, tokens } = await assertFinishedOnce(client, ids)
  for (const worker of workers) await worker.kill()
  assert.deepEqual([lost, workers.flatMap((worker) => worker.all('started')).length], [0, ids.length])
  return [...figures, { name: 'other jobs, each started and finished once', value: tokens.size }]
}

/** Waits until the jobs are done. Returns the number of lost attempts, and the token that finished each job. */
async function assertFinishedOnce(client: Client, ids: readonly string[]) {
  for (let done = 0; done < ids.length;) {
    done = await until(`more than ${done} finished jobs`, async () => {
      const now = (await client.queue(part.queue).info()).done
      return now > done && now
    })
  }
  const tokens = new Map<string, number>()
  let lost = 0
  for await (const { id, history, result } of client.queue(part.queue).list({ state: 'done' })) {
    const { number, token } = result as { number: number; token: number }
    assert.equal(id, ids[number], `Job ${number} was added twice, or has the result of another job`)
    assert.match(history.map(({ outcome }) => outcome).join(' '), /^(lost )*done$/)
    tokens.set(id, token)
    lost += history.length - 1
  }
  const { waiting, delayed, running, failed } = await client.queue(part.queue).info()
  assert.deepEqual([tokens.size, waiting, delayed, running, failed], [ids.length, 0, 0, 0, 0])
  const numbers: number[] = []
  for await (const { data } of client.queue(receipts.queue).list({ state: 'waiting' })) numbers.push(data as number)
  const wanted = [...ids.keys()].filter((number) => number % receipts.every === 0)
  assert.deepEqual(
    numbers.sort((a, b) => a - b),
    wanted,
  )
  return { lost, tokens }
}

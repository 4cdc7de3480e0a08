// Random handlers with a crash around every save: each run sees a beginning of what the last run sees.
// Further jobs catch errors that are not saved. A job is held only if branches outside `together` meet after a failure.
// An unhandled rejection fails the test.
//
// A seed determines a handler. The first job of a seed has no crash, and counts the saves. Then one job crashes before
// each save arrives, and one before its answer does. The seed does not determine the timing of the connection, so a
// rare failure may need several runs. `REPLAY_SEEDS=1-300 npm test -- same-past` runs more seeds.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { testSeed } from '../../../../../../scripts/harness/test-seed.ts'
import { type Client, type Job, type JobContext, JobError } from '../../../../../../src/js/client/client.ts'
import { nextTurn } from '../../../../../../src/js/client/clock.ts'
import { type TransactionResponse, Transactions } from '../../../../../../src/js/client/transactions.ts'
import { startOwnNode } from '../../../../../tools/client/jobs/workflow-kit.ts'
import { Random } from '../../../../../tools/random.ts'

const calls = ['step', 'step', 'step', 'tries', 'nested', 'sleep', 'message', 'choice', 'children'] as const
const combinations = ['race', 'race', 'any', 'all', 'allSettled', 'sequence', 'sequence', 'late', 'together'] as const

type Part = { readonly name: string; readonly hops: number } & (
  | { readonly kind: (typeof calls)[number] }
  | { readonly kind: (typeof combinations)[number]; readonly parts: readonly Part[] }
)

/** One job. */
interface Trial {
  readonly root: Part
  /** `flaky`: steps throw errors that are not saved. */
  readonly code: 'steady' | 'flaky'
  readonly random: Random
  readonly crash: { readonly atSave: number; readonly arrives: boolean } | null
  /** What each run has seen. */
  readonly runs: string[][]
  /** The steps whose fallback has begun. */
  readonly fallbacks: Set<string>
  /** The steps that have run again after their fallback. */
  readonly repeated: string[]
  saves: number
  /** The token of the attempt that has crashed. */
  crashed?: number
}

interface Run {
  readonly raft: Client
  readonly trial: Trial
  readonly job: Job
  readonly context: JobContext
  readonly random: Random
  see(event: string): void
}

const seedRange = process.env.REPLAY_SEEDS ?? `${testSeed}-${testSeed + 7}`
const [firstSeed = testSeed, lastSeed = firstSeed] = seedRange.split('-').map(Number)

test('every run of a random handler sees the same past through crashes, and is held only for an overlap', async (t) => {
  const { raft, queue, pass } = await startOwnNode(t)
  const trials = new Map<string, Trial>()
  /** Why each held job was held. */
  const held = new Map<string, string>()
  const childRandom = new Random(firstSeed)
  interceptSaves(t, trials)
  raft.queue('parts').work(() => outcomeOf(childRandom), { slots: 50 })
  queue.work((job, context) => handle(raft, trials.get(job.id) ?? assert.fail(), job, context), {
    slots: 50,
    onError(error, job) {
      if (Object(error).code !== 'job-held') return
      held.set(String(job?.id), String(error))
      queue.remove(String(job?.id)).catch(() => {})
    },
  })

  async function run(seed: number, code: Trial['code'], crashes: readonly Trial['crash'][]): Promise<Trial[]> {
    const root = partOf(new Random(seed), 0, 'n')
    const ends = crashes.map(async (crash) => {
      const id = `seed ${seed}, ${code}, crash ${JSON.stringify(crash)}`
      const trial: Trial = {
        root,
        code,
        crash,
        random: new Random(seed),
        runs: [],
        fallbacks: new Set(),
        repeated: [],
        saves: 0,
      }
      trials.set(id, trial)
      await queue.add(null, { id, attempts: 1 })
      // A held job is cancelled.
      await queue.result(id).catch((error) => assert(held.has(id), error))
      assert.deepEqual(trial.repeated, [], `Two ways with ${id}`)
      if (held.has(id))
        assert(hasOverlap(root) && held.get(id)?.includes('handles a failed step'), `${id}: ${held.get(id)}`)
      const last = trial.runs.at(-1) ?? []
      if (code === 'steady')
        for (const seen of trial.runs) assert.deepEqual(seen, last.slice(0, seen.length), `Another past with ${id}`)
      return trial
    })
    return await whileTimePasses(Promise.all(ends))
  }

  /** An operator also retries failed children, whose parents may have seen them fail. */
  async function whileTimePasses<Value>(promise: Promise<Value>): Promise<Value> {
    let isOver = false
    const ending = promise.finally(() => {
      isOver = true
    })
    ending.catch(() => {})
    while (!isOver) {
      await Promise.all([pass(childRandom.pick([5, 20, 100])), raft.queue('parts').retryAll()])
    }
    return await ending
  }

  let crashed = 0
  for (let seed = firstSeed; seed <= lastSeed; seed++) {
    const [whole] = await run(seed, 'steady', [null])
    const saves = Array.from({ length: whole?.saves ?? 0 }, (_, atSave) => atSave)
    const crashes = saves.flatMap((atSave) => [false, true].map((arrives) => ({ atSave, arrives })))
    crashed += (await run(seed, 'steady', crashes)).filter((trial) => trial.crashed !== undefined).length
    await run(seed, 'flaky', [null, ...crashes.slice(-2)])
  }
  t.diagnostic(`${trials.size} jobs, ${crashed} crashes, ${held.size} held`)
  assert(crashed > 0 && held.size < trials.size)
})

function partOf(random: Random, depth: number, name: string): Part {
  const hops = random.integer(6)
  if (depth === 3 || (depth > 0 && random.integer(2) === 0)) return { name, hops, kind: random.pick(calls) }
  const parts = Array.from({ length: 2 + random.integer(2) }, (_, at) => partOf(random, depth + 1, name + at))
  return { name, hops, kind: random.pick(combinations), parts }
}

function hasOverlap(part: Part): boolean {
  if (!('parts' in part)) return part.kind === 'nested'
  return (part.kind !== 'together' && part.kind !== 'sequence') || part.parts.some(hasOverlap)
}

async function handle(raft: Client, trial: Trial, job: Job, context: JobContext): Promise<void> {
  const seen: string[] = []
  let hasReturned = false
  function see(event: string): void {
    if (!hasReturned && !context.signal.aborted) seen.push(event)
  }
  const run = { raft, job, context, trial, random: trial.random, see }
  trial.runs.push(seen)
  await runPart(trial.root, run).catch(() => {})
  // So there is a replay of all that came before.
  await runPart({ name: 'last', hops: 0, kind: 'sleep' }, run)
  hasReturned = true
}

async function runPart(part: Part, run: Run): Promise<unknown> {
  // Helper functions of different depths lie between a handler and its calls.
  for (let hop = 0; hop < part.hops; hop++) await undefined
  try {
    const value = await begin(part, run)
    for (let hop = 0; hop < part.hops; hop++) await undefined
    run.see(`${part.name} = ${JSON.stringify(value)}`)
    return value
  } catch (error) {
    run.see(`${part.name} threw ${error}`)
    throw error
  }
}

async function begin(part: Part, run: Run): Promise<unknown> {
  const { raft, job, trial, random } = run
  const { code } = trial
  const { step, sleep, waitFor, waitForAny, children } = run.context
  const { name } = part
  async function work(): Promise<number> {
    if (trial.fallbacks.has(name)) trial.repeated.push(name)
    await turns(random.integer(8))
    if (code === 'flaky' && random.integer(3) === 0) throw new Error('not saved')
    return outcomeOf(random)
  }
  function maySend(message: string): void {
    if (random.integer(3) === 0)
      raft
        .queue(job.queue)
        .send(job.id, message, random.integer(1000))
        .catch(() => {})
  }
  switch (part.kind) {
    case 'step':
      return await step(name, work).catch(async (error) => {
        await step(`${name}-fallback`, () => void trial.fallbacks.add(name))
        throw error
      })
    case 'tries':
      return await step(name, () => work().catch(() => assert.fail('again')), { attempts: 2, minBackoff: 10 })
    case 'nested':
      return await step(name, () => Promise.race([step(`${name}-a`, work), step(`${name}-b`, work)]))
    case 'sleep':
      return await sleep(name, random.integer(50))
    case 'message':
      maySend(name)
      return await waitFor(name, { timeout: random.integer(50) })
    case 'choice': {
      const messages = ['paid', 'cancel', name]
      maySend(random.pick(messages))
      const winner = await waitForAny(name, messages, { timeout: random.pick([0, 20, 50]) })
      return [winner, await step(`${name}-after-${winner?.name}`, work)]
    }
    case 'late': {
      // Nothing handles the later branches while the first one is awaited.
      const branches = part.parts.map((one) => runPart(one, run).catch(catchFailure))
      const values: unknown[] = []
      for (const branch of branches) values.push(await branch)
      return values
    }
    case 'children':
      return await children(name, [{ queue: 'parts' }, { queue: 'parts' }])
    case 'together': {
      // An error that is not saved would fail the only attempt.
      const branch = (one: Part) => (code === 'steady' ? runPart(one, run) : runPart(one, run).catch(catchFailure))
      return await run.context.together(...part.parts.map((one) => () => branch(one)))
    }
    case 'sequence': {
      const values: unknown[] = []
      for (const one of part.parts) values.push(await runPart(one, run).catch(() => 'caught'))
      return values
    }
    default: {
      const combine: (all: Promise<unknown>[]) => Promise<unknown> = Promise[part.kind].bind(Promise)
      return await combine(part.parts.map((one) => runPart(one, run)))
    }
  }
}

/** Lets the errors pass with which the client ends an attempt. */
function catchFailure(error: Error & { readonly code?: unknown }): string {
  if (error.code === 'job-suspended' || error.code === 'job-passed-on' || error instanceof TypeError) throw error
  return 'caught'
}

/** It differs each time, so a step that runs again is noticed. */
function outcomeOf(random: Random): number {
  if (random.integer(4) === 0) throw new JobError(`failure ${random.integer(1000)}`, { retryIn: 'never' })
  return random.integer(1000)
}

async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await nextTurn()
}

/**
 * Delays saves and their answers, so that they overtake each other. After a crash, the attempt saves nothing more, and
 * a release takes the place of its finish.
 */
function interceptSaves(t: TestContext, trials: ReadonlyMap<string, Trial>): void {
  const { sendForAttempt } = Transactions.prototype
  const passedOn: TransactionResponse = { succeeded: false, index: 0, results: [], failed: { condition: 0, term: 0 } }

  function countSave(trial: Trial, token: number): { readonly arrives: boolean } {
    if (trial.crashed === token) return { arrives: false }
    if (trial.saves++ !== trial.crash?.atSave) return { arrives: true }
    trial.crashed = token
    return trial.crash
  }

  function finish(transactions: Transactions, line: string) {
    const { finishJob, queue, token } = JSON.parse(line).then[0]
    const trial = trials.get(finishJob)
    if (trial === undefined || countSave(trial, token).arrives) return sendForAttempt.call(transactions, line)
    return sendForAttempt.call(transactions, JSON.stringify({ then: [{ finishJob, queue, token, release: true }] }))
  }

  t.mock.method(Transactions.prototype, 'sendForAttempt', async function (this: Transactions, line: string) {
    const conditions = JSON.parse(line).if
    if (conditions === undefined) return await finish(this, line)
    const { job, token } = conditions[0]
    const trial = trials.get(job) ?? assert.fail()
    await turns(trial.random.integer(4))
    const answer = countSave(trial, token).arrives ? await sendForAttempt.call(this, line) : passedOn
    await turns(trial.random.integer(4))
    return trial.crashed === token ? passedOn : answer
  })
}

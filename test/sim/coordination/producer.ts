// Everything that needs no session: transactions, expiring keys, new jobs, schedules, and what operators do to locks
// and queues.

import { since } from '../../../src/common/cluster-version.ts'
import type { NewCommand } from '../../../src/server/node/contract.ts'
import type { AddJob } from '../../../src/server/store/commands/job-changes.ts'
import type { Timing } from '../../../src/server/store/commands/schedule-commands.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Transaction, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import type { Random } from '../world/random.ts'
import type { JobKind } from './blame.ts'
import { NumberedClient } from './numbered-client.ts'
import { isApplied, isRefused, lockNames, queueNames, type Stage, storeCommand } from './stage.ts'

/** The plain clients also write and delete `ck0`, so the short forms meet keys with a lifetime. */
const keys = ['ck0', 't1', 't2', 't3', 't4', '键5']
/** More jobs would only make the end of a history longer. */
const maxOpenJobs = 8
const fastestClock = 1.1
/** Each leader rounds the cluster time to whole milliseconds. */
const roundingMs = 20

export class Producer {
  /** Acknowledged keys that have not expired yet. */
  readonly watchedKeys = new Set<string>()
  readonly #stage: Stage
  readonly #random: Random
  readonly #clients: readonly NumberedClient[]
  readonly #kinds: readonly JobKind[]

  constructor(stage: Stage) {
    this.#stage = stage
    this.#random = stage.world.random('producer')
    this.#clients = [1, 2].map(() => new NumberedClient(stage, this.#random))
    // Crashing jobs leave few sessions that live long, so most histories have none.
    this.#kinds = this.#random.chance(0.3) ? ['sound', 'sound', 'crash'] : ['sound', 'erratic', 'erratic']
  }

  async run(): Promise<void> {
    const random = this.#random
    const everyMs = random.pick([300, 600, 1500])
    if (random.chance(0.5)) void this.#causeLongResult()
    while (!this.#stage.isHealed) {
      const client = random.pick(this.#clients)
      if (random.chance(0.08)) void this.#watchExpiry(client)
      else void client.send(Array.from({ length: random.pick([1, 1, 1, 3]) }, () => this.#draw()))
      await this.#stage.sleep(random.exponential(everyMs))
    }
  }

  /** Its result alone exceeds the smallest limit of idempotency keys. It comes early, because it stays for a minute. */
  async #causeLongResult(): Promise<void> {
    const stage = this.#stage
    const list = ['a', 'b', 'c', 'd'].map((prefix) => ({
      changes: Array.from({ length: 100 }, (_, at) => ({ op: 'delete', key: `${prefix}${at}` }) as const),
    }))
    const command = { ...storeCommand({ op: 'transactions', list }), key: 'long-result' }
    while (!stage.isHealed && !(await stage.propose(this.#random.pick(stage.members), [command])).every(isApplied))
      await stage.sleep(500)
  }

  /** The model counts cluster time. This counts true time, and reads from the nodes. */
  async #watchExpiry(client: NumberedClient): Promise<void> {
    const stage = this.#stage
    const { world } = stage
    const set = {
      op: 'set',
      key: stage.unique('ttl/'),
      json: '1',
      ttlMs: this.#random.pick([1000, 6000, 20_000]),
    } as const
    const earliestMs = world.trueMs + set.ttlMs / fastestClock - roundingMs
    const [answer] = await client.send([storeCommand({ op: 'transactions', list: [{ changes: [set] }] })])
    if (!isApplied(answer) || isRefused(answer, 'store-full')) return
    const isGone = () =>
      stage.members.some(({ node }) => node && node.store.appliedIndex >= answer.index && !node.store.get(set.key))
    this.watchedKeys.add(set.key)
    while (!isGone()) await stage.sleep(100)
    this.watchedKeys.delete(set.key)
    world.reached('key expired')
    if (world.trueMs < earliestMs)
      world.violated('no key expires early', `${set.key}, by ${earliestMs - world.trueMs} ms`)
  }

  #draw(): NewCommand {
    if (this.#random.chance(0.9)) return storeCommand(this.#command())
    return { kind: 'json', payload: Buffer.from(this.#applicationCommand()) }
  }

  #applicationCommand(): string {
    return JSON.stringify({ op: 'custom', name: this.#stage.unique(this.#random.pick(['a', 'a', 'å'])) })
  }

  #command(): TableCommand {
    const random = this.#random
    const queue = random.pick(queueNames)
    const jobs = random.shuffled([...this.#stage.model.queue(queue).jobs.values()])
    const preferring = (wanted: string) => (jobs.find(({ state }) => state === wanted) ?? jobs[0])?.id ?? 'none'
    const name = random.pick(['tidy', 'bill'])
    const dice = random.below(100)
    if (dice < 6) return { op: 'revoke', lock: random.pick(lockNames) }
    if (dice < 11) return { op: 'remove-job', queue, id: preferring(random.pick(['running', 'queued', 'done'])) }
    const pausing = jobs.find(({ pauseEndMs }) => pauseEndMs !== null)
    if (dice < 16) return { op: 'retry-job', queue, id: pausing?.id ?? preferring(dice < 14 ? 'failed' : 'queued') }
    if (dice < 26) return this.#configure(queue)
    if (dice < 34) return this.#schedule(name, queue)
    if (dice < 38) return { op: 'unschedule', name }
    if (dice < 43) return { op: dice < 41 ? 'end-pauses' : 'free-ids', queue, count: random.pick([1, 100]) }
    if (dice === 43) return { op: 'remove-job', queue, id: random.pick(keys) }
    // No two changes of one entry may concern the same key or job.
    const unused = random.shuffled(keys)
    return { op: 'transactions', list: Array.from({ length: random.pick([1, 1, 2]) }, () => this.#transaction(unused)) }
  }

  #transaction(unused: string[]): Transaction {
    const random = this.#random
    const conditions = Array.from({ length: random.pick([0, 0, 1, 2]) }, () => {
      const key = random.pick(keys)
      return {
        op: 'key',
        key,
        modifiedIndex: random.chance(0.8) ? this.#stage.model.values.versionOf(key) : 0,
      } as const
    })
    return { conditions, changes: unused.splice(0, 1 + random.below(3)).map((key) => this.#change(key)) }
  }

  #change(key: string): TransactionChange {
    const random = this.#random
    const queue = random.pick(queueNames)
    const json = `"${this.#stage.unique(random.pick(['v', 'v', 'é', '€€€']))}"`
    if (random.chance(0.5) && this.#stage.model.queue(queue).open.length < maxOpenJobs)
      return this.#job(queue, key, `"${random.pick(this.#kinds)} ${json.slice(1)}`)
    const ttlMs = random.pick([300, 3000, 15_000])
    return random.pick<TransactionChange>([
      { op: 'set', key, json },
      { op: 'set', key, json, ttlMs },
      { op: 'set', key, json, ttlMs },
      { op: 'extend', key, ttlMs },
      { op: 'delete', key },
    ])
  }

  #job(queue: string, id: string, json: string): AddJob {
    const random = this.#random
    return {
      op: 'add',
      queue,
      json,
      ...random.pick([{}, {}, { id }]),
      ...random.pick([{}, { group: 'a' }, { group: 'ß' }]),
      ...random.pick([{}, {}, { priority: 1 }, { priority: -1 }]),
      ...random.pick([{}, {}, {}, {}, { delayMs: 2000 }, { atMs: this.#stage.model.now.timestampMs + 3000 }]),
    }
  }

  #configure(queue: string): TableCommand {
    const random = this.#random
    const mayLift = this.#stage.model.version >= since.keptFailures
    const settings = {
      attempts: random.pick(this.#kinds.includes('crash') ? [3, 10, 10] : [1, 3, 10]),
      minBackoffMs: random.pick([0, 500]),
      maxBackoffMs: 3000,
      maxRunMs: random.pick([2000, 3_600_000]),
      keepResultsMs: random.pick([3000, 3_600_000, 7_200_000]),
      maxResults: random.pick(mayLift ? [1, 5, null] : [1, 5]),
      maxFailed: random.pick(mayLift ? [1, 5, null] : [1, 5]),
      concurrency: random.pick([null, 1, 2]),
      rate: random.pick([null, { jobs: 2, perMs: 2000 }]),
      paused: random.chance(0.15),
    }
    return { op: 'configure', queue, settings }
  }

  #schedule(name: string, queue: string): TableCommand {
    const random = this.#random
    const job = random.chance(0.4) ? { queue, ...random.pick([{}, { name, unique: 'k' }]) } : null
    const timing = random.pick<Timing>([
      { kind: 'every', everyMs: job === null ? 700 : 4000 },
      { kind: 'every', everyMs: 4000 },
      { kind: 'cron', cron: '*/5 * * * * *', timezone: 'UTC' },
      { kind: 'at', atMs: Math.max(this.#stage.model.now.timestampMs + random.pick([-90_000, -5000, 4000]), 1) },
    ])
    return {
      op: 'schedule',
      name,
      timing,
      missed: random.pick(['run-once', 'skip']),
      job,
      json: this.#applicationCommand(),
    }
  }
}

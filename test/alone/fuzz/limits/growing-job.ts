// One job that grows to a limit of its meta or its waits, and is then pushed against that limit by random changes:
// updates, messages, finishes and replacing adds, in one transaction or in several.

import assert from 'node:assert/strict'
import { since } from '../../../../src/common/cluster-version.ts'
import { maxAwaitedMessages, maxStepNameLength, maxWaits, prefixes } from '../../../../src/common/workflow.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { hasStarted, type Job } from '../../../../src/server/store/jobs/job.ts'
import { loadOf } from './census.ts'
import { type Change, JobLoad, type Wait } from './job-load.ts'
import { characters, jsonBytesOf, textOfJsonBytes, textOfLength, times } from './texts.ts'
import { batch, type Expected, type Trial, transaction, worker } from './trial.ts'

/** What grows. `waitBytes` are the bytes of the job too, but the names in its waits bring most of them. */
export type Growth = 'entries' | 'bytes' | 'waits' | 'waitBytes'

const queue = 'q'
const id = 'a'
/** A large MAX_COMMAND_BYTES fills a job with few requests. */
const maxCommandBytes = 8 * 1024 * 1024
const bodyBudgetBytes = 0.9 * maxCommandBytes
const limitOf = { entries: limits.metaEntries, bytes: limits.metaBytes, waits: maxWaits, waitBytes: limits.metaBytes }
/** Each check of a job with a full meta takes a good part of a second. */
const roundsOf = { entries: 3, bytes: 4, waits: 20, waitBytes: 2 }

export async function pushJob(trial: Trial, growth: Growth): Promise<void> {
  await trial.start({ maxCommandBytes })
  const job = new GrowingJob(trial, growth)
  await job.fill()
  for (let round = 0; round < roundsOf[growth]; round++) await job.push()
  await job.end()
}

/** Under the old rules, a job can pass its limits. After the upgrade it must still shrink, finish and be deleted. */
export async function inheritJob(trial: Trial, growth: Growth): Promise<void> {
  await trial.start({ maxCommandBytes, version: since.resultLimits - 1 })
  const job = new GrowingJob(trial, growth)
  await job.fill()
  const rounds = growth === 'waits' ? 3 * roundsOf.waits : 3
  for (let round = 0; round < rounds && !job.isFarPast; round++) await job.push()
  await job.start()
  await trial.upgrade()
  await job.shrink()
  await job.end()
}

class GrowingJob {
  readonly #trial: Trial
  readonly #growth: Growth
  /** Of most names and values. */
  readonly #character: string
  /** Of most entries. The store and the status look closely at some kinds of records. */
  readonly #prefix: string
  /** Whether a worker has taken the job before the pushes. Otherwise an add can replace it. */
  readonly #runs: boolean

  constructor(trial: Trial, growth: Growth) {
    const { random } = trial
    this.#trial = trial
    this.#growth = growth
    this.#character = random.pick(characters)
    this.#prefix = random.pick([prefixes.tries, prefixes.message, random.pick(['', ...Object.values(prefixes)])])
    this.#runs = this.#growsByWaits || random.chance(0.75)
  }

  /** A stored job may have waits that take twice the limit of bytes, and its row must still load. */
  get isFarPast(): boolean {
    const load = loadOf(this.#job)
    return this.#growth === 'waitBytes' ? load.leastBytes > 2 * limits.metaBytes : isPast(load)
  }

  get #job(): Job {
    return this.#trial.store.queues.get(queue)?.jobs.get(id) ?? assert.fail('The job is gone')
  }

  get #growsByWaits(): boolean {
    return this.#growth === 'waits' || this.#growth === 'waitBytes'
  }

  get #countsBytes(): boolean {
    return this.#growth === 'bytes' || this.#growth === 'waitBytes'
  }

  /** Adds the job, and brings it near its limit. */
  async fill(): Promise<void> {
    const { random } = this.#trial
    await this.#trial.send(transaction([{ addJob: queue, id, data: 0, unique: id, attempts: 1000 }]), 'accepted')
    const limit = limitOf[this.#growth]
    // With more room, changes that fit one by one take the job further past the limit under the old rules.
    const room = random.pick(this.#trial.limitsResults ? [2, 10, limit / 50, limit / 50] : [limit / 50])
    const goal = limit - Math.ceil(room) * (this.#countsBytes ? 2 : 1)
    // Some of the last bytes may be too few for another entry or wait.
    const nearEnough = goal - { entries: 0, waits: 0, bytes: 5000, waitBytes: 200_000 }[this.#growth]
    while (this.#sizeOf(loadOf(this.#job), 'most') < nearEnough) {
      if (this.#growsByWaits) await this.start()
      const changes = this.#grow(goal, { bound: 'most', isFilling: true })
      if (!(await this.#trial.send(transaction(changes), this.#expect(changes)))) break
    }
  }

  /** One random step at the limit. */
  async push(): Promise<void> {
    const trial = this.#trial
    const { random } = trial
    if (this.#runs) await this.start()
    if (random.chance(0.4)) await this.#send([{ updateJob: id, queue, ...this.#stir() }])
    const limit = limitOf[this.#growth]
    // The old rules let a job grow far in one step.
    const goesFar = random.chance(trial.limitsResults || this.#growth === 'waits' ? 0.2 : 0.8)
    const goal = limit + (goesFar ? Math.round(1.1 * limit) : random.pick([0, 0, 1, 1, 2]))
    const changes = this.#grow(goal, { bound: goal > limit ? 'least' : 'most', isFilling: false })
    const way = random.pick(['together', 'together', 'together', 'together', 'batch', 'apart'])
    if (way === 'batch' && changes.length > 1) await trial.send(batch(changes.map((one) => [one])), 'either')
    else if (way === 'apart' && changes.length <= 3) for (const one of changes) await this.#send([one])
    else await this.#send(changes)
    if (this.#job.state === 'delayed' && random.chance(0.3)) await trial.pass(random.pick([1, 60_000]))
  }

  async shrink(): Promise<void> {
    const deleteMeta = [...loadOf(this.#job).entries.keys()].slice(-1)
    await this.#trial.send(transaction([{ updateJob: id, queue, deleteMeta }]), 'accepted')
  }

  /** However full the job is, its waits can end, and it can finish and be deleted. */
  async end(): Promise<void> {
    const trial = this.#trial
    const { random } = trial
    if (random.chance(0.5)) await trial.pass(limits.durationMs)
    await this.start()
    // New data marks the messages that were read, which takes room.
    if (random.chance(0.2)) {
      const own = [{ job: id, queue, token: this.#job.runs.token }]
      const then = [{ updateJob: id, queue, data: 1 }]
      await trial.send({ to: 'POST /v1/transactions', body: { if: own, then } }, 'either')
    }
    const outcome = random.pick([{ result: 1 }, { error: 'e' }, { error: 'e', retryIn: 'never' }, { release: true }])
    const deleteMeta = random.chance(0.5) ? [...loadOf(this.#job).entries.keys()].slice(0, 1) : undefined
    const finish = { finishJob: id, queue, token: this.#job.runs.token, ...outcome, deleteMeta }
    await trial.send(transaction([finish]), 'accepted')
    await trial.send(transaction([{ deleteJob: id, queue }]), 'accepted')
    assert.equal(trial.store.queues.get(queue)?.jobs.get(id), undefined)
  }

  /** "Run now" ends the earliest wait. */
  async start(): Promise<void> {
    if (this.#job.state === 'running') return
    const wake = this.#job.state === 'delayed' ? [{ updateJob: id, queue, delay: '0s' }] : []
    await this.#trial.send(transaction([...wake, { takeJobs: queue, session: worker, count: 1 }]), 'accepted')
    assert.equal(this.#job.state, 'running')
  }

  #send(changes: readonly Change[]): Promise<boolean> {
    return this.#trial.send(transaction(changes), this.#expect(changes))
  }

  /** The store may refuse a transaction that passes a limit only between two of its changes. */
  #expect(changes: readonly Change[]): Expected {
    if (!this.#trial.limitsResults) return 'either'
    const load = loadOf(this.#job).copy()
    const alwaysFits = changes.map((change) => fits(load.apply(change, this.#trial.nowMs))).every(Boolean)
    if (alwaysFits) return 'accepted'
    return isPast(load) ? 'refused' : 'either'
  }

  #sizeOf(load: JobLoad, bound: 'least' | 'most'): number {
    if (this.#growth === 'waits') return load.waits.size
    if (this.#growth === 'entries') return bound === 'most' ? load.mostEntries : load.entries.size
    return bound === 'most' ? load.mostBytes : load.leastBytes
  }

  /** Changes that bring the job to the goal, or as near to it as one request can. */
  #grow(goal: number, { bound, isFilling }: { bound: 'least' | 'most'; isFilling: boolean }): readonly Change[] {
    const { random, nowMs } = this.#trial
    const load = loadOf(this.#job).copy()
    const missing = () => goal - this.#sizeOf(load, bound)
    const changes: Change[] = []
    let leftBytes = bodyBudgetBytes
    const add = (change: Change, at = changes.length) => {
      changes.splice(at, 0, change)
      load.apply(change, nowMs)
      leftBytes -= jsonBytesOf(change)
    }
    const stir = () => (!isFilling && random.chance(0.5) ? this.#stir() : {})

    const { state, runs } = this.#job
    if (!hasStarted(this.#job) && !isFilling && random.chance(0.4))
      add({ addJob: queue, data: 1, unique: id, replace: true, meta: { [this.#newName()]: 0 } })
    if (!isFilling && random.chance(0.3)) add({ updateJob: id, queue, ...this.#stir() })
    const finishes = state === 'running' && (this.#growsByWaits || (!isFilling && random.chance(0.4)))
    if (finishes) {
      const finish = { finishJob: id, queue, token: runs.token, ...stir() }
      load.apply({ ...finish, waits: [] }, nowMs)
      const waits = this.#newWaits(missing(), leftBytes)
      add({ ...finish, ...(this.#growsByWaits || random.chance(0.6) ? { waits } : { release: true }) })
    }
    // Pieces of the size of the room fit one by one, and pass the limit together.
    const room = Math.max(limitOf[this.#growth] - this.#sizeOf(load, 'most'), 1)
    const piece = isFilling ? missing() : random.pick([missing(), room, room, Math.ceil(missing() / 3)])
    const isTopped = !this.#growsByWaits || (this.#countsBytes && !isFilling && missing() < 200_000)
    while (isTopped && missing() > 0 && leftBytes > 100_000 && changes.length < limits.changes) {
      const amount = Math.min(piece, missing())
      const change = this.#countsBytes ? this.#ofBytes(Math.min(amount, leftBytes), bound) : this.#ofEntries(amount)
      // A worker may save its last entries with its finish, or before it, or after it.
      const last = changes.at(-1)
      const isSmall = 'meta' in change && Object.keys(change.meta ?? {}).length < limits.patchEntries / 2
      if (last?.finishJob !== undefined && last.meta === undefined && isSmall && random.chance(0.5))
        add({ ...changes.pop(), meta: change.meta ?? {} })
      else add(change, changes.length - Number(last?.finishJob !== undefined && random.chance(0.5)))
    }
    return changes
  }

  /** A few deletions of the newest entries, and records under the names of open waits. */
  #stir(): Pick<Change, 'meta' | 'deleteMeta'> {
    const { random } = this.#trial
    const { entries, waits } = loadOf(this.#job)
    if (entries.size > 0 && (waits.size === 0 || random.chance(0.5)))
      return { deleteMeta: [...entries.keys()].slice(-random.pick([1, 3, limits.patchEntries / 2])) }
    const open = [...waits.values()]
    const recordOf = ({ kind, name }: Wait) => (kind === 'sleep' ? prefixes.success : this.#prefix) + name
    const names = open.length === 0 ? [this.#newName()] : times(3, () => recordOf(random.pick(open)))
    return { meta: Object.fromEntries(names.map((name) => [name, {}])) }
  }

  /** At least one. */
  #newWaits(missing: number, leftBytes: number): readonly Wait[] {
    const trial = this.#trial
    const { random } = trial
    const longName = () => textOfLength(this.#character, maxStepNameLength, `${trial.newName()}.`)
    const newWait = (): Wait => {
      const duration = random.pick(['1h', '1h', '1d', `${1 + random.integer(3_600_000)}ms`])
      if (this.#growth === 'waitBytes')
        return { kind: 'message', name: longName(), for: duration, messages: times(maxAwaitedMessages, longName) }
      const name = random.chance(0.02) ? longName() : trial.newName()
      return { kind: random.pick(['sleep', 'sleep', 'message', 'backoff']), name, for: duration }
    }
    const first = newWait()
    const costBytes = new JobLoad().apply({ waits: [first] }, 0).mostBytes
    const counts = {
      entries: Math.min(missing, random.pick([1, 5, maxWaits / 2])),
      bytes: random.pick([1, 5]),
      waits: missing,
      waitBytes: Math.floor(Math.min(missing / costBytes, leftBytes / jsonBytesOf(first))),
    }
    return [first, ...times(Math.max(Math.min(counts[this.#growth], maxWaits) - 1, 0), newWait)]
  }

  #ofEntries(count: number): Change {
    const { random } = this.#trial
    if (count === 1 && random.chance(0.5)) return { sendMessage: id, queue, name: this.#trial.newName(), value: 0 }
    const names = times(Math.min(count, limits.patchEntries), () => this.#newName())
    return { updateJob: id, queue, meta: Object.fromEntries(names.map((name) => [name, 0])) }
  }

  /** One entry that takes this many bytes, if it can be that small. */
  #ofBytes(sizeBytes: number, bound: 'least' | 'most'): Change {
    const { random, nowMs } = this.#trial
    const name = textOfLength(this.#character, random.pick([10, maxStepNameLength]), `${this.#trial.newName()}.`)
    const isMessage = random.chance(0.3)
    const withValue = (value: string): Change =>
      isMessage
        ? { sendMessage: id, queue, name, value }
        : { updateJob: id, queue, meta: { [this.#prefix + name]: value } }
    const costOf = (value: string) =>
      this.#sizeOf(new JobLoad().apply(withValue(value), nowMs), bound) - this.#sizeOf(new JobLoad(), bound)
    const valueBytes = Math.max(Math.floor(sizeBytes) - costOf(''), 0)
    const value = textOfJsonBytes(this.#character, valueBytes)
    // One wide character doubles the memory of the others, so such a value may miss the size.
    return withValue(costOf(value) <= sizeBytes ? value : 'x'.repeat(valueBytes))
  }

  #newName(): string {
    return this.#prefix + this.#trial.newName() + this.#character
  }
}

function fits({ mostEntries, mostBytes, waits }: JobLoad): boolean {
  return mostEntries <= limits.metaEntries && mostBytes <= limits.metaBytes && waits.size <= maxWaits
}

function isPast({ entries, leastBytes, waits }: JobLoad): boolean {
  return entries.size > limits.metaEntries || leastBytes > limits.metaBytes || waits.size > maxWaits
}

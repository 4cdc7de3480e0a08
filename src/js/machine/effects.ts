// What one command asks for through its context. Timers and jobs take effect only when the command has returned.

import { createHash } from 'node:crypto'
import { types } from 'node:util'
import { crc32 } from 'node:zlib'
import { machineLimits } from '../../common/machine-limits.ts'
import { type Duration, millisecondsOf } from '../client/changes.ts'
import { unroundedJson } from '../client/exact-json.ts'
import type { Contents } from './contents.ts'
import { jobTextOf } from './job-text.ts'
import { type DraftOwner, throwLateUse } from './late-use.ts'
import { Outbox } from './outbox.ts'
import type { OverdueTimers } from './overdue-timers.ts'
import type { Rules } from './rules.ts'
import type { Timer } from './timers.ts'
import type { CommandContext, MachineJobOptions } from './types.ts'
import { refuseNonJson, shortText } from './values.ts'

type Effect =
  | { readonly kind: 'set'; readonly timer: Timer }
  | { readonly kind: 'clear'; readonly name: string }
  | { readonly kind: 'job'; readonly queue: string; readonly text: string }

const maxDelayMs = 10 * 366 * 24 * 60 * 60 * 1000

export interface AddedJobObserver {
  addedJob(queue: string): void
}

export class Effects {
  /** The queue whose outbox has refused a job of this command, but will have room for it later. */
  fullQueue: string | null = null
  readonly #rules: Rules
  readonly #contents: Contents
  readonly #nowMs: number
  readonly #overdue: OverdueTimers | null
  readonly #list: Effect[] = []
  /** What this command adds to each outbox. */
  #added: Map<string, { jobs: number; bytes: number }> | null = null
  #isOver = false
  #owner: DraftOwner | undefined

  constructor(rules: Rules, contents: Contents, nowMs: number, overdue: OverdueTimers | null = null) {
    this.#overdue = overdue
    this.#rules = rules
    this.#contents = contents
    this.#nowMs = nowMs
  }

  /** Calls the function of a command or an upgrade with its context. */
  during(run: (context: CommandContext) => unknown, owner?: DraftOwner): unknown {
    this.#owner = owner
    try {
      const returned = run({
        now: this.#nowMs,
        version: this.#contents.version,
        random: () => this.#random(),
        setTimer: (name, when, command, ...[args]: unknown[]) => this.#setTimer(name, when, command, args),
        clearTimer: (name) => this.#clearTimer(name),
        addJob: (queue, data, options) => this.#addJob(queue, data, options),
      })
      if (typeof returned !== 'object' || !types.isPromise(returned)) return returned
      returned.catch(() => {})
      throw new TypeError('Commands and upgrades must not return a promise. Do slow work in a job with addJob.')
    } finally {
      this.#isOver = true
    }
  }

  /** Sets the timers, and adds the jobs. Returns `hash`, continued with all of them. */
  commit(hash: number, observer: AddedJobObserver): number {
    const { timers, outboxes, firstCount } = this.#contents
    for (const effect of this.#list) {
      if (effect.kind === 'set') timers.set(effect.timer)
      else if (effect.kind === 'clear') timers.clear(effect.name)
      else {
        const outbox = outboxes.getOrInsertComputed(effect.queue, () => new Outbox({ count: firstCount, hash: 0 }))
        outbox.add(effect.text)
        observer.addedJob(effect.queue)
      }
    }
    return this.#list.length === 0 ? hash : crc32(JSON.stringify(this.#list), hash)
  }

  /** The index of the command would not do as a seed, because `recover` changes it. */
  #random(): number {
    this.#refuseLate('random')
    const seed = `${this.#nowMs}/${this.#contents.draws++}`
    return createHash('sha256').update(seed).digest().readUIntBE(0, 6) / 2 ** 48
  }

  #setTimer(name: unknown, when: Duration | Date, run: unknown, args: unknown): void {
    this.#refuseLate('setTimer')
    refuseName('set', name)
    const attempt = `set the timer ${shortText(name)}`
    const command = this.#nameOf(run)
    if (command === null)
      throw new TypeError(
        `Cannot ${attempt}: give a command of this machine as the third argument, such as this.release.`,
      )
    if (!this.#contents.names.has(command))
      throw new TypeError(
        `Cannot ${attempt}: version ${this.#contents.version} has no command ${command}. ` +
          'Raise `version`, and set this timer only under the new one.',
      )
    const atMs = types.isDate(when) ? when.getTime() : this.#nowMs + delayOf(attempt, when)
    if (!Number.isFinite(atMs)) throw new TypeError(`Cannot ${attempt}: its time is not valid.`)
    refuseNonJson(args, attempt, 'args')
    const dueMs = atMs >= this.#nowMs || this.#overdue?.admits(name, atMs) ? atMs : this.#nowMs
    const timer = { name, dueMs, command, args: unroundedJson.stringify(args) ?? '' }
    this.#list.push({ kind: 'set', timer })
  }

  #nameOf(run: unknown): string | null {
    for (const [name, command] of this.#rules.commands) if (command === run) return name
    return null
  }

  #clearTimer(name: unknown): void {
    this.#refuseLate('clearTimer')
    refuseName('clear', name)
    this.#list.push({ kind: 'clear', name })
  }

  #addJob(queue: string, data: unknown, options: MachineJobOptions | undefined): void {
    this.#refuseLate('addJob')
    const text = jobTextOf(queue, data, options, this.#nowMs)
    const { outboxes } = this.#contents
    const outbox = outboxes.get(queue)
    this.#added ??= new Map()
    const before = this.#added.get(queue) ?? { jobs: outbox?.jobs.length ?? 0, bytes: outbox?.sizeBytes ?? 0 }
    const after = { jobs: before.jobs + 1, bytes: before.bytes + Buffer.byteLength(text) }
    if (after.jobs > machineLimits.outboxJobs || after.bytes > machineLimits.outboxBytes) {
      if (outbox !== undefined && outbox.jobs.length > 0) this.fullQueue = queue
      throw new RangeError(
        `Cannot add a job to ${queue}: its outbox is full, with ${before.jobs} jobs and ${before.bytes} bytes. ` +
          '`onError` of the instances says why the queue takes no jobs.',
      )
    }
    if (outbox === undefined && new Set([...outboxes.keys(), ...this.#added.keys(), queue]).size > machineLimits.queues)
      throw new RangeError(`Cannot add a job to ${queue}: a machine has at most ${machineLimits.queues} queues.`)
    this.#added.set(queue, after)
    this.#list.push({ kind: 'job', queue, text })
  }

  #refuseLate(call: string): void {
    if (this.#isOver) throwLateUse(this.#owner, `call ${call}`, 'Commands are synchronous')
  }
}

/** A time such as `now + 1000` would otherwise count as a duration of decades, and the timer would never run. */
function delayOf(attempt: string, when: Duration): number {
  const isTime = typeof when === 'number' ? when > maxDelayMs : /^\d{4}-/.test(when)
  if (!isTime) return Math.ceil(millisecondsOf(attempt, when))
  throw new TypeError(`Cannot ${attempt} for ${shortText(when)}: give a duration, or a time as new Date(…).`)
}

function refuseName(verb: string, name: unknown): asserts name is string {
  if (typeof name !== 'string' || name === '')
    throw new TypeError(`Cannot ${verb} the timer ${shortText(name)}: give a text as its name.`)
}

// One instance of a machine: its replica behind the hooks, and the calls of the application through the client.

import { createHash, randomUUID } from 'node:crypto'
import { types } from 'node:util'
import { defaultTimeoutMs } from '../client/calls/caller.ts'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { reporterOf } from '../client/calls/reports.ts'
import { isTransient } from '../client/calls/retries.ts'
import { deferred, within } from '../client/calls/waiting.ts'
import { type Client, createClient } from '../client/client.ts'
import { nowMs } from '../client/clock.ts'
import { closedError, ownError, SidecarError } from '../client/error.ts'
import { createHooks, type Hooks } from '../client/hooks.ts'
import { Alarm } from './alarm.ts'
import { Chore, idle } from './chore.ts'
import type { Contents } from './contents.ts'
import { addressOf } from './hooks-address.ts'
import { JobMover } from './job-mover.ts'
import { beginOf, callError, type LogResult, messageOf, tick, timerError, upgradeOf } from './log-commands.ts'
import type { MachineParts } from './parts.ts'
import { takePortions } from './portions.ts'
import { Replica } from './replica.ts'
import type { Rules } from './rules.ts'
import type { CommandOptions, ReadOptions, StartOptions } from './types.ts'
import { refuseNonJson } from './values.ts'

const clientOptions = { url: true, token: true, fetch: true, retryUnreachable: true, label: true, pings: true }
const startOptions = { port: true, host: true, secret: true, maxBodyBytes: true, onError: true, ...clientOptions }
export const readOptions = { timeoutMs: true, signal: true }
export const commandOptions = { key: true, traceparent: true, ...readOptions }
/** More errors than these are not kept for the calls that wait. Such a call rejects without the cause. */
const maxKeptErrors = 10_000
const askForVersionMs = 500

export type Look = (state: object, about: { readonly version: number }) => unknown

export class Running {
  readonly #rules: Rules
  readonly #replica: Replica
  readonly #client: Client
  readonly #hooks: Hooks
  readonly #parts: MachineParts
  readonly #alarm: Alarm
  readonly #movers = new Map<string, JobMover>()
  readonly #upgrader: Chore
  #isLeader = false
  /** The command that is being applied. */
  #index = 0
  /** What commands threw while calls were in progress, by index. */
  readonly #thrown = new Map<number, { readonly error: unknown }>()
  #calls = 0
  #beginning: Promise<true> | null = null
  /** Without it, a sidecar that delivers no commands would log the initial state again at each attempt. */
  readonly #beginKey = randomUUID()
  #closing: { readonly callsEnded: () => void; readonly done: Promise<void> } | null = null

  static async start(rules: Rules, given?: StartOptions): Promise<Running> {
    const options = refuseUnknown('start', given, startOptions)
    const { port, host } = addressOf(options)
    const running = new Running(rules, options)
    await running.#hooks.listen(port, host).catch(async (cause: unknown) => {
      await running.close()
      const remedy = 'The hooks need a port of their own: name a free one in APP_URL of the sidecar'
      throw new Error(`Cannot start the machine: ${messageOf(cause)}. ${remedy}.`, { cause })
    })
    running.#upgrader.runIn(0)
    return running
  }

  private constructor(rules: Rules, options: StartOptions) {
    const { port, host, secret, maxBodyBytes, onError, ...forClient } = options
    const report = reporterOf(onError)
    this.#rules = rules
    this.#replica = new Replica(rules, {
      ran: (command, timer, thrown) => {
        if (thrown !== null) this.#failed(command, timer, thrown)
      },
      addedJob: (queue) => this.#wakeMover(queue),
    })
    // The default of the client would turn a large number in a result into a bigint.
    this.#client = createClient({ ...forClient, json: JSON, onError: report })
    this.#parts = { client: this.#client, replica: this.#replica, isLeader: () => this.#isLeader, report }
    this.#alarm = new Alarm(this.#parts)
    this.#upgrader = new Chore(() => this.#upgradeWhenInForce(), report)
    this.#hooks = createHooks({
      version: rules.version,
      deterministic: true,
      json: { parse: JSON.parse, stringify: String },
      apply: (command, { index, timestampMs, version }) => {
        this.#index = index
        const resultText = this.#replica.apply(command, timestampMs, version)
        this.#alarm.applied(timestampMs)
        return resultText
      },
      snapshot: async () => {
        const parts: Buffer[] = []
        await takePortions(this.#replica.write(), (text) => parts.push(Buffer.from(text)))
        return parts.values()
      },
      digest: async () => {
        const hash = createHash('sha256')
        await takePortions(this.#replica.write(), (text) => hash.update(text))
        return hash.digest('hex')
      },
      restore: async (snapshot) => {
        this.#replica.restore(await snapshot.bytes())
        this.#planWork()
      },
      leadership: ({ event }) => {
        this.#isLeader = event === 'acquired'
        this.#planWork()
      },
      onError: report,
      ...(secret !== undefined && { secret }),
      ...(maxBodyBytes !== undefined && { maxBodyBytes }),
    })
  }

  async call(name: string, args: unknown, options?: CommandOptions): Promise<unknown> {
    this.#enter()
    try {
      if (options !== undefined) refuseUnknown(name, options, commandOptions)
      refuseNonJson(args, `call ${name}`, 'args')
      let command = { call: name, args }
      if (this.#beginning !== null || !this.#replica.contents?.names.has(name)) {
        command = structuredClone(command)
        await this.#awaitCommand(name, limitsOf(options))
      }
      const { result, index, term } = await this.#client.propose<LogResult>(command, options)
      if (result.error === undefined) return result.value
      throw callError(name, result.error, this.#thrown.get(index), { index, term })
    } finally {
      this.#leave()
    }
  }

  async read(look: Look, options?: ReadOptions): Promise<unknown> {
    this.#enter()
    try {
      refuseUnknown('read', options, readOptions)
      if (this.#replica.contents === null) await this.#awaitBeginning(options)
      await this.#client.barrier(options)
      if (this.#alarm.isDue) {
        await this.#client.propose(tick, options)
        // With several addresses, another node may have answered.
        await this.#client.barrier(options)
      }
      return lookAt(this.#replica.contents as Contents, look)
    } finally {
      this.#leave()
    }
  }

  close(): Promise<void> {
    if (this.#closing !== null) return this.#closing.done
    const { promise: callsEnded, resolve } = deferred()
    const done = callsEnded.then(async () => {
      for (const chore of [this.#alarm, this.#upgrader, ...this.#movers.values()]) chore.stop()
      await Promise.all([this.#client.close(), this.#hooks.close()])
    })
    this.#closing = { callsEnded: resolve, done }
    if (this.#calls === 0) resolve()
    return done
  }

  #enter(): void {
    if (this.#closing !== null) throw closedError()
    this.#calls++
  }

  #leave(): void {
    if (--this.#calls > 0) return
    if (this.#thrown.size > 0) this.#thrown.clear()
    this.#closing?.callsEnded()
  }

  #failed(command: string, timer: string | null, thrown: { readonly error: unknown }): void {
    if (timer !== null) this.#parts.report(timerError(command, timer, thrown.error))
    else if (this.#calls > 0) {
      this.#thrown.set(this.#index, thrown)
      if (this.#thrown.size > maxKeptErrors) this.#thrown.delete(this.#thrown.keys().next().value as number)
    }
  }

  #planWork(): void {
    this.#alarm.plan()
    this.#upgrader.runIn(0)
    for (const queue of this.#replica.contents?.outboxes.keys() ?? []) this.#wakeMover(queue)
  }

  #wakeMover(queue: string): void {
    if (this.#closing !== null) return
    const mover = this.#movers.get(queue) ?? new JobMover(this.#parts, queue)
    this.#movers.set(queue, mover)
    mover.wake()
  }

  /** A command that is new in this release waits for its version. The sidecar names the members that hold it back. */
  async #awaitCommand(name: string, limits: ReadOptions): Promise<void> {
    await this.#awaitBeginning(limits)
    const { names, version } = this.#replica.contents as Contents
    if (names.has(name) || version >= this.#rules.version) return
    await this.#client.propose(upgradeOf(this.#rules), { ...limits, version: this.#rules.version }).catch(notProposed)
  }

  async #awaitBeginning({ timeoutMs = defaultTimeoutMs, signal }: ReadOptions = {}): Promise<void> {
    if (this.#beginning === null && this.#replica.contents !== null) return
    const [isShared, deadlineMs] = [this.#beginning !== null, nowMs() + timeoutMs]
    this.#beginning ??= this.#begin({ timeoutMs }).finally(() => {
      this.#beginning = null
    })
    try {
      if (await within(this.#beginning, timeoutMs, signal)) return
    } catch (error) {
      // The attempt of another call has ended at that call's deadline, and this one has time left.
      if (!isShared || !(error instanceof SidecarError) || !isTransient(error)) notProposed(error)
      return await this.#awaitBeginning({
        timeoutMs: Math.max(Math.round(deadlineMs - nowMs()), 1),
        ...(signal && { signal }),
      })
    }
    const message = `The sidecar has not filled the state within ${timeoutMs} ms. Run "raft-sidecar status" to see why.`
    notProposed(ownError('no-answer', message))
  }

  /** Waits for the state, and gives a new cluster its first command. */
  async #begin(limits: ReadOptions): Promise<true> {
    await this.#client.barrier(limits)
    if (this.#replica.contents !== null) return true
    await this.#client.propose(beginOf(this.#rules), { ...limits, key: this.#beginKey }).catch((error: unknown) => {
      if (!(error instanceof SidecarError) || error.status !== 413) throw error
      const message = `Cannot begin the machine: its initial state is too large. Add the data with commands instead. ${error.message}`
      throw new SidecarError(message, { ...error, cause: error })
    })
    await this.#client.barrier(limits)
    if (this.#replica.contents !== null) return true
    throw ownError(
      'no-delivery',
      'The sidecar delivers no commands to this process. Set its APP_URL to the port on which the machine listens, ' +
        'or give "raft-sidecar dev" the option --hooks.',
    )
  }

  /** It asks instead of waiting for a command, because an idle cluster delivers none. */
  async #upgradeWhenInForce(): Promise<number> {
    const { version } = this.#rules
    const isBehind = () => (this.#replica.contents?.version ?? 0) < version
    await this.#awaitBeginning()
    if (!isBehind()) return idle
    const { machine } = await this.#client.status()
    if ((machine?.version ?? 1) < version) return askForVersionMs
    // A replay may still come to the upgrade.
    await this.#client.barrier()
    if (isBehind()) await this.#client.propose(upgradeOf(this.#rules), { version })
    return askForVersionMs
  }
}

/** The caller gets a copy, so that it cannot change the state, and later commands cannot change what it has read. */
export function lookAt({ state, version }: Readonly<Contents>, look: Look): unknown {
  if (typeof look !== 'function') throw new TypeError('Cannot read: give a function, such as (state) => state.count.')
  const value = look(state, { version })
  if (value === null || (typeof value !== 'object' && typeof value !== 'function')) return value
  if (types.isPromise(value)) value.catch(() => {})
  try {
    return structuredClone(value)
  } catch (cause) {
    const remedy = 'Return data, such as [...state.seats.keys()], and not a promise, an iterator or a function'
    throw new TypeError(`Cannot copy what the function of read has returned. ${remedy}.`, { cause })
  }
}

function limitsOf({ key, traceparent, ...limits }: CommandOptions = {}): ReadOptions {
  return limits
}

/** The outcome of the caller's command is known, whatever became of the library's own. */
function notProposed(error: unknown): never {
  if (!(error instanceof SidecarError)) throw error
  throw new SidecarError(error.message, { ...error, outcome: 'not_applied', committed: null, cause: error.cause })
}

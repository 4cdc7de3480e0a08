// One process of a user's program, with the real client. It makes its calls through `call`, which checks that none
// hangs, and that none fails without a reason.

import { isTransient } from '../../../src/js/client/calls/retries.ts'
import { type Client, type JobHandler, SidecarError, type WorkOptions } from '../../../src/js/client/client.ts'
import type { Member } from '../member.ts'
import type { Random } from '../world/random.ts'
import type { Owner } from '../world/world.ts'
import type { Setting } from './setting.ts'

/** An error that the simulated application throws on purpose. */
export class Mishap extends Error {
  override name = 'Mishap'
  override stack = ''
}

export interface CallRules {
  /** Codes of errors that are answers to this call. */
  readonly expects?: readonly string[]
  /** The call's `timeoutMs`. */
  readonly timeoutMs?: number
  /** The client does not repeat this call after every failure, so it may fail early. */
  readonly mayFailEarly?: boolean
}

/** Faults cause these errors, although the client does not retry them. */
const causedByFaults = ['storage-full', 'result-unknown', 'session-ended', 'client-closed', 'compacted']

/** What `onError` may get besides those, and besides errors that pass. */
const reportable = [...causedByFaults, 'lock-lost', 'job-not-found', 'job-passed-on', 'job-cancelled', 'worker-stopped']

/** The longest wait between two attempts of a call: five seconds that a node asks for, and two of jitter. */
const longestBackoffMs = 7000

/** The two seconds that a node without an answer may add, and some reserve. */
const overtimeMs = 5000

/** After its grace period, a worker waits a second for its handlers, and five for its node. One second is reserve. */
const afterGraceMs = 7000

export class Program {
  readonly owner: Owner
  /** The member on whose machine it runs. Null for the operator, which has its own machine and knows all nodes. */
  readonly member: Member | null
  readonly release: number
  readonly random: Random
  isStopping = false
  /** The loops and tasks that must end after the faults, by what they do. */
  readonly tasks = new Set<{ readonly what: string }>()
  readonly #setting: Setting
  readonly #stops = { workers: [] as (() => Promise<void>)[], receivers: [] as (() => Promise<void>)[] }
  readonly #sleepers = new Set<() => void>()
  #client: Client | null = null
  #count = 0
  /** What its node had applied at each look, a second apart. 0 while the node did not run. */
  readonly #nodeIndexes: number[] = Array(11).fill(0)

  constructor(setting: Setting, owner: Owner, member: Member | null, release: number) {
    this.#setting = setting
    this.owner = owner
    this.member = member
    this.release = release
    this.random = setting.world.random(owner.name)
  }

  get raft(): Client {
    if (this.#client === null) throw new Error(`${this.owner.name} has not started`)
    return this.#client
  }

  connect(client: Client): void {
    this.#client = client
  }

  /** True milliseconds. They leave out a suspension of all machines, which no clock notices. */
  get nowMs(): number {
    const { world } = this.#setting
    return world.nowMs * world.pace
  }

  /** The last entry that its node has known for the last 10 seconds in which both have run. It needs `watchNode`. */
  get longKnownIndex(): number {
    return Math.min(...this.#nodeIndexes)
  }

  watchNode(): void {
    const { member } = this
    this.#nodeIndexes.push(member?.owner?.isPaused ? 0 : (member?.node?.store.appliedIndex ?? 0))
    this.#nodeIndexes.shift()
    setTimeout(() => this.watchNode(), 1000).unref()
  }

  /** A text that no other call uses. */
  mark(prefix: string): string {
    return `${prefix}-${this.owner.name}-${++this.#count}`
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        this.#sleepers.delete(wake)
        resolve()
      }
      this.#sleepers.add(wake)
      setTimeout(wake, delayMs)
    })
  }

  /** Ends the steps in progress. Otherwise the client would keep Node's promise hooks on for all later histories. */
  wakeAll(): void {
    for (const wake of [...this.#sleepers]) wake()
  }

  /** Runs a task that must end after the faults. */
  run(what: string, task: () => Promise<unknown>): void {
    const entry = { what }
    this.tasks.add(entry)
    void task().finally(() => this.tasks.delete(entry))
  }

  /** Acts again and again, with random pauses, until the faults end or the program stops. */
  repeat(what: string, everyMs: number, act: () => Promise<unknown>): void {
    this.run(what, () => this.#loop(everyMs, act, () => this.#setting.site.isHealed))
  }

  /** Like `repeat`, but it continues after the faults. */
  keepDoing(everyMs: number, act: () => Promise<unknown>): void {
    void this.#loop(everyMs, act, () => false)
  }

  async #loop(everyMs: number, act: () => Promise<unknown>, isOver: () => boolean): Promise<void> {
    for (;;) {
      await this.sleep(Math.min(this.random.exponential(everyMs), 2 * everyMs))
      if (this.isStopping || isOver()) return
      await act()
    }
  }

  /** Sometimes acts three times: twice at once, and again while those two may still be in progress. */
  overlapping(act: () => Promise<unknown>): Promise<unknown> {
    if (!this.random.chance(0.3)) return act()
    return Promise.all([act(), act(), this.sleep(this.random.exponential(100)).then(() => this.isStopping || act())])
  }

  /** Resolves with the answer, or with an error that a fault may have caused. */
  async call<Answer>(what: string, call: () => Promise<Answer>, rules: CallRules = {}): Promise<Answer | SidecarError> {
    const { expects = [], timeoutMs = 30_000, mayFailEarly = false } = rules
    const startedMs = performance.now()
    const relax = this.within(what, timeoutMs)
    try {
      return await call()
    } catch (error) {
      if (!(error instanceof SidecarError)) throw error
      if (expects.includes(error.code)) return error
      if (!isTransient(error) && !causedByFaults.includes(error.code)) this.#unexplained(what, error)
      const tookMs = performance.now() - startedMs
      if (isTransient(error) && !mayFailEarly && tookMs < timeoutMs - longestBackoffMs)
        this.violated('a call is retried until its deadline', `${what} fails after ${tookMs} ms: ${error}`)
      return error
    } finally {
      relax()
    }
  }

  /** Repeats a call until it succeeds. */
  async insist<Answer>(what: string, call: () => Promise<Answer>): Promise<Answer> {
    for (;;) {
      const answer = await this.call(what, call)
      if (!(answer instanceof SidecarError)) return answer
      await this.sleep(1000)
    }
  }

  /**
   * The returned function must be called within this time. A pause of the process does not count as overtime.
   *
   * `afterPauseMs` replaces the overtime if the process was paused before the time was over. A call needs it if it
   * begins further waits only after the first one, because those cannot run out during the pause.
   */
  within(what: string, timeoutMs: number, afterPauseMs = overtimeMs): () => void {
    const { resumedMs } = this.owner
    const wait = (allowedMs: number, usedMs = 0) => {
      if (usedMs < allowedMs) timer = setTimeout(wait, 500, allowedMs, usedMs + 500)
      else this.violated('no call hangs', `${what} has not ended after ${timeoutMs + allowedMs} ms`)
    }
    let timer = setTimeout(() => wait(this.owner.resumedMs === resumedMs ? overtimeMs : afterPauseMs), timeoutMs)
    return () => clearTimeout(timer)
  }

  /** The client's `onError`. */
  readonly report = (error: unknown): void => {
    this.#setting.world.tell(this.owner.name, `is told ${error}`)
    if (!(error instanceof SidecarError)) {
      if (!this.#setting.isOnPurpose(error)) this.#unexplained('onError', error)
    } else if (!isTransient(error) && !reportable.includes(error.code)) this.#unexplained('onError', error)
  }

  /** Starts a worker that stops with the program. */
  work<Data>(queue: string, handler: JobHandler<Data>, options: WorkOptions<Data>): void {
    const withoutStack: JobHandler<Data> = async (job, context) => {
      try {
        return await handler(job, context)
      } catch (error) {
        // The log would otherwise hold the paths of this machine, and the seed would give another history elsewhere.
        if (error instanceof Error && this.#setting.isOnPurpose(error)) error.stack = ''
        throw error
      }
    }
    const { graceMs = this.random.pick([0, 200, 5000]) } = options
    const worker = this.raft.queue<Data>(queue).work(withoutStack, { ...options, graceMs, stopOnSignals: false })
    this.#stops.workers.push(() => worker.stop())
  }

  /** The receiver of commands closes last, because calls in progress wait for their results. */
  closeLast(close: () => Promise<void>): void {
    this.#stops.receivers.push(close)
  }

  /** Shuts down in the order that the manual gives. Resolves when the process has ended. */
  stop(): Promise<void> {
    const { world } = this.#setting
    if (!this.isStopping) world.soon(this.owner, () => void this.#shutDown())
    this.isStopping = true
    return new Promise((resolve) => this.owner.whenDead(() => world.soon(world.nature, resolve)))
  }

  async #shutDown(): Promise<void> {
    this.#setting.world.tell(this.owner.name, 'shuts down')
    await this.#close('worker.stop', this.#stops.workers, afterGraceMs)
    await this.#close('client.close', [() => this.raft.close()])
    for (const close of this.#stops.receivers) await close()
    this.#setting.world.soon(this.owner, () => this.owner.die())
  }

  async #close(what: string, parts: readonly (() => Promise<void>)[], afterPauseMs?: number): Promise<void> {
    const relax = this.within(what, 11_000, afterPauseMs)
    await Promise.all(parts.map((close) => close()))
    relax()
  }

  violated(invariant: string, message: string): void {
    this.#setting.violated(invariant, `${this.owner.name}: ${message}`)
  }

  #unexplained(what: string, error: unknown): void {
    const text = error instanceof SidecarError ? `${error.code}: ${error.message}` : (error as Error).stack || error
    this.violated('calls fail only for a reason', `${what} gets ${text}`)
  }
}

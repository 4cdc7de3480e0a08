// Test kit for delivery: scripted hooks, stores in memory, and a record of everything that delivery reports.

import type { FatalError } from '../../../src/server/base/errors.ts'
import type { Suspicion, SuspicionStore } from '../../../src/server/delivery/batches/suspects.ts'
import { ApplicationDelivery } from '../../../src/server/delivery/delivery.ts'
import type {
  ApplicationHooks,
  ApplicationState,
  ApplyAnswer,
  HookFailure,
  RestoreOutcome,
} from '../../../src/server/delivery/hooks.ts'
import type { Health, HealthGate } from '../../../src/server/delivery/http/health.ts'
import { type Description, undescribed } from '../../../src/server/delivery/release/machine.ts'
import type { ResultStore } from '../../../src/server/delivery/results.ts'
import { CursorSaver, type CursorStore } from '../../../src/server/delivery/shared/cursor.ts'
import type { Logger } from '../../../src/server/delivery/shared/logger.ts'
import type { DeliveryEvents, KeptResult } from '../../../src/server/node/ports.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { collect, FakeClock, FakeLog, jsonEntry } from '../../tools/delivery/fixtures.ts'

export type Reply = (after: number, commands: readonly Entry[]) => ApplyAnswer

export const take: Reply = (_after, commands) => ({
  type: 'applied',
  results: commands.map(({ index }) => `"r${index}"`),
})

export function failure(kind: HookFailure['kind'], reason: string, retryAfterMs: number | null = null): HookFailure {
  return { type: 'failed', kind, reason, retryAfterMs }
}

export const down = failure('unavailable', 'down')

/** Answers batches from `script`, and applies every batch after that. */
export class ScriptedHooks implements ApplicationHooks {
  readonly script: (Reply | ApplyAnswer)[] = []
  /** Calls in order. Consecutive requests for the position count as one. */
  readonly calls: string[] = []
  /** Position that the application reports. */
  told: number | Error = 0
  inFlight = 0
  mostInFlight = 0
  /** While set, answers to batches wait for `release`. */
  holds = false
  /** While set, the snapshot hooks wait for `release`. */
  holdsSnapshots = false
  /** Answers to the next `snapshot` calls: a state at this position, no hook (null), or a failure. */
  readonly snapshotScript: (number | null | Error)[] = []
  readonly restoreScript: (RestoreOutcome | Error)[] = []
  readonly restored: string[] = []
  /** Number of states that were not read completely. */
  discarded = 0
  description: Description = undescribed
  isReconnected = false
  #position = 0
  readonly #held: (() => void)[] = []

  async position(): Promise<number> {
    if (this.calls.at(-1) !== 'position') this.calls.push('position')
    if (this.told instanceof Error) throw this.told
    return this.told
  }

  async apply(after: number, commands: readonly Entry[]): Promise<ApplyAnswer> {
    this.calls.push(`${after}: ${commands.map(({ index }) => index).join(' ')}`)
    const reply = this.script.shift() ?? take
    const outcome = typeof reply === 'function' ? reply(after, commands) : reply
    if (outcome.type === 'applied') this.moveTo(commands.at(-1)?.index ?? 0)
    this.mostInFlight = Math.max(this.mostInFlight, ++this.inFlight)
    if (this.holds) await new Promise<void>((resolve) => this.#held.push(resolve))
    this.inFlight--
    return outcome
  }

  async digest() {
    this.calls.push('digest')
    return { position: this.#position, digest: `state at ${this.#position}` }
  }

  release(): void {
    this.#held.shift()?.()
  }

  takeCalls(): string[] {
    return this.calls.splice(0)
  }

  /** Moves the application to another position, as a restart or a restore does. */
  moveTo(position: number): void {
    this.#position = position
    this.told = position
  }

  async snapshot(): Promise<ApplicationState | null> {
    this.calls.push('snapshot')
    const next = this.snapshotScript.shift()
    if (this.holdsSnapshots) await new Promise<void>((resolve) => this.#held.push(resolve))
    if (next === null) return null
    if (next instanceof Error) throw next
    const position = next ?? this.#position
    return { position, body: this.#state(position) }
  }

  async restore({ position, body }: ApplicationState): Promise<RestoreOutcome> {
    this.calls.push(`restore ${position}`)
    if (this.holdsSnapshots) await new Promise<void>((resolve) => this.#held.push(resolve))
    const outcome = this.restoreScript.shift() ?? { type: 'restored' }
    if (outcome instanceof Error) throw outcome
    if (outcome.type !== 'restored') return outcome
    this.restored.push((await collect(body)).toString())
    this.moveTo(position)
    return outcome
  }

  #state(position: number): AsyncIterableIterator<Uint8Array> {
    const chunks = [Buffer.from('state at '), Buffer.from(`${position}`)]
    return {
      next: async () => {
        const value = chunks.shift()
        return value === undefined ? { done: true, value } : { done: false, value }
      },
      return: async () => {
        this.discarded++
        return { done: true, value: undefined }
      },
      [Symbol.asyncIterator]() {
        return this
      },
    }
  }

  async close(): Promise<void> {}
}

export class MemoryCursor implements CursorStore {
  saved: number
  readonly saves: number[] = []
  fails = false

  constructor(saved = 0) {
    this.saved = saved
  }

  load(): number {
    return this.saved
  }

  async save(position: number): Promise<void> {
    this.saves.push(position)
    if (this.fails) throw new Error('disk on fire')
    this.saved = position
  }
}

/** A value that survives a restart of the node. */
export class Saved<Value> {
  saved: Value

  constructor(value: Value) {
    this.saved = value
  }

  load(): Value {
    return this.saved
  }

  async save(value: Value): Promise<void> {
    this.saved = value
  }
}

export class MemoryResults implements ResultStore {
  saved: readonly KeptResult[]

  constructor(...saved: readonly KeptResult[]) {
    this.saved = saved
  }

  load(): readonly KeptResult[] {
    return this.saved
  }

  async save(results: readonly KeptResult[]): Promise<void> {
    this.saved = results
  }
}

/** The test says whether the application is healthy. */
export class FakeGate implements HealthGate {
  health: Health = { type: 'unknown', sentence: 'not asked yet' }
  doubts = 0
  #changed: () => void = () => {}

  watch(changed: () => void): void {
    this.#changed = changed
  }

  become(type: Health['type'], sentence = ''): void {
    this.health = type === 'healthy' ? { type } : { type, sentence }
    this.#changed()
  }

  doubt(): void {
    this.doubts++
    this.become('unknown', 'asked again')
  }

  async close(): Promise<void> {}
}

/** Records `kind: message` of every obstacle, and `resumed`. */
export function recordLog(alarms: string[]): Logger {
  const record = (fields: object, message: string) => {
    const { event, kind } = fields as { readonly event: string; readonly kind?: string }
    alarms.push(event.endsWith('-resumed') ? 'resumed' : `${kind ?? event}: ${message}`)
  }
  return { info: record, warn: record }
}

export interface Setup {
  readonly highest?: CursorStore
  readonly results?: ResultStore
  readonly suspicion?: SuspicionStore
  readonly positionHook?: Saved<boolean>
  readonly log?: FakeLog
  readonly clock?: FakeClock
  readonly random?: () => number
  readonly maxBatchCommands?: number
  readonly maxBatchBytes?: number
  readonly gate?: HealthGate
}

export function setUp({ hooks = new ScriptedHooks(), ...setup }: Setup & { readonly hooks?: ScriptedHooks } = {}) {
  return setUpWith(hooks, setup)
}

export function setUpWith<Hooks extends ApplicationHooks>(
  hooks: Hooks,
  {
    highest = new MemoryCursor(),
    results = new MemoryResults(),
    suspicion = new Saved<Suspicion | null>(null),
    positionHook = new Saved(false),
    log = new FakeLog(),
    clock = new FakeClock(),
    random = () => 1,
    gate,
    ...limits
  }: Setup,
): Kit<Hooks> {
  const events: string[] = []
  const alarms: string[] = []
  const fatal: FatalError[] = []
  const refills: number[] = []
  const logger = recordLog(alarms)
  const delivery: ApplicationDelivery = new ApplicationDelivery({
    hooks,
    // With its own clock, the pause between two saves does not appear among the timers that tests compare.
    highest: new CursorSaver(highest, new FakeClock(), logger),
    resultStore: results,
    suspicion,
    positionHook,
    trust: new Saved(0),
    clock,
    random,
    maxBatchCommands: 1000,
    maxBatchBytes: 1024 * 1024,
    ...limits,
    logger,
    gate: gate ?? null,
    replacedStates: {
      async save(index, state) {
        events.push(`saved for repair ${index}: ${await collect(await state())}`)
        return `file-${index}`
      },
    },
    onRefilled: () => refills.push(delivery.appliedIndex),
    onFatal: (error) => fatal.push(error),
  })
  const told: DeliveryEvents = {
    applied: (index, entries, answers) =>
      events.push(
        `${index} [${entries.map((e) => e.index).join(' ')}] ${answers === null ? null : `[${answers.join(',')}]`}`,
      ),
    rewound: (index) => events.push(`rewound ${index}`),
    restored: (index) => events.push(`restored ${index}`),
    resultsLearned: () => events.push('results learned'),
    answered: () => {},
  }
  const start = () => delivery.start(log, told)
  return { hooks, log, clock, events, alarms, fatal, refills, delivery, start }
}

export interface Kit<Hooks> {
  readonly hooks: Hooks
  readonly log: FakeLog
  readonly clock: FakeClock
  /** Events that delivery reports to the node. */
  readonly events: string[]
  /** Logged obstacles, as `recordLog` writes them. */
  readonly alarms: string[]
  readonly fatal: FatalError[]
  /** Applied index each time that the application was refilled. */
  readonly refills: number[]
  readonly delivery: ApplicationDelivery
  readonly start: () => void
}

/** Delivery that has started and applied `count` commands. */
export async function setUpAt(count: number, setup: Setup & { readonly hooks?: ScriptedHooks } = {}) {
  const kit = setUp(setup)
  kit.log.append(...commands(1, count))
  kit.start()
  kit.delivery.commit(count)
  await kit.clock.settle()
  kit.hooks.takeCalls()
  kit.events.length = 0
  return kit
}

export const command = (index: number): Entry => jsonEntry(index, index)
export const commands = (from: number, through: number): Entry[] =>
  Array.from({ length: through - from + 1 }, (_, i) => command(from + i))

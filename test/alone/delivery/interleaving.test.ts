// After any interleaving of commits, failures, restarts, snapshots and compactions, the application has applied its
// commands once and in order.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type {
  ApplicationHooks,
  ApplicationState,
  ApplyOutcome,
  RestoreOutcome,
} from '../../../src/server/delivery/hooks.ts'
import { undescribed } from '../../../src/server/delivery/release/machine.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { decodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { collect, FakeClock, FakeLog, FakeSnapshot, jsonEntry } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { fc } from '../../tools/fast-check.ts'
import { down, type Kit, setUpWith } from './kit.ts'

type Action =
  | { readonly type: 'commit'; readonly entries: number; readonly seed: number }
  /** Runs a few turns of the event loop. */
  | { readonly type: 'turn'; readonly turns: number }
  | { readonly type: 'time'; readonly ms: number }
  /** The next batch fails before or after it is applied, or its last command is rejected. */
  | { readonly type: 'fail'; readonly how: 'before' | 'after' | 'rejected' }
  | { readonly type: 'snapshot' }
  | { readonly type: 'compact' }
  /** The leader sends a snapshot with entries that this node never had. */
  | { readonly type: 'install'; readonly entries: number; readonly seed: number }
  | { readonly type: 'hold'; readonly ahead: number }
  | { readonly type: 'restart'; readonly what: 'node' | 'application' }

const some = (type: 'commit' | 'install') =>
  fc.record({ type: fc.constant(type), entries: fc.integer({ min: 1, max: 20 }), seed: fc.nat() })

const action: fc.Arbitrary<Action> = fc.oneof(
  { weight: 4, arbitrary: some('commit') },
  { weight: 4, arbitrary: fc.record({ type: fc.constant('turn'), turns: fc.integer({ min: 1, max: 4 }) }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant('time'), ms: fc.integer({ min: 1, max: 3000 }) }) },
  {
    weight: 2,
    arbitrary: fc.record({ type: fc.constant('fail'), how: fc.constantFrom('before', 'after', 'rejected') }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant('snapshot') }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('compact') }) },
  { weight: 1, arbitrary: some('install') },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('hold'), ahead: fc.integer({ min: 1, max: 9 }) }) },
  {
    weight: 2,
    arbitrary: fc.record({ type: fc.constant('restart'), what: fc.constantFrom('node', 'application') }),
  },
) as fc.Arbitrary<Action>

/** The state is the list of applied commands, so a repeated, missing or misplaced command shows. */
class ListApplication implements ApplicationHooks {
  readonly description = undescribed
  readonly isReconnected = false
  applied: number[] = []
  readonly failures: ('before' | 'after' | 'rejected')[] = []

  digest(): never {
    assert.fail('This application offers no digest')
  }

  async position(): Promise<number> {
    return this.applied.at(-1) ?? 0
  }

  async apply(after: number, commands: readonly Entry[]): Promise<ApplyOutcome> {
    const position = this.applied.at(-1) ?? 0
    if (after !== position) return { type: 'elsewhere', position }
    const failure = this.failures.shift()
    if (failure === 'before') return down
    if (failure === 'rejected') return { type: 'rejected', index: commands.at(-1)?.index ?? 0, reason: 'not now' }
    this.applied.push(...commands.map(({ index }) => index))
    return failure === 'after' ? down : { type: 'applied', results: commands.map(({ index }) => `${index}`) }
  }

  async snapshot(): Promise<ApplicationState> {
    const state = Buffer.from(JSON.stringify(this.applied))
    const body = (async function* () {
      yield state
    })()
    return { position: this.applied.at(-1) ?? 0, body }
  }

  async restore({ body }: ApplicationState): Promise<RestoreOutcome> {
    this.applied = JSON.parse((await collect(body)).toString())
    return { type: 'restored' }
  }

  async close(): Promise<void> {}
}

/** One node and its application. The log and the newest snapshot survive a restart of the node. */
class Run {
  readonly clock = new FakeClock()
  readonly log = new FakeLog()
  readonly application = new ListApplication()
  readonly snapshots: Promise<void>[] = []
  #kit: Kit<ListApplication> | null = null

  constructor(asynchronous: boolean) {
    this.log.asynchronous = asynchronous
    this.restart()
  }

  get delivery() {
    return (this.#kit ?? assert.fail()).delivery
  }

  restart(): void {
    void this.#kit?.delivery.close()
    const { clock, log } = this
    const kit = setUpWith(this.application, { clock, log, maxBatchCommands: 7, random: () => 0.5 })
    this.#kit = kit
    kit.start()
    kit.delivery.commit(this.log.entries.length)
  }

  append(entries: number, seed: number): void {
    for (let i = 0; i < entries; i++) {
      const index = this.log.entries.length + 1
      const number = (index * 7919 + seed) % 1_000_003
      this.log.append(number % 5 === 0 ? entry({ term: 3, index, kind: 'store' }) : jsonEntry(index, index))
      if (number % 11 === 0) this.log.skipped.add(index)
    }
  }

  /** Commands that an application has applied when it is at `through`. */
  expected(through: number): number[] {
    const isDelivered = ({ kind, index }: Entry) => kind === 'json' && !this.log.isSkipped(index)
    return this.log.entries.slice(0, through).flatMap((each) => (isDelivered(each) ? [each.index] : []))
  }

  async perform(step: Action): Promise<void> {
    switch (step.type) {
      case 'commit':
        this.append(step.entries, step.seed)
        this.delivery.commit(this.log.entries.length)
        break
      case 'turn':
        for (let i = 0; i < step.turns; i++) {
          await this.clock.microtasks()
          this.clock.turn()
        }
        break
      case 'time':
        await this.clock.advance(step.ms)
        break
      case 'fail':
        this.application.failures.push(step.how)
        break
      case 'snapshot':
        this.snapshots.push(this.snapshot())
        break
      case 'compact':
        if (this.log.snapshot instanceof FakeSnapshot) this.compact(this.log.snapshot)
        break
      case 'install': {
        this.append(step.entries, step.seed)
        const through = this.log.entries.length
        const state = this.expected(through)
        this.compact(new FakeSnapshot(through, state.at(-1) ?? 0, JSON.stringify(state)))
        this.delivery.installed()
        this.delivery.commit(through)
        break
      }
      case 'hold': {
        // The held index is not in the log yet, because a command that was already delivered cannot be held.
        const index = this.log.entries.length + step.ahead
        this.log.held.add(index)
        this.clock.after(5000, () => {
          this.log.held.delete(index)
          this.delivery.commit(this.log.entries.length)
        })
        break
      }
      case 'restart':
        if (step.what === 'node') this.restart()
        else this.application.applied = []
        break
      default:
        step satisfies never
    }
  }

  async snapshot(): Promise<void> {
    const index = this.log.entries.length
    // Delivery may refuse a snapshot. The test fails only if `snapshotAt` never settles.
    const part = await this.delivery.snapshotAt(index).catch(() => null)
    const decoded = part === null ? null : await decodePart(part)
    if (decoded === null) return
    const state = JSON.parse((await collect(decoded.state.body)).toString())
    assert.deepEqual(state, this.expected(index))
    const newest = this.log.snapshot instanceof FakeSnapshot ? this.log.snapshot.metadata.lastIncluded.index : 0
    if (index > newest) this.log.snapshot = new FakeSnapshot(index, decoded.state.position, JSON.stringify(state))
  }

  compact(snapshot: FakeSnapshot): void {
    this.log.snapshot = snapshot
    this.log.compact(Math.max(snapshot.metadata.lastIncluded.index, this.log.firstIndex - 1))
  }
}

test('the application applies its commands once and in order under any interleaving of events', async () => {
  await fc.assert(
    fc.property(fc.array(action, { minLength: 1, maxLength: 40 }), fc.boolean(), async (actions, asynchronous) => {
      const run = new Run(asynchronous)
      for (const step of actions) await run.perform(step)
      run.application.failures.length = 0
      const through = run.log.entries.length
      run.delivery.commit(through)
      await run.clock.advance(100_000)
      await Promise.all(run.snapshots)
      assert.equal(run.delivery.appliedIndex, through)
      assert.equal(run.delivery.blocked, null)
      assert.deepEqual(run.application.applied, run.expected(through))
    }),
    { numRuns: 300 },
  )
})

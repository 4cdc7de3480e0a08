// Skipping a command that an application rejects: the command is skipped on every node, or on none.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { ProposalError, SkipError } from '../../../../../src/server/base/errors.ts'
import type { AppliedCommand, NewCommand, SkipMode, SkippedCommand } from '../../../../../src/server/node/contract.ts'
import type { PeerMessage } from '../../../../../src/server/node/peer-messages.ts'
import type { SnapshotFile } from '../../../../../src/server/node/ports.ts'
import { Skipping } from '../../../../../src/server/node/writes/skipping.ts'
import type { Entry, NodeId } from '../../../../../src/server/raft/entry.ts'
import { Store, type StoreResult } from '../../../../../src/server/store/store.ts'
import { entry } from '../../../../tools/entries.ts'
import { FakeDelivery, ManualClock } from '../../../../tools/node/fakes.ts'
import { digest, otherOrigin, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { commandOf } from '../../../../tools/store/store-kit.ts'
import { some } from '../../some.ts'
import { type Watched, watch } from '../../watched.ts'

const ids: readonly NodeId[] = ['n1', 'n2', 'n3']

interface Member {
  readonly store: Store
  readonly delivery: FakeDelivery
  /** What the disk holds. */
  readonly storage: { hasApplicationState: boolean; newestSnapshot: SnapshotFile | null }
  readonly skipping: Skipping
  isReachable: boolean
  /** When true, the member answers, but applies no new entries. */
  lags: boolean
}

/** Three members that share a log with two commands for the application. */
class Bench {
  readonly clock = new ManualClock()
  readonly log: Entry[] = [1, 2].map((index) => entry({ term: 1, index, origin: otherOrigin }))
  /** Proposals after this index do not commit in time. */
  lastTimelyIndex = Number.POSITIVE_INFINITY
  readonly members = new Map<NodeId, Member>(ids.map((id) => [id, this.#newMember(id)]))

  constructor() {
    this.#apply()
  }

  member(id: NodeId): Member {
    return this.members.get(id) ?? assert.fail(`There is no member ${id}`)
  }

  /** Asks n1 to skip a command. */
  skip(index: number, mode: SkipMode = 'plain'): Watched<SkippedCommand> {
    return watch(this.member('n1').skipping.skip(index, mode, timeoutMs))
  }

  async advance(ms: number): Promise<void> {
    const untilMs = this.clock.nowMs + ms
    do for (let i = 0; i < 5; i++) await turn()
    while (this.clock.advanceToTimer(untilMs))
  }

  /** Whether each member has command 2 as skipped. */
  get skipped(): boolean[] {
    return [...this.members.values()].map(({ store }) => store.skips.skipOf(2) !== null)
  }

  get held(): boolean[] {
    return [...this.members.values()].map(({ store }) => store.skips.holdOf(2) !== null)
  }

  reachable(id: NodeId, isReachable: boolean): void {
    this.member(id).isReachable = isReachable
    this.#apply()
  }

  #newMember(id: NodeId): Member {
    const store = new Store(digest, null)
    const delivery = new FakeDelivery([])
    delivery.appliedIndex = 1
    const storage: Member['storage'] = { hasApplicationState: false, newestSnapshot: null }
    const propose = async ({ kind, payload }: NewCommand): Promise<AppliedCommand> => {
      const index = this.log.length + 1
      this.log.push(entry({ term: 1, index, origin: otherOrigin, kind, payload }))
      const results = this.#apply().get(id)
      if (index > this.lastTimelyIndex)
        throw new ProposalError('commit-timeout', 'unknown', 'It may still be committed')
      return { index, term: 1, timestampMs: 0, duplicate: false, result: results?.at(-1) ?? null }
    }
    const transport = { send: (message: PeerMessage) => this.#send(message) }
    const skipping = new Skipping(
      some({
        options: { id, delivery, storage, transport, clock: this.clock, raft: { heartbeatIntervalMs: 100 } },
        raft: { currentTerm: 1 },
        store,
        receiver: delivery,
        kept: null,
        readLog: async (index) => this.log.slice(index - 1, index),
        members: ids.map((each) => ({ id: each })),
      }),
      {
        routing: some({ propose }),
        reads: some({ barrier: async () => store.appliedIndex }),
        snapshotTaker: some({ finished: async () => {} }),
        contacts: some({ reach: () => {} }),
        reports: some({ of: () => null }),
      },
    )
    return { store, delivery, storage, skipping, isReachable: true, lags: false }
  }

  #send(message: PeerMessage): void {
    const [from, to] = [this.member(message.from), this.member(message.to)]
    if (!from.isReachable || !to.isReachable) return
    if (message.type === 'CommandStateRequest') to.skipping.requested(message)
    else if (message.type === 'CommandStateResponse') to.skipping.answered(message)
  }

  #apply(): ReadonlyMap<NodeId, readonly (StoreResult | null)[]> {
    return new Map(
      [...this.members].map(([id, { store, isReachable, lags }]) => {
        return [id, isReachable && !lags ? this.log.slice(store.appliedIndex).map((entry) => store.apply(entry)) : []]
      }),
    )
  }
}

function problemOf({ error }: Watched<unknown>): string | undefined {
  return error instanceof SkipError ? error.code : undefined
}

describe('a command', () => {
  test('is skipped on every node when no application has applied it, and its rejection is recorded as the reason', async () => {
    const bench = new Bench()
    bench.member('n1').delivery.rejected = { index: 2, reason: 'No such account' }
    const skipping = bench.skip(2)
    await bench.advance(200)
    assert.deepEqual(skipping.value?.applications, { n1: 'waiting', n2: 'waiting', n3: 'waiting' })
    assert.deepEqual([bench.skipped, bench.held], [Array(3).fill(true), Array(3).fill(false)])
    assert.equal(bench.member('n3').store.skips.skipOf(2)?.reason, 'No such account')
  })

  test('is not skipped when an application has applied it, and delivery continues', async () => {
    const bench = new Bench()
    bench.member('n3').delivery.appliedIndex = 2
    const skipping = bench.skip(2)
    await bench.advance(200)
    assert.equal(problemOf(skipping), 'already-applied')
    assert.match(String(skipping.error), /application of n3 has applied it/)
    assert.deepEqual([bench.skipped, bench.held], [Array(3).fill(false), Array(3).fill(false)])
  })

  test('is not skipped when the state of an application that has restarted empty is in a snapshot', async () => {
    const bench = new Bench()
    const { delivery, storage } = bench.member('n3')
    delivery.appliedIndex = 0
    storage.hasApplicationState = true
    storage.newestSnapshot = { lastIncluded: { index: 2, term: 1 }, sizeBytes: 1, checksum: 0 }
    const skipping = bench.skip(2)
    await bench.advance(timeoutMs)
    assert.equal(problemOf(skipping), 'already-applied')
    assert.deepEqual(bench.skipped, [false, false, false])
  })

  test('is not skipped while a member cannot be asked', async () => {
    const bench = new Bench()
    bench.reachable('n2', false)
    const skipping = bench.skip(2)
    await bench.advance(timeoutMs)
    assert.equal(problemOf(skipping), 'member-unreachable')
    bench.reachable('n2', true)
    assert.deepEqual([bench.skipped, bench.held], [Array(3).fill(false), Array(3).fill(false)])
  })

  // Seed 419452335: the operator got only the timeout, and never learned why the command was not skipped.
  test('is refused with the reason, also when the release of its hold times out', async () => {
    const bench = new Bench()
    bench.reachable('n2', false)
    bench.lastTimelyIndex = 3
    const skipping = bench.skip(2)
    await bench.advance(timeoutMs)
    assert.equal(problemOf(skipping), 'member-unreachable')
  })

  test('is not skipped while the application of a member does not answer', async () => {
    const bench = new Bench()
    bench.member('n2').delivery.stateOfCommand = () => Promise.reject(new Error('It is away'))
    const skipping = bench.skip(2)
    await bench.advance(timeoutMs)
    assert.match(String(skipping.error), /unknown whether the application of n2 has applied it/)
  })

  test('is not skipped before every member holds it, because a member that lags may still deliver it', async () => {
    const bench = new Bench()
    bench.member('n3').lags = true
    const skipping = bench.skip(2)
    await bench.advance(1000)
    assert.deepEqual([skipping.state, bench.held], ['pending', [true, true, false]])
    bench.member('n3').lags = false
    bench.reachable('n3', true)
    await bench.advance(200)
    assert.equal(skipping.state, 'resolved')
  })

  test('is skipped by force, and the answer names the members whose applications may have applied it', async () => {
    const bench = new Bench()
    bench.reachable('n2', false)
    bench.member('n3').delivery.appliedIndex = 2
    const skipping = bench.skip(2, 'forced')
    await bench.advance(timeoutMs)
    assert.deepEqual(skipping.value?.applications, { n1: 'waiting', n2: 'unknown', n3: 'applied' })
    bench.reachable('n2', true)
    assert.deepEqual(bench.skipped, Array(3).fill(true))
  })

  test('is skipped as soon as a member that was away has answered', async () => {
    const bench = new Bench()
    bench.reachable('n2', false)
    const skipping = bench.skip(2)
    await bench.advance(1000)
    assert.equal(skipping.state, 'pending')
    bench.reachable('n2', true)
    await bench.advance(200)
    assert.equal(skipping.state, 'resolved')
  })

  test('is not skipped when the hold was released before the decision', async () => {
    const bench = new Bench()
    bench.reachable('n2', false)
    const skipping = bench.skip(2)
    await bench.advance(100)
    // The leader releases a hold in this way when the decision takes too long.
    bench.log.push(
      entry({ term: 1, index: 4, origin: otherOrigin, kind: 'store', payload: commandOf({ op: 'release', index: 2 }) }),
    )
    bench.reachable('n2', true)
    await bench.advance(timeoutMs)
    assert.notEqual(skipping.state, 'resolved')
    assert.deepEqual(bench.skipped, Array(3).fill(false))
  })

  test('needs an answer about the current hold, not about an earlier one', async () => {
    const bench = new Bench()
    bench.reachable('n2', false)
    const first = bench.skip(2)
    await bench.advance(100)
    // n3 applies the release and the second hold later. In between, its application may get the command.
    bench.member('n3').lags = true
    await bench.advance(timeoutMs)
    assert.equal(problemOf(first), 'member-unreachable')
    bench.reachable('n2', true)
    const second = bench.skip(2)
    await bench.advance(1000)
    assert.equal(second.state, 'pending')
    bench.member('n3').lags = false
    bench.member('n3').delivery.appliedIndex = 2
    bench.reachable('n3', true)
    await bench.advance(200)
    assert.equal(problemOf(second), 'already-applied')
  })

  test('needs an answer to the current request, because it may have been delivered since an earlier one', async () => {
    const bench = new Bench()
    const { delivery } = bench.member('n3')
    let answer = (_state: 'waiting') => {}
    delivery.stateOfCommand = () => new Promise((resolve) => (answer = resolve))
    const first = bench.skip(2)
    await bench.advance(timeoutMs)
    assert.equal(problemOf(first), 'member-unreachable')
    delivery.stateOfCommand = async () => 'applied'
    const second = bench.skip(2)
    answer('waiting')
    await bench.advance(timeoutMs)
    assert.equal(problemOf(second), 'already-applied')
    assert.deepEqual(bench.skipped, Array(3).fill(false))
  })

  test('that two nodes skip at the same time is skipped once', async () => {
    const bench = new Bench()
    const both = [bench.skip(2), watch(bench.member('n2').skipping.skip(2, 'plain', timeoutMs))]
    await bench.advance(timeoutMs)
    assert.deepEqual(both.filter(({ state }) => state === 'resolved').length, 1)
    assert.deepEqual([bench.skipped, bench.held], [Array(3).fill(true), Array(3).fill(false)])
  })
})

test('only commands of the application that are in the log can be skipped, and only once', async () => {
  const bench = new Bench()
  bench.skip(2)
  await bench.advance(200)
  const refused = [bench.skip(2), bench.skip(3), bench.skip(99)]
  await bench.advance(200)
  assert.deepEqual(refused.map(problemOf), Array(3).fill('not-skippable'))
})

test('a strict skip refuses a command that only waits after the failing one', async () => {
  const bench = new Bench()
  bench.member('n1').delivery.stopsAt = 1
  const skipping = bench.skip(2, 'strict')
  await bench.advance(200)
  assert.match(String(skipping.error), /stops at the earlier command 1/)
})

test('a strict skip refuses a command that only waits after one that the hooks reject', async () => {
  const bench = new Bench()
  bench.member('n1').delivery.rejected = { index: 1, reason: 'No such account' }
  const skipping = bench.skip(2, 'strict')
  await bench.advance(200)
  assert.match(String(skipping.error), /stops at the earlier command 1/)
})

// Commands that wait for their answer. Each gets one correct outcome, and no command is applied twice.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProposalError } from '../../../../../src/server/base/errors.ts'
import type { AppliedCommand } from '../../../../../src/server/node/contract.ts'
import { Proposals } from '../../../../../src/server/node/writes/proposals.ts'
import { Store } from '../../../../../src/server/store/store.ts'
import { entry } from '../../../../tools/entries.ts'
import { FakeDelivery } from '../../../../tools/node/fakes.ts'
import { command, digest } from '../../../../tools/node/node-kit.ts'
import { some } from '../../some.ts'
import { type Watched, watch } from '../../watched.ts'

const origin = 7
const limits = { maxPendingProposals: 100, maxPendingBytes: 1000 }
const timeoutMs = 5000

interface AddOptions {
  readonly wait?: 'applied' | 'committed'
  readonly nowMs?: number
  readonly size?: number
  readonly timeoutMs?: number
  readonly key?: string
}

class Bench {
  readonly proposals: Proposals
  readonly delivery = new FakeDelivery([])
  readonly store = new Store(digest, null)

  constructor({ leaderPatienceMs = 2000, ...changed }: Partial<typeof limits & { leaderPatienceMs: number }> = {}) {
    const options = {
      limits: { ...limits, ...changed },
      delivery: this.delivery,
      raft: { electionTimeoutMaxMs: leaderPatienceMs },
    }
    this.proposals = new Proposals(some({ origin, options, store: this.store, gate: { isClosed: false } }))
  }

  add(options: AddOptions = {}) {
    const { wait = 'applied', nowMs = 0, size = 2, key = null } = options
    const added = { ...command(size), key, traceparent: null }
    return watch(
      new Promise<AppliedCommand>((resolve, reject) =>
        this.proposals.add(added, wait, nowMs, options.timeoutMs ?? timeoutMs, (answer) =>
          answer instanceof ProposalError ? reject(answer) : resolve(answer),
        ),
      ),
    )
  }

  addAll(count: number): Watched<unknown>[] {
    return Array.from({ length: count }, () => this.add())
  }

  take(term: number): number[] {
    return this.proposals.takeQueued(term).map(({ sequence }) => sequence)
  }

  /** Commits entries, each given as [term, index, sequence, origin]. */
  commit(...entries: readonly (readonly [number, number, number, number?])[]) {
    return this.proposals.markCommitted(entries.map(toEntry), 100)
  }

  apply(...entries: readonly (readonly [number, number, number, number?])[]): void {
    this.proposals.giveResults(
      entries.map(toEntry),
      entries.map(([, index]) => `result ${index}`),
      100,
    )
  }
}

function toEntry([term, index, sequence, from = origin]: readonly [number, number, number, number?]) {
  return entry({ term, index, origin: from, sequence })
}

function states(watched: readonly Watched<unknown>[]): string[] {
  return watched.map(({ state }) => state)
}

/** Lets the callbacks of settled promises run. */
async function settled(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve))
}

test('a result is matched to its request by the origin and sequence of the entry, not by its index', async () => {
  const bench = new Bench()
  const [first, second] = bench.addAll(2)
  bench.take(3)
  bench.commit([3, 40, 9, 8], [3, 41, 2], [3, 42, 1])
  bench.apply([3, 40, 9, 8], [3, 41, 2], [3, 42, 1])
  await settled()
  assert.deepEqual(first?.value, { index: 42, term: 3, timestampMs: 1042, duplicate: false, result: 'result 42' })
  assert.deepEqual(second?.value, { index: 41, term: 3, timestampMs: 1041, duplicate: false, result: 'result 41' })
  assert.equal(bench.proposals.size, 0)
})

test('an entry of another process with the same sequence does not answer a request', async () => {
  const bench = new Bench()
  const waiting = bench.add()
  bench.take(1)
  assert.equal(bench.commit([1, 1, 1, origin + 1]).count, 0)
  bench.apply([1, 1, 1, origin + 1])
  await settled()
  assert.equal(waiting.state, 'pending')
})

test('a command without a result keeps waiting until the application returns one', async () => {
  const bench = new Bench()
  const waiting = bench.add()
  bench.take(1)
  bench.commit([1, 1, 1])
  bench.proposals.giveResults([entry({ term: 1, index: 1, origin, sequence: 1 })], [undefined], 100)
  await settled()
  assert.equal(waiting.state, 'pending')
  bench.proposals.giveResults([entry({ term: 1, index: 1, origin, sequence: 1 })], [null], 100)
  await settled()
  assert.deepEqual(waiting.value, { index: 1, term: 1, timestampMs: 1001, duplicate: false, result: null })
})

test('a request with wait=committed is answered once, by the commit', async () => {
  const bench = new Bench()
  const waiting = bench.add({ wait: 'committed' })
  bench.take(1)
  bench.commit([1, 5, 1])
  await settled()
  assert.deepEqual(waiting.value, { index: 5, term: 1, timestampMs: 1005, duplicate: false, result: null })
  bench.apply([1, 5, 1])
  const { applied, committed } = bench.proposals.counters()
  assert.deepEqual({ applied, committed }, { applied: 0, committed: 1 })
})

test('a request with wait=applied is not answered by the commit alone', async () => {
  const bench = new Bench()
  const waiting = bench.add()
  bench.take(1)
  bench.commit([1, 5, 1])
  await settled()
  assert.equal(waiting.state, 'pending')
})

test('a command that is delivered again to the application does not answer its request twice', async () => {
  const bench = new Bench()
  const [first, second] = bench.addAll(2)
  bench.take(1)
  bench.commit([1, 1, 1], [1, 2, 2])
  bench.apply([1, 1, 1])
  bench.proposals.giveResults(
    [entry({ term: 1, index: 1, origin, sequence: 1 }), entry({ term: 1, index: 2, origin, sequence: 2 })],
    ['again', 'once'],
    100,
  )
  await settled()
  assert.deepEqual(
    [first?.value, second?.value],
    [
      { index: 1, term: 1, timestampMs: 1001, duplicate: false, result: 'result 1' },
      { index: 2, term: 1, timestampMs: 1002, duplicate: false, result: 'once' },
    ],
  )
  assert.equal(bench.proposals.counters().applied, 2)
})

for (const { name, changed, sizes, expected } of [
  {
    name: 'count',
    changed: { maxPendingProposals: 2 },
    sizes: [1, 1, 1],
    expected: ['pending', 'pending', 'too-many-proposals/not_applied'],
  },
  {
    name: 'bytes, in which a smaller command may still fit',
    changed: { maxPendingBytes: 10 },
    sizes: [6, 5, 4],
    expected: ['pending', 'too-many-proposals/not_applied', 'pending'],
  },
]) {
  test(`waiting commands are limited by ${name}`, async () => {
    const bench = new Bench(changed)
    const all = sizes.map((size) => bench.add({ size }))
    await settled()
    assert.deepEqual(states(all), expected)
    assert.equal(bench.proposals.counters().failed['too-many-proposals'], 1)
    assert.equal(bench.take(1).length, 2)
  })
}

// Seed 332013600: the findings about 24 members were larger than the limit, so no repair ended.
test('a command that is larger than the limit of bytes is taken, but only while no other one waits', async () => {
  const bench = new Bench({ maxPendingBytes: 10 })
  const all = [bench.add({ size: 11 }), bench.add({ size: 1 })]
  await settled()
  assert.deepEqual(states(all), ['pending', 'too-many-proposals/not_applied'])
})

test('the limits can be checked before a command is added, and a refusal is counted', async () => {
  const bench = new Bench({ maxPendingProposals: 2, maxPendingBytes: 10 })
  bench.add({ size: 6 })
  assert.equal(bench.proposals.admit(4), null)
  const refusals = [bench.proposals.admit(5)]
  bench.add({ size: 1 })
  refusals.push(bench.proposals.admit(0))
  assert.deepEqual(
    refusals.map((refusal) => [refusal?.code, refusal?.outcome]),
    [
      ['too-many-proposals', 'not_applied'],
      ['too-many-proposals', 'not_applied'],
    ],
  )
  assert.equal(bench.proposals.counters().failed['too-many-proposals'], 2)
})

test('every outcome frees the count and the bytes of its command', async () => {
  for (const finish of [
    (bench: Bench) => bench.apply([1, 1, 1]),
    (bench: Bench) => bench.proposals.refused(1, 1, 'tail-full', 0),
    (bench: Bench) => bench.proposals.tick(timeoutMs),
  ]) {
    const bench = new Bench({ maxPendingProposals: 1, maxPendingBytes: 10 })
    bench.add({ size: 10 })
    bench.take(1)
    finish(bench)
    const next = bench.add({ size: 10 })
    await settled()
    assert.equal(next.state, 'pending')
  }
})

test('queued commands are taken once, oldest first', () => {
  const bench = new Bench()
  bench.addAll(3)
  assert.equal(bench.proposals.queuedCount > 0, true)
  assert.deepEqual(bench.take(1), [1, 2, 3])
  assert.equal(bench.proposals.queuedCount > 0, false)
  bench.add()
  assert.deepEqual(bench.take(1), [4])
})

for (const { name, handedTerm, refusedTerm, taken } of [
  { name: 'of the term in which the command was sent', handedTerm: 3, refusedTerm: 3, taken: [1] },
  {
    name: 'of an older term, after which the command was sent to another leader,',
    handedTerm: 4,
    refusedTerm: 3,
    taken: [],
  },
  { name: 'of a newer term', handedTerm: 3, refusedTerm: 4, taken: [] },
]) {
  test(`a refusal ${name} ${taken.length === 0 ? 'is ignored' : 'puts the command back into the queue'}`, async () => {
    const bench = new Bench()
    const waiting = bench.add()
    bench.take(handedTerm)
    bench.proposals.refused(1, refusedTerm, 'not-leader', 50)
    assert.deepEqual(bench.take(5), taken)
    const other = new Bench()
    const refusedAsFull = other.add()
    other.take(handedTerm)
    other.proposals.refused(1, refusedTerm, 'tail-full', 0)
    await settled()
    assert.equal(waiting.state, 'pending')
    assert.equal(refusedAsFull.state, taken.length === 0 ? 'pending' : 'too-many-proposals/not_applied')
  })
}

test('a refusal of a queued, committed or answered command changes nothing', async () => {
  const bench = new Bench()
  const committed = bench.add()
  bench.take(1)
  bench.commit([1, 1, 1])
  bench.proposals.refused(1, 1, 'not-leader', 0)
  bench.proposals.refused(1, 1, 'tail-full', 0)
  const queued = bench.add()
  bench.proposals.refused(2, 1, 'not-leader', 0)
  bench.proposals.refused(99, 1, 'not-leader', 0)
  bench.proposals.refused(99, 1, 'tail-full', 0)
  await settled()
  assert.deepEqual([committed.state, queued.state], ['pending', 'pending'])
  assert.deepEqual(bench.take(2), [2])
})

test('a committed entry of a newer term proves that a command sent to an older leader was lost, so it is proposed again', async () => {
  const bench = new Bench()
  const older = bench.add()
  bench.take(3)
  const handedLater = bench.add()
  bench.take(4)
  // The no-op of term 4, which belongs to no proposal.
  bench.commit([4, 10, 0, 0])
  assert.deepEqual(bench.take(4), [1])
  bench.commit([4, 11, 1], [4, 12, 2])
  bench.apply([4, 11, 1], [4, 12, 2])
  await settled()
  assert.deepEqual([older.value?.index, handedLater.value?.index], [11, 12])
})

test('a command that was sent to the leader of the committed term is not proposed again, because it may follow', () => {
  const bench = new Bench()
  bench.add()
  bench.take(4)
  bench.commit([4, 10, 0, 0], [4, 11, 9, 8])
  assert.deepEqual(bench.take(4), [])
})

test('a command that was sent in a later term than the committed one is not proposed again', () => {
  const bench = new Bench()
  bench.add()
  bench.take(5)
  bench.commit([4, 10, 0, 0])
  assert.deepEqual(bench.take(5), [])
})

test('a command that is committed before the first entry of the newer term in the same batch is not proposed again', async () => {
  const bench = new Bench()
  const [committed, lost] = bench.addAll(2)
  bench.take(3)
  bench.commit([3, 9, 1], [4, 10, 0, 0])
  assert.deepEqual(bench.take(4), [2])
  bench.apply([3, 9, 1])
  await settled()
  assert.deepEqual(states([committed, lost].filter((one) => one !== undefined)), ['resolved', 'pending'])
})

test('a command that is proposed again is sent once and answered once', async () => {
  const bench = new Bench()
  const waiting = bench.add()
  bench.take(3)
  bench.commit([4, 10, 0, 0])
  // A late refusal by the leader of term 3 must not queue the command a second time.
  bench.proposals.refused(1, 3, 'not-leader', 0)
  assert.deepEqual(bench.take(4), [1])
  bench.proposals.refused(1, 3, 'not-leader', 0)
  assert.deepEqual(bench.take(4), [])
  bench.commit([4, 11, 1])
  bench.commit([5, 12, 0, 0])
  assert.deepEqual(bench.take(5), [])
  bench.apply([4, 11, 1])
  await settled()
  assert.deepEqual(waiting.value, { index: 11, term: 4, timestampMs: 1011, duplicate: false, result: 'result 11' })
})

for (const { name, prepare, expected, committed } of [
  {
    name: 'queued, so it was never sent',
    prepare: () => {},
    expected: 'no-leader/not_applied',
    committed: null,
  },
  {
    name: 'refused and queued again',
    prepare: (bench: Bench) => {
      bench.take(3)
      bench.proposals.refused(1, 3, 'not-leader', 0)
    },
    expected: 'no-leader/not_applied',
    committed: null,
  },
  {
    name: 'sent, so it may still commit',
    prepare: (bench: Bench) => void bench.take(3),
    expected: 'commit-timeout/unknown',
    committed: null,
  },
  {
    name: 'committed, so its index is known',
    prepare: (bench: Bench) => {
      bench.take(3)
      bench.commit([3, 9, 1])
    },
    expected: 'apply-pending/committed',
    committed: { index: 9, term: 3 },
  },
]) {
  test(`a command that times out reports its known state: ${name}`, async () => {
    const bench = new Bench({ leaderPatienceMs: timeoutMs * 2 })
    const waiting = bench.add()
    prepare(bench)
    bench.proposals.tick(timeoutMs - 1)
    await settled()
    assert.equal(waiting.state, 'pending')
    bench.proposals.tick(timeoutMs)
    await settled()
    assert.equal(waiting.state, expected)
    assert.deepEqual((waiting.error as { committed: unknown }).committed, committed)
    assert.equal(bench.proposals.size, 0)
    assert.deepEqual(bench.take(4), [], 'a command that timed out is not sent any more')
  })
}

test('a command waits for a leader only for a limited time, which starts when it is queued', async () => {
  const bench = new Bench()
  const first = bench.add({ timeoutMs: 60_000 })
  const refused = bench.add({ timeoutMs: 60_000 })
  bench.take(1)
  bench.proposals.refused(2, 1, 'not-leader', 1000)
  bench.proposals.tick(2999)
  await settled()
  assert.deepEqual(states([first, refused]), ['pending', 'pending'])
  bench.proposals.tick(3000)
  await settled()
  assert.deepEqual(states([first, refused]), ['pending', 'no-leader/not_applied'])
})

test('a command that waits for earlier ones of its node is refused after half of its time', async () => {
  const windowBytes = 100
  const bench = new Bench()
  const forwarded = bench.add({ size: 90 })
  const waiting = bench.add({ size: 90 })
  for (let nowMs = 0; nowMs < timeoutMs / 2; nowMs += 100) {
    assert.equal(bench.proposals.takeForwarded(1, windowBytes, nowMs + 1).length, nowMs === 0 ? 1 : 0)
    bench.proposals.tick(nowMs)
  }
  await settled()
  assert.deepEqual(states([forwarded, waiting]), ['pending', 'pending'])
  bench.proposals.tick(timeoutMs / 2)
  await settled()
  assert.deepEqual(states([forwarded, waiting]), ['pending', 'too-many-proposals/not_applied'])
})

test('every outcome frees the forwarding window', () => {
  const windowBytes = 100
  for (const finish of [
    (bench: Bench) => void bench.commit([1, 1, 1]),
    (bench: Bench) => bench.proposals.refused(1, 1, 'tail-full', 0),
    (bench: Bench) => bench.proposals.repeated(1, 1, { term: 1, index: 7 }, true, 0),
    (bench: Bench) => bench.proposals.tick(timeoutMs),
    (bench: Bench) => bench.proposals.reconnected(1, 0),
  ]) {
    const bench = new Bench({ leaderPatienceMs: 2 * timeoutMs })
    bench.add({ size: 90 })
    assert.equal(bench.proposals.takeForwarded(1, windowBytes, 0).length, 1)
    bench.add({ size: 90, timeoutMs: 2 * timeoutMs })
    assert.equal(bench.proposals.takeForwarded(1, windowBytes, 0).length, 0)
    finish(bench)
    assert.equal(bench.proposals.takeForwarded(1, windowBytes, 0).length, 1)
  }
})

test('an entry that commits after its request timed out does not answer a request', async () => {
  const bench = new Bench()
  const waiting = bench.add()
  bench.take(1)
  bench.proposals.tick(timeoutMs)
  assert.deepEqual(bench.commit([1, 1, 1]).count, 0)
  bench.apply([1, 1, 1])
  await settled()
  assert.equal(waiting.state, 'commit-timeout/unknown')
})

test('a commit reports the number of this node’s commands in it, and the arrival of the oldest one', () => {
  const bench = new Bench()
  bench.add({ nowMs: 30 })
  bench.add({ nowMs: 20 })
  bench.add({ nowMs: 40 })
  bench.take(1)
  assert.deepEqual(bench.commit([1, 1, 0, 0], [1, 2, 1], [1, 3, 2], [1, 4, 5, 8]), { count: 2, oldestArrivalMs: 20 })
  assert.deepEqual(bench.commit([1, 5, 6, 8]), { count: 0, oldestArrivalMs: 100 })
})

test('a node that shuts down refuses queued commands, and no others', async () => {
  const bench = new Bench()
  const handed = bench.add()
  bench.take(1)
  const queued = bench.add()
  bench.proposals.refuseQueued()
  await settled()
  assert.deepEqual(states([handed, queued]), ['pending', 'shutting-down/not_applied'])
  assert.equal(bench.proposals.queuedCount > 0, false)
})

test('a node that stops answers every request with the known state of its command', async () => {
  const bench = new Bench()
  const [committed, handed] = bench.addAll(2)
  bench.take(1)
  bench.commit([1, 1, 1])
  const queued = bench.add()
  bench.proposals.abandon()
  await settled()
  assert.deepEqual(
    [committed?.state, handed?.state, queued.state],
    ['apply-pending/committed', 'leadership-lost/unknown', 'shutting-down/not_applied'],
  )
  assert.equal(bench.proposals.size, 0)
})

test('the counters cover the outcome of every command', async () => {
  const bench = new Bench({ maxPendingProposals: 5 })
  const all = bench.addAll(6)
  bench.proposals.refusal('not-a-member', 'Cannot propose: n9 is not a member of the cluster')
  bench.take(1)
  bench.commit([1, 1, 1], [1, 2, 2])
  bench.apply([1, 1, 1])
  bench.proposals.tick(timeoutMs)
  await settled()
  const { applied, committed, failed } = bench.proposals.counters()
  assert.deepEqual({ applied, committed }, { applied: 1, committed: 2 })
  assert.deepEqual(
    Object.entries(failed).filter(([, count]) => count > 0),
    [
      ['too-many-proposals', 1],
      ['not-a-member', 1],
      ['commit-timeout', 3],
      ['apply-pending', 1],
    ],
  )
  assert.equal(all.filter(({ state }) => state === 'pending').length, 0)
})

test('a refusal without a term does not queue a command twice', () => {
  const proposals = new Bench().proposals
  proposals.add({ ...command(), key: null, traceparent: null }, 'applied', 0, timeoutMs, () => {})
  proposals.refused(1, 0, 'not-leader', 0)
  assert.equal(proposals.takeQueued(1).length, 1)
})

test('an installed snapshot makes the outcome of commands unknown that it may contain, and changes no others', async () => {
  const bench = new Bench()
  const committed = bench.add()
  const handed = bench.add()
  bench.take(3)
  bench.commit([3, 9, 1])
  const later = bench.add()
  bench.take(5)
  const queued = bench.add()
  bench.proposals.installed(4, 100)
  await settled()
  assert.deepEqual(states([committed, handed, later, queued]), [
    'pending',
    'leadership-lost/unknown',
    'pending',
    'pending',
  ])
  assert.deepEqual(bench.take(5), [4])
  bench.commit([5, 20, 3], [5, 21, 4])
  bench.apply([3, 9, 1], [5, 20, 3], [5, 21, 4])
  await settled()
  assert.deepEqual(states([committed, later, queued]), ['resolved', 'resolved', 'resolved'])
})

test('a command that a snapshot may contain is never proposed again, because it could be applied twice', async () => {
  const bench = new Bench()
  const handed = bench.add()
  bench.take(3)
  bench.proposals.installed(3, 100)
  bench.proposals.refused(1, 3, 'not-leader', 0)
  bench.commit([4, 20, 0, 0])
  bench.apply([3, 9, 1])
  await settled()
  assert.equal(handed.state, 'leadership-lost/unknown')
  assert.equal(bench.proposals.queuedCount > 0, false)
  assert.equal(bench.proposals.size, 0)
})

test('a snapshot of a later term may contain the command too, so the outcome is unknown', async () => {
  const bench = new Bench()
  const handed = bench.add()
  bench.take(3)
  bench.proposals.installed(8, 100)
  await settled()
  assert.equal(handed.state, 'leadership-lost/unknown')
})

test('a command that was sent in a later term than that of the snapshot waits for an entry of a still newer term', async () => {
  const bench = new Bench()
  bench.add()
  bench.take(5)
  bench.proposals.installed(4, 100)
  // An entry of the snapshot's term proves nothing about commands that were sent in term 5.
  bench.commit([4, 11, 0, 0])
  assert.equal(bench.proposals.queuedCount > 0, false)
  bench.commit([6, 12, 0, 0])
  assert.deepEqual(bench.take(6), [1])
})

test('committed commands have no result here when the application was restored from a snapshot that covers them', async () => {
  const bench = new Bench()
  const all = bench.addAll(4)
  const committed = bench.add({ wait: 'committed' })
  bench.take(1)
  bench.commit([1, 1, 1], [1, 2, 2], [1, 3, 3], [1, 4, 5])
  bench.proposals.answersLost('application', 2, 'it was restored', 0)
  await settled()
  assert.deepEqual(states([...all, committed]), [
    'result-unknown/committed',
    'result-unknown/committed',
    'pending',
    'pending',
    'resolved',
  ])
  const { error } = all[1] as Watched<unknown>
  assert(error instanceof ProposalError, 'The error must be a ProposalError')
  assert.deepEqual([error.committed?.index, error.committed?.term], [2, 1])
  bench.apply([1, 3, 3])
  await settled()
  assert.equal(all[2]?.state, 'resolved')
})

test('a refusal because of a full disk differs from one because of too many uncommitted entries', async () => {
  const bench = new Bench()
  const all = bench.addAll(2)
  bench.take(1)
  bench.proposals.refused(1, 1, 'storage-full', 0)
  bench.proposals.refused(2, 1, 'tail-full', 0)
  await settled()
  assert.deepEqual(states(all), ['storage-full/not_applied', 'too-many-proposals/not_applied'])
  assert.equal(bench.proposals.counters().failed['storage-full'], 1)
})

test('a command that is in the log twice, because its key had expired, is answered by its first entry', async () => {
  const bench = new Bench()
  const waiting = bench.add({ key: 'a' })
  bench.take(1)
  bench.proposals.installed(1, 0)
  bench.take(1)
  bench.commit([1, 5, 1], [1, 9, 1])
  bench.apply([1, 5, 1])
  await settled()
  assert.deepEqual(waiting.value, { index: 5, term: 1, timestampMs: 1005, duplicate: false, result: 'result 5' })
})

test('the outcome of a command is unknown when it is proposed again after a snapshot and its key belongs to another command', async () => {
  const bench = new Bench()
  const waiting = bench.add({ key: 'a' })
  bench.take(1)
  bench.proposals.installed(1, 0)
  bench.take(1)
  bench.proposals.repeated(1, 1, null, true, 0)
  await settled()
  assert.equal(waiting.state, 'leadership-lost/unknown')
})

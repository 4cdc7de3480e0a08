// Linearizable reads: an answer of the leader completes only reads that began before the question, and every read ends
// in time.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Reads } from '../../../../../src/server/node/reads/reads.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import { ManualClock } from '../../../../tools/node/fakes.ts'
import { some } from '../../some.ts'
import { type Watched, watch } from '../../watched.ts'

const firstReadId = 1000
const repeatAfterMs = 300
const timeoutMs = 5000

/** Reads of the application. The test controls the clock and the applied index. */
class Bench {
  readonly clock = new ManualClock()
  readonly #reads: Reads
  readonly #raft: { leader: string | null } = { leader: 'n1' }
  #appliedIndex = 0
  /** How often a read has requested another turn of the node. */
  requestedTurns = 0

  constructor(maxWaiting: number) {
    const core = some<Core>({
      options: {
        limits: { maxPendingProposals: maxWaiting },
        raft: { heartbeatIntervalMs: repeatAfterMs },
        clock: this.clock,
        delivery: null,
        observer: { event: () => {} },
      },
      raft: this.#raft,
      gate: { isClosed: false },
      appliedIndex: () => this.#appliedIndex,
      leaseReadIndex: () => this.leaseReadIndex,
      wakeBy: () => {},
      schedule: () => {
        this.requestedTurns++
      },
    })
    this.#reads = new Reads(core, firstReadId)
  }

  leaseReadIndex: number | null = null

  barrier(nowMs: number, withinMs: number): Promise<number> {
    this.clock.nowMs = nowMs
    return this.#reads.barrier('application', withinMs, 'lease')
  }

  waitApplied(index: number, withinMs = timeoutMs): Promise<void> {
    return this.#reads.waitApplied('application', index, withinMs)
  }

  waitCommitted(after: number, withinMs: number, signal?: AbortSignal): Promise<number> {
    return this.#reads.waitCommitted(after, withinMs, signal)
  }

  takeQuestion(nowMs: number): number | null {
    return this.#reads.takeQuestion(nowMs)
  }

  answered(readId: number, index: number | null, appliedIndex: number): void {
    this.#appliedIndex = appliedIndex
    this.#reads.answered(readId, index)
  }

  applied(index: number): void {
    this.#appliedIndex = index
    this.#reads.release('application')
  }

  repeat(): void {
    this.#reads.repeat()
  }

  tick(nowMs: number, isLeaderKnown: boolean, appliedIndex: number): void {
    this.clock.nowMs = nowMs
    this.#appliedIndex = appliedIndex
    this.#raft.leader = isLeaderKnown ? 'n1' : null
    this.#reads.tick(nowMs)
  }

  abandon(): void {
    this.#reads.abandon()
  }
}

function newReads(maxWaiting = 100): Bench {
  return new Bench(maxWaiting)
}

function barrier(reads: Bench, nowMs = 0, withinMs = timeoutMs): Watched<number> {
  return watch(reads.barrier(nowMs, withinMs))
}

/** Takes the next question for the leader, which must be due. */
function ask(reads: Bench, nowMs = 0): number {
  const readId = reads.takeQuestion(nowMs)
  assert(readId !== null, 'No question is due')
  return readId
}

async function settled(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve))
}

test('no question is asked without a read', () => {
  assert.equal(newReads().takeQuestion(0), null)
})

test('reads that arrive while a question is in progress share the next question', async () => {
  const reads = newReads()
  const first = barrier(reads)
  const question = ask(reads)
  const second = barrier(reads)
  const third = barrier(reads)
  assert.equal(reads.takeQuestion(0), null)
  reads.answered(question, 7, 7)
  await settled()
  // The second and third read arrived after the question, so they must see what was committed in between.
  assert.deepEqual([first.state, second.state, third.state], ['resolved', 'pending', 'pending'])
  const next = ask(reads)
  assert.notEqual(next, question)
  reads.answered(next, 9, 9)
  await settled()
  assert.deepEqual([first.value, second.value, third.value], [7, 9, 9])
  assert.equal(reads.takeQuestion(0), null)
})

test('question numbers start at a random value, so that answers for an earlier process are ignored', async () => {
  const reads = newReads()
  const waiting = barrier(reads)
  const question = ask(reads)
  assert.equal(question, firstReadId + 1)
  for (const former of [1, firstReadId, question + 1]) reads.answered(former, 3, 3)
  await settled()
  assert.equal(waiting.state, 'pending')
})

test('a late answer to a repeated question completes only the reads that arrived before that question', async () => {
  const reads = newReads()
  const first = barrier(reads)
  const older = ask(reads)
  const second = barrier(reads)
  reads.repeat()
  const newer = ask(reads)
  reads.answered(older, 3, 3)
  await settled()
  assert.deepEqual([first.value, second.state], [3, 'pending'])
  reads.answered(older, 4, 4)
  await settled()
  assert.equal(second.state, 'pending')
  const third = barrier(reads)
  assert.equal(reads.takeQuestion(0), null, 'the newer question is still in progress')
  reads.answered(newer, 5, 5)
  await settled()
  assert.deepEqual([second.value, third.state], [5, 'pending'])
  reads.answered(ask(reads), 6, 6)
  await settled()
  assert.equal(third.value, 6)
})

test('every read is answered, even if each answer takes longer than the repeat interval of questions', async () => {
  const reads = newReads()
  const tripMs = 2.5 * repeatAfterMs
  const inTransit: { readonly readId: number; readonly atMs: number }[] = []
  const waiting: Watched<number>[] = []
  for (let nowMs = 0; nowMs < 3000; nowMs += 50) {
    if (nowMs < 1500) waiting.push(barrier(reads, nowMs))
    reads.tick(nowMs, true, 1)
    const readId = reads.takeQuestion(nowMs)
    if (readId !== null) inTransit.push({ readId, atMs: nowMs + tripMs })
    while (inTransit[0] !== undefined && inTransit[0].atMs <= nowMs)
      reads.answered(inTransit.shift()?.readId ?? 0, 1, 1)
  }
  await settled()
  assert(waiting.every(({ state }) => state === 'resolved'))
  assert.equal(reads.takeQuestion(3000), null)
})

test('a read that waits during a long outage does not collect questions', async () => {
  const reads = newReads()
  const waiting = barrier(reads, 0, Number.POSITIVE_INFINITY)
  const asked: number[] = []
  for (let nowMs = 0; asked.length < 2000; nowMs += repeatAfterMs) {
    reads.tick(nowMs, false, 1)
    asked.push(ask(reads, nowMs))
    reads.answered(asked.at(-1) ?? 0, null, 1)
  }
  reads.answered(asked[0] ?? 0, 1, 1)
  await settled()
  assert.equal(waiting.state, 'pending', 'the first question is still remembered')
  reads.answered(asked.at(-1) ?? 0, 1, 1)
  await settled()
  assert.equal(waiting.value, 1)
})

test('reads that arrived during a question are asked immediately after its answer', async () => {
  const reads = newReads()
  barrier(reads)
  const question = ask(reads)
  barrier(reads)
  const { requestedTurns } = reads
  reads.answered(question, 1, 1)
  assert.equal(reads.requestedTurns, requestedTurns + 1)
  reads.answered(ask(reads), 1, 1)
  assert.equal(reads.requestedTurns, requestedTurns + 1, 'no read waits any more')
})

test('a read that is refused during a question requests no turn, because delivery repeats it in each turn', async () => {
  const reads = newReads(1)
  barrier(reads)
  ask(reads)
  const { requestedTurns } = reads
  const refused = barrier(reads)
  await settled()
  assert.deepEqual([refused.state, reads.requestedTurns], ['read-timeout', requestedTurns])
})

test('a question whose reads were answered by an older question does not delay later reads', async () => {
  const reads = newReads()
  barrier(reads)
  const older = ask(reads)
  reads.repeat()
  ask(reads)
  reads.answered(older, 3, 3)
  const next = barrier(reads)
  reads.answered(ask(reads), 4, 4)
  await settled()
  assert.equal(next.value, 4)
})

test('a second answer to the same question is ignored', async () => {
  const reads = newReads()
  barrier(reads)
  const question = ask(reads)
  reads.answered(question, 3, 3)
  const later = barrier(reads)
  reads.answered(question, 3, 3)
  await settled()
  assert.equal(later.state, 'pending')
})

for (const { name, answer } of [
  { name: 'that no node could answer', answer: (reads: Bench, question: number) => reads.answered(question, null, 0) },
  { name: 'whose answer was lost', answer: () => {} },
]) {
  test(`a question ${name} is repeated after a delay, together with newer reads`, async () => {
    const reads = newReads()
    const first = barrier(reads)
    const question = ask(reads)
    answer(reads, question)
    const second = barrier(reads)
    assert.equal(reads.takeQuestion(0), null, 'an immediate repetition could go on indefinitely')
    reads.tick(repeatAfterMs - 1, true, 0)
    assert.equal(reads.takeQuestion(repeatAfterMs - 1), null)
    reads.tick(repeatAfterMs, true, 0)
    const again = ask(reads, repeatAfterMs)
    assert.equal(again, question + 1)
    reads.answered(again, 4, 4)
    await settled()
    assert.deepEqual([first.value, second.value], [4, 4])
  })
}

test('the question is sent immediately to a new leader', async () => {
  const reads = newReads()
  const waiting = barrier(reads)
  ask(reads)
  reads.repeat()
  reads.answered(ask(reads), 4, 4)
  await settled()
  assert.equal(waiting.value, 4)
})

test('nothing is repeated without a question in progress', () => {
  const reads = newReads()
  reads.repeat()
  assert.equal(reads.takeQuestion(0), null)
})

test('a read waits until this node has applied the index in the answer', async () => {
  const reads = newReads()
  const waiting = barrier(reads)
  reads.answered(ask(reads), 10, 8)
  reads.applied(9)
  await settled()
  assert.equal(waiting.state, 'pending')
  // The next question does not wait until the index is applied.
  const next = barrier(reads)
  assert.notEqual(reads.takeQuestion(0), null)
  reads.applied(12)
  await settled()
  assert.deepEqual([waiting.value, next.state], [10, 'pending'])
})

test('a read under a lease asks no question, and waits only until its index is applied', async () => {
  const reads = newReads()
  reads.applied(5)
  const barrierAt = (index: number) => {
    reads.leaseReadIndex = index
    return barrier(reads)
  }
  const [there, ahead, late] = [barrierAt(5), barrierAt(7), barrierAt(9)]
  assert.equal(reads.takeQuestion(0), null)
  await settled()
  reads.applied(7)
  reads.tick(timeoutMs, true, 7)
  await settled()
  assert.deepEqual([there.value, ahead.value, late.state], [5, 7, 'read-timeout'])
})

test('a wait for an index ends when the index is applied, and immediately if it was applied before', async () => {
  const reads = newReads()
  reads.applied(5)
  const waits = [5, 4, 7, 9].map((index) => watch(reads.waitApplied(index)))
  reads.applied(7)
  await settled()
  assert.deepEqual(
    waits.map(({ state }) => state),
    ['resolved', 'resolved', 'resolved', 'pending'],
  )
})

for (const { name, leaderKnown, prepare, expected } of [
  { name: 'no leader is known', leaderKnown: false, prepare: barrier, expected: 'no-leader' },
  { name: 'no quorum confirmed the leader', leaderKnown: true, prepare: barrier, expected: 'read-timeout' },
  {
    name: 'the question got no answer',
    leaderKnown: true,
    prepare: (reads: Bench) => {
      const waiting = barrier(reads)
      ask(reads)
      return waiting
    },
    expected: 'read-timeout',
  },
  {
    name: 'the index in the answer was not applied, with or without a leader',
    leaderKnown: false,
    prepare: (reads: Bench) => {
      const waiting = barrier(reads)
      reads.answered(ask(reads), 10, 8)
      return waiting
    },
    expected: 'read-timeout',
  },
  {
    name: 'the requested index was not applied',
    leaderKnown: true,
    prepare: (reads: Bench) => watch(reads.waitApplied(10)),
    expected: 'index-not-reached',
  },
]) {
  test(`a read that times out reports the reason: ${name}`, async () => {
    const reads = newReads()
    const waiting: Watched<unknown> = prepare(reads)
    await settled()
    reads.tick(timeoutMs - 1, leaderKnown, 8)
    await settled()
    assert.equal(waiting.state, 'pending')
    reads.tick(timeoutMs, leaderKnown, 8)
    await settled()
    assert.equal(waiting.state, expected)
    assert.equal(reads.takeQuestion(timeoutMs), null, 'no read waits for an answer any more')
  })
}

test('only reads whose time is over are rejected', async () => {
  const reads = newReads()
  const hasty = barrier(reads, 0, 100)
  const patient = barrier(reads, 0, 1000)
  reads.tick(100, true, 0)
  await settled()
  assert.deepEqual([hasty.state, patient.state], ['read-timeout', 'pending'])
  reads.answered(ask(reads), 1, 1)
  await settled()
  assert.equal(patient.state, 'resolved')
})

test('the numbers of reads that wait for the quorum and for an index are both bounded', async () => {
  const reads = newReads(2)
  const asked = barrier(reads)
  const question = ask(reads)
  const waiting = barrier(reads)
  const applying = watch(reads.waitApplied(10))
  watch(reads.waitApplied(10))
  const refused = barrier(reads)
  const refusedToo = watch(reads.waitApplied(10))
  await settled()
  assert.deepEqual([refused.state, refusedToo.state], ['read-timeout', 'read-timeout'])
  reads.answered(question, 1, 1)
  const fits = barrier(reads)
  await settled()
  assert.deepEqual(
    [asked, waiting, applying, fits].map(({ state }) => state),
    ['resolved', 'pending', 'pending', 'pending'],
  )
})

test('a wait for an index that is already applied is never refused', async () => {
  const reads = newReads(0)
  reads.applied(5)
  const there = watch(reads.waitApplied(5))
  await settled()
  assert.equal(there.state, 'resolved')
})

test('a node that stops rejects every read and asks no more questions', async () => {
  const reads = newReads()
  const asked = barrier(reads)
  const question = ask(reads)
  const waiting = barrier(reads)
  const applying = watch(reads.waitApplied(10))
  reads.abandon()
  reads.answered(question, 1, 1)
  await settled()
  for (const { state } of [asked, waiting, applying]) assert.equal(state, 'shutting-down')
  assert.equal(reads.takeQuestion(0), null)
})

test('a read times out even while its question is in progress', async () => {
  const reads = newReads()
  const hasty = barrier(reads, 0, 100)
  const question = ask(reads)
  const patient = barrier(reads, 0, 1000)
  reads.tick(100, true, 0)
  reads.answered(question, 1, 1)
  await settled()
  assert.deepEqual([hasty.state, patient.state], ['read-timeout', 'pending'])
})

test('a read that waits for its index when the node stops is rejected', async () => {
  const reads = newReads()
  const waiting = barrier(reads)
  reads.answered(ask(reads), 10, 1)
  reads.abandon()
  await settled()
  assert.equal(waiting.state, 'shutting-down')
})

test('a wait for a commit ends with the commit, a timeout or the stop of the node, and the number of waits is limited', async () => {
  const reads = newReads(2)
  reads.tick(0, true, 3)
  assert.equal(await reads.waitCommitted(2, 1000), 3)
  const waits = [1000, 500, 1000].map((withinMs, i) => watch(reads.waitCommitted(i === 1 ? 4 : 3, withinMs)))
  reads.tick(100, true, 4)
  reads.tick(500, true, 4)
  await settled()
  assert.deepEqual(
    waits.map(({ value, state }) => value ?? state),
    [4, 4, 'read-timeout'],
  )
  const last = watch(reads.waitCommitted(4, 1000))
  reads.abandon()
  await settled()
  assert.equal(last.state, 'shutting-down')
})

test('a wait for a commit makes room for another one as soon as its client leaves', async () => {
  const reads = newReads(1)
  reads.tick(0, true, 3)
  const leaving = new AbortController()
  const waits = [0, 1].map(() => watch(reads.waitCommitted(3, 1000, leaving.signal)))
  await settled()
  assert.deepEqual(
    waits.map(({ state }) => state),
    ['pending', 'read-timeout'],
  )
  leaving.abort()
  await settled()
  assert.equal(waits[0]?.value, 3)
  const next = watch(reads.waitCommitted(3, 1000))
  reads.tick(1, true, 4)
  await settled()
  assert.equal(next.value, 4)
})

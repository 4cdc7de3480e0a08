// Runs the checker on histories that are known to be linearizable, or known not to be.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findUnlinearizable, type Operation } from './history/linearizability.ts'
import { Random } from './world/random.ts'

const never = Number.POSITIVE_INFINITY

function write(value: string | null, calledAt: number, returnedAt: number, key = 'k'): Operation {
  return { kind: 'write', key, value, calledAt, returnedAt }
}

function read(value: string | null, calledAt: number, returnedAt: number, key = 'k'): Operation {
  return { kind: 'read', key, value, calledAt, returnedAt }
}

const good: Readonly<Record<string, readonly Operation[]>> = {
  'nothing happened': [],
  'a register begins empty': [read(null, 1, 2)],
  'a read after a write sees it': [write('a', 1, 2), read('a', 3, 4)],
  'a read beside a write may see it': [write('a', 1, 4), read('a', 2, 3)],
  'a read beside a write may miss it': [write('a', 1, 4), read(null, 2, 3)],
  'two writes at once take effect in either order': [write('a', 1, 4), write('b', 2, 3), read('a', 5, 6)],
  'readers beside a write see it one after the other': [
    write('a', 1, 8),
    read(null, 2, 3),
    read('a', 4, 5),
    read('a', 6, 7),
  ],
  'a write of unknown outcome may never happen': [write('a', 1, never), read(null, 2, 3), read(null, 4, 5)],
  'a write of unknown outcome may happen late': [
    write('a', 1, never),
    read(null, 2, 3),
    write('b', 4, 5),
    read('a', 6, 7),
  ],
  'a deletion empties the register': [write('a', 1, 2), write(null, 3, 4), read(null, 5, 6)],
  'a deletion of unknown outcome explains an empty register': [
    write('a', 1, 2),
    write(null, 3, never),
    read('a', 4, 5),
    read(null, 6, 7),
  ],
  'keys are registers of their own': [
    write('a', 1, 2, 'x'),
    write('b', 3, 4, 'y'),
    read('a', 5, 6, 'x'),
    read('b', 7, 8, 'y'),
  ],
}

const bad: Readonly<Record<string, readonly Operation[]>> = {
  'a stale read': [write('a', 1, 2), write('b', 3, 4), read('a', 5, 6)],
  'a lost write': [write('a', 1, 2), read(null, 3, 4)],
  'a value that was never written': [read('a', 1, 2)],
  'a value before it is written': [read('a', 1, 2), write('a', 3, 4)],
  'a value that comes back after it was replaced': [
    write('a', 1, 2),
    write('b', 3, 8),
    read('b', 4, 5),
    read('a', 6, 7),
  ],
  'two readers that see writes in different orders': [
    write('a', 1, 10),
    write('b', 2, 11),
    read('a', 12, 13),
    read('b', 14, 15),
  ],
  'a write of unknown outcome that happens twice': [
    write('a', 1, never),
    read('a', 2, 3),
    write('b', 4, 5),
    read('b', 6, 7),
    read('a', 8, 9),
  ],
  'a write of unknown outcome seen before its call': [read('a', 1, 2), write('a', 3, never)],
  'a fault of one key among others': [
    write('a', 1, 2, 'x'),
    read(null, 3, 4, 'x'),
    write('b', 5, 6, 'y'),
    read('b', 7, 8, 'y'),
  ],
}

for (const [name, history] of Object.entries(good)) {
  test(`linearizable: ${name}`, () => assert.equal(findUnlinearizable(history), null))
}

for (const [name, history] of Object.entries(bad)) {
  test(`not linearizable: ${name}`, () => assert.notEqual(findUnlinearizable(history), null))
}

test('a thousand writes and deletions at once get a verdict', () => {
  const writes = Array.from({ length: 1000 }, (_, i) => write(i % 2 === 0 ? `${i}` : null, i, 1000 + i))
  assert.equal(findUnlinearizable([...writes, read('0', 2000, 2001)]), null)
  assert.equal(findUnlinearizable([...writes, read('0', 2000, 2001), read(null, 2002, 2003)]), 'k')
})

test('a value that is written twice is an error, and not a pass', () => {
  assert.throws(() => findUnlinearizable([write('a', 1, 2), write('a', 3, 4)]), /written twice/)
})

test('the verdict is that of trying every order', () => {
  const counts = { good: 0, bad: 0 }
  for (let seed = 1; seed <= 20_000; seed++) {
    const random = new Random(seed, 'orders')
    const values = ['a', 'b', 'c', null, null].filter(() => random.chance(0.8))
    const times = (): [number, number] => {
      const calledAt = random.below(20)
      return [calledAt, random.chance(0.1) ? never : calledAt + random.below(14)]
    }
    const reads = Array.from({ length: 4 }, () => read(random.pick([...values, null]), ...times()))
    const history = [...values.map((value) => write(value, ...times())), ...reads]
    const isGood = hasAnyOrder(history, null)
    counts[isGood ? 'good' : 'bad']++
    assert.equal(findUnlinearizable(history) === null, isGood, `seed ${seed}`)
  }
  assert.ok(counts.good > 2000 && counts.bad > 2000, JSON.stringify(counts))
})

function hasAnyOrder(operations: readonly Operation[], state: string | null): boolean {
  const firstAnswer = Math.min(...operations.map(({ returnedAt }) => returnedAt))
  if (firstAnswer === never) return true
  return operations.some(
    ({ kind, value, calledAt }, at) =>
      calledAt <= firstAnswer &&
      (kind === 'write' || value === state) &&
      hasAnyOrder(operations.toSpliced(at, 1), value),
  )
}

test('a simulated register is linearizable until one of its reads is falsified', () => {
  for (let seed = 1; seed <= 200; seed++) {
    const history = simulatedRegister(new Random(seed, 'register'))
    assert.equal(findUnlinearizable(history), null, `seed ${seed}`)
    const reads = history.filter(({ kind, value }) => kind === 'read' && value !== null)
    const last = reads.at(-1)
    if (last === undefined) continue
    const falsified = history.map((operation) =>
      operation === last ? { ...operation, value: 'never written' } : operation,
    )
    assert.equal(findUnlinearizable(falsified), 'k', `seed ${seed}`)
  }
})

/** Operations of several clients, each of which takes effect at a moment between its call and its answer. */
function simulatedRegister(random: Random): Operation[] {
  const moments = Array.from({ length: 40 }, (_, number) => {
    const at = random.between(0, 100)
    return {
      number,
      at,
      calledAt: at - random.exponential(4),
      returnedAt: at + random.exponential(4),
      isWrite: random.chance(0.4),
    }
  }).sort((a, b) => a.at - b.at)
  let state: string | null = null
  return moments.map(({ number, calledAt, returnedAt, isWrite }) => {
    if (isWrite) state = `v${number}`
    return {
      kind: isWrite ? 'write' : 'read',
      key: 'k',
      value: state,
      calledAt,
      returnedAt: isWrite && random.chance(0.2) ? never : returnedAt,
    }
  })
}

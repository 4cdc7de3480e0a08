// Snapshots and digests describe one position, although commands run between their slices. `SEED=N RUNS=1` replays a
// failure.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../src/js/machine/machine.ts'
import { Exports } from '../../../../src/js/machine/snapshots/exports.ts'
import { Tape } from '../../../../src/js/machine/snapshots/tape.ts'
import { Random } from '../../../sim/world/random.ts'
import { Log } from '../log.ts'
import { RandomCommand } from '../random-commands.ts'

/** Each kind of container is long enough for the pass to pause inside it. */
function state() {
  const numbers = Array.from({ length: 1100 }, (_, at) => at)
  const row = (id) => ({ id, next: [new Date(id), Buffer.from('abc'), new Uint8Array(3)] })
  const entries = () => numbers.map((at) => [at, at % 200 === 7 ? row(at) : at])
  return {
    first: row(0),
    list: entries().map(([, value]) => value),
    map: new Map(entries()),
    set: new Set(numbers),
    record: Object.fromEntries(entries()),
    last: Object.assign(Object.create(null), row(1)),
  }
}

const commands = {
  any: (own, seed) => new RandomCommand(seed).run(own),
  /** Moves subtrees between the parts that the pass has read, and those that it has not. */
  swap({ first, last }) {
    ;[first.next, last.next] = [last.next, first.next]
  },
  effects(_, seed, { setTimer, addJob, random }) {
    setTimer(`timer ${seed % 3}`, 3, this.swap)
    addJob('mails', random())
  },
}
const upgrades = { 2: (own) => void Object.assign(own.last, { upgraded: own.list.reverse().length }) }

/** Random commands can spoil a state that is not atomic. The refusal must then be that of the position too. */
function* textOrRefusal(portions: Iterable<string>): Generator<void, string> {
  let text = ''
  try {
    for (const portion of portions) {
      text += portion
      yield
    }
  } catch (error) {
    if (error.path === undefined) throw error
    return error.message
  }
  return text
}

function toEnd(reader: Generator<void, string>): string {
  for (;;) {
    const { done, value } = reader.next()
    if (done) return value
  }
}

function compare(seed: number): void {
  const random = new Random(seed, 'slices')
  const rules = { atomic: seed % 4 !== 0, state, commands }
  const start = new Log(defineMachine(rules)).snapshot
  const [busy, stopping] = [0, 1].map(() => new Log(defineMachine({ ...rules, version: 2, upgrades }), start))
  const open = new Map<Generator<void, string>, string>()
  for (let count = 0; count < 60 || open.size > 0; count++) {
    if (count < 60 && random.chance(0.2)) {
      const method = random.pick(['write', 'writeForDigest'])
      open.set(textOrRefusal(busy.replica[method]()), toEnd(textOrRefusal(stopping.replica[method]())))
    }
    const name = random.pick(['any', 'any', 'any', 'any', 'swap', 'effects'])
    const change = random.chance(0.04)
      ? random.pick([(log) => log.upgrade(), (log) => log.replica.restore(Buffer.from(start))])
      : (log) => [log.call(name, seed * 1000 + count), log.tick(1)]
    assert.deepEqual(change(busy), change(stopping))
    if (random.chance(0.4)) busy.replica.recorder.finishInSteps().next()
    for (const [reader, expected] of open) {
      const step = random.chance(0.3) && reader.next()
      if (!step.done) continue
      assert.ok(step.value === expected, `a text differs after command ${count}`)
      open.delete(reader)
    }
  }
}

it('snapshots and digests between random changes equal those of an instance that stopped at their position', () => {
  const first = Number(process.env.SEED ?? testSeed)
  for (let seed = first; seed < first + Number(process.env.RUNS ?? 16); seed++) {
    try {
      compare(seed)
    } catch (cause) {
      throw new Error(`SEED=${seed}: ${cause.message}`, { cause })
    }
  }
})

function table(atomic = true): Log {
  const rows = () => ({ rows: Array.from({ length: 20_000 }, () => ({ count: 0, text: 'x'.repeat(100) })) })
  return new Log(defineMachine({ atomic, state: rows, commands: { count: (own) => ++own.rows.at(-1).count } }))
}

it('a snapshot refuses what a read has put into an atomic state', () => {
  const log = table()
  for (const [value, message] of [
    [log.state.rows[0], /rows\[0\] and state.extra are the same object/],
    [log.state, /state and state.extra are the same object/],
    [new Array(2 ** 31), /has a hole at 0/],
  ]) {
    log.state.extra = value
    assert.throws(() => log.snapshot, message)
  }
})

it('a getter that throws fails the snapshot, and not the next command', () => {
  const log = table(false)
  Object.defineProperty(log.state.rows[9], 'total', { enumerable: true, get: () => assert.fail('no total') })
  const portions = log.replica.write()
  assert.equal(log.call('count').value, 1)
  assert.throws(() => [...portions], /rows\[9\] has the getter/)
})

it('commands stop making copies for a snapshot that is never read', async (t) => {
  const log = table()
  const { mock } = t.mock.method(Tape.prototype, 'keep')
  await new Exports(log.replica).snapshot([])
  await until('a command without a copy', () => {
    mock.resetCalls()
    log.call('count')
    return mock.callCount() === 0
  })
})

it('a command that is not atomic never has to finish the pass in one turn', async (t) => {
  const log = table(false)
  const exported = new Exports(log.replica)
  const { mock } = t.mock.method(Tape.prototype, 'finish')
  for (const begin of [() => exported.snapshot([]), () => exported.beginDigest({ timeoutMs: 30_000 })]) {
    await begin()
    log.call('count')
  }
  assert.equal(mock.callCount(), 0)
})

it('a digest in the background ends when the node has left, or the machine closes', async () => {
  const exported = new Exports(table().replica)
  const digest = async (hasLeft: boolean) => (await exported.beginDigest({ timeoutMs: 30_000 }))(() => hasLeft)
  assert.equal(typeof (await digest(false)), 'string')
  assert.equal(await digest(true), null)
  exported.isClosing = true
  assert.equal(await digest(false), null)
})

it('only the first member reads a large state at once, and a later one gets the same digest', async (t) => {
  const log = table()
  assert.ok(log.snapshot.length > 2_000_000)
  const begin = (place: number) => new Exports(log.replica).beginDigest({ timeoutMs: 30_000, place })
  const [first, later] = [await begin(0), await begin(0.5)]
  const { mock } = t.mock.method(Tape.prototype, 'step')
  t.mock.method(Object.getPrototypeOf(performance), 'now', () => 0)
  const digests = [later()]
  assert.equal(mock.callCount(), 0)
  digests.push(first())
  assert.ok(mock.callCount() > 0)
  log.call('count')
  assert.equal(await digests[0], await digests[1])
})

it('a digest that needs half of the timeout ends within it in an application that is always busy', async (t) => {
  const log = table()
  const exported = new Exports(log.replica)
  const expected = await (await exported.beginDigest({ timeoutMs: 0 }))()
  const timeoutMs = 2 * [...log.replica.writeForDigest()].length * 10
  // The clock is simulated. Each portion takes 10 ms, and each turn of the application 40 ms.
  let nowMs = 0
  t.mock.method(Object.getPrototypeOf(performance), 'now', () => nowMs)
  const portions = log.replica.writeForDigest()
  t.mock.method(log.replica, 'writeForDigest', function* () {
    for (const portion of portions) {
      nowMs += 10
      yield portion
    }
  })
  let next = setImmediate(function turn() {
    log.call('count')
    nowMs += 40
    next = setImmediate(turn)
  })
  t.after(() => clearImmediate(next))
  assert.equal(await (await exported.beginDigest({ timeoutMs }))(), expected)
  assert.ok(log.state.rows.at(-1).count > 5)
  assert.ok(nowMs < timeoutMs, `${nowMs} of ${timeoutMs}`)
})

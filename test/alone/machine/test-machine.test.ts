// testMachine runs a correct machine as a cluster does, and names the command and the place of each mistake.

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { types } from 'node:util'
import { copy, defineMachine } from '../../../src/js/machine/machine.ts'
import { testMachine } from '../../../src/js/testing/test-machine.ts'

const machineOf = (commands: object, more: object = {}) =>
  defineMachine({ state: () => ({ seats: new Map(), count: 0 }), commands, ...more })
const tested = (commands: object, more: object = {}) => testMachine(machineOf(commands, more))
const plain = { atomic: false }

const correct = {
  hold(state, seat, { now, random, setTimer }) {
    if (state.seats.has(seat)) throw new RangeError('taken')
    state.seats.set(seat, { since: new Date(now), code: random() })
    setTimer(seat, '10m', this.release, seat)
    return 'held'
  },
  release(state, seat, { now, addJob }) {
    addJob('mails', { seat, now }, { priority: 1 })
    state.seats.delete(seat)
  },
}

describe('testMachine', () => {
  it('runs each timer at its own time while it skips time, and shows the jobs', async () => {
    const booking = testMachine(machineOf(correct), { now: new Date(1000) })
    assert.equal(await booking.hold('A1'), 'held')
    await booking.skipTime('5m')
    await booking.hold('A2')
    await booking.skipTime(5 * 60_000 - 1)
    assert.deepEqual(booking.addedJobs('mails'), [])
    await booking.skipTime('1h')
    assert.deepEqual(booking.addedJobs('mails'), [
      { data: { seat: 'A1', now: 601_000 }, priority: 1 },
      { data: { seat: 'A2', now: 901_000 }, priority: 1 },
    ])
    assert.equal(await booking.read((state) => state.seats.size), 0)
  })

  it('rejects a call as an instance does, continues after it, and honours a key', async () => {
    const booking = tested(correct)
    assert.deepEqual([await booking.hold('A1', { key: 'a' }), await booking.hold('A1', { key: 'a' })], ['held', 'held'])
    await assert.rejects(
      booking.hold('A1'),
      ({ code, cause }) => code === 'command-failed' && cause instanceof RangeError,
    )
    await assert.rejects(booking.hold({ seats: new Set() }), /Cannot call hold: args\.seats is an instance of Set/)
    const cycle = []
    cycle.push(cycle)
    await assert.rejects(booking.hold(cycle), /args contains itself/)
    assert.equal(await booking.hold('A2'), 'held')
  })

  it('gives a copy from read, and runs a timer that is due first', async () => {
    const booking = tested({
      ...correct,
      free(_, seat, { setTimer }) {
        setTimer(seat, 0, this.release, seat)
      },
    })
    await booking.hold('A1')
    ;(await booking.read((state) => state.seats)).clear()
    assert.deepEqual(await booking.read((state) => [...state.seats.keys()]), ['A1'])
    await assert.rejects(
      booking.read((state) => state.seats.keys()),
      /not a promise, an iterator or a function/,
    )
    await booking.free('A1')
    assert.equal(await booking.read((state) => state.seats.size), 0)
  })

  it('leaves the clock and the random numbers of the process as they were, and allows a time in a log line', async () => {
    const [date, random] = [Date, Math.random]
    const lines = []
    assert.equal(await tested({ run: () => lines.push(new Date().toISOString()) && 'ok' }).run(), 'ok')
    assert.ok(Date === date && Math.random === random)
  })
})

describe('testMachine finds the clock of Temporal', {
  skip: !globalThis.Temporal && 'this build lacks Temporal',
}, () => {
  for (const name of ['instant', 'zonedDateTimeISO', 'plainDateTimeISO', 'plainDateISO', 'plainTimeISO'])
    it(`in Temporal.Now.${name}(), and puts the real clock back`, async () => {
      const real = Temporal.Now[name]
      const machine = tested({ run: () => String(Temporal.Now[name]('UTC')).slice(0, 10) })
      await assert.rejects(machine.run(), /command run is not deterministic: its result .* It calls Temporal\.Now:/)
      assert.equal(Temporal.Now[name], real)
    })
})

describe('testMachine finds', () => {
  let outside = 0
  const defaults = { isPaid: false }
  class Seat {}
  const mistakes = {
    'Date.now() in the state': [
      (state) => void state.seats.set('A1', { since: Date.now() }),
      /^The command run is not deterministic: state\.seats\.get\('A1'\)\.since is \d+, but \d+ .* It calls Date\.now\(\)/,
    ],
    'new Date() in a result': [
      () => ({ day: new Date().getDay() }),
      /command run .*: its result\.day is .* or new Date\(\)/,
    ],
    'the clock in a condition': [
      (state, _, { now }) => void (Date.now() > now + 60_000 && state.count++),
      /state\.count is 0, but 1/,
    ],
    'the clock in a timer': [
      function (_, __, { setTimer }) {
        setTimer('hold', new Date(Date.now() + 1000), this.run)
      },
      /command run .*: timers\.get\('hold'\)\.dueMs is/,
    ],
    'Math.random(), even with a small chance': [
      (state) => void (Math.random() < 0.0001 && state.count++),
      /command run .*: state\.count is 1, but 0 .* It calls Math\.random\(\)/,
    ],
    'a random id in a job': [
      (_, __, { addJob }) => addJob('mails', { id: crypto.randomUUID() }),
      /jobs\.get\('mails'\)\[0\]\.data\.id is/,
    ],
    'a counter outside the state': [
      (state) => void state.seats.set('A1', ++outside),
      /command run .*: state\.seats\.get\('A1'\) is 1, but 2 .* move any variable outside/,
    ],
    'an object from outside the state': [
      (state) => void state.seats.set('A1', defaults),
      /^The command run has put an object from outside the state into state\.seats\.get\('A1'\)/,
      plain,
    ],
    'a throw after a change': [
      (state) => {
        state.count++
        throw new Error('sold out')
      },
      /^The command run has changed state\.count, and then failed with "sold out"/,
      plain,
    ],
    'a class instance': [
      (state) => void state.seats.set('A1', new Seat()),
      /after the command run: state\.seats\.get\('A1'\) is an instance of Seat/,
      plain,
    ],
    'an object in two places': [
      (state) => {
        state.last = {}
        state.seats.set('A1', state.last)
      },
      /after the command run: state\.seats\.get\('A1'\) and state\.last are the same object/,
      plain,
    ],
  }
  for (const [name, [run, message, more]] of Object.entries(mistakes)) {
    it(name, async () => {
      const machine = tested({ run }, more)
      await assert.rejects(machine.run(), { message })
      // A test that catches the rejection must still fail.
      await assert.rejects(
        machine.read(() => 1),
        { message },
      )
    })
  }

  it('a variable that carries a value from one command to another', async () => {
    let price = 5
    const shop = tested({ setPrice: (_, to) => (price = to), buy: (state) => (state.count += price) })
    await shop.buy()
    await assert.rejects(
      shop.setPrice(7),
      /The command buy .*: state\.count is 5, but 7 on a replay after the command setPrice/,
    )
  })

  it('a mistake or an error in the command of a timer', async () => {
    const start = function (_, __, { setTimer }) {
      setTimer('expiry', '1m', this.run)
    }
    for (const [run, message] of [
      [
        (state) => (state.count = Date.now()),
        /The command run of the timer 'expiry' is not deterministic: state\.count/,
      ],
      [() => assert.fail('no seat'), /The command run of the timer 'expiry' has failed: no seat/],
    ]) {
      const machine = tested({ start, run })
      await machine.start()
      await assert.rejects(machine.skipTime('1m'), message)
    }
  })

  it('a read that changes the state', async () => {
    await assert.rejects(
      tested(correct).read((state) => state.seats.set('A1', 1).size),
      /read has changed state\.seats\.get\('A1'\)/,
    )
  })
})

describe('upgradeTo', () => {
  const add =
    (factor: (version: number) => number) =>
    (state, by, { version }) =>
      (state.count += by * factor(version))
  async function running() {
    const machine = tested({ add: add(() => 1) })
    await machine.add(5)
    return machine
  }

  it('keeps the state, runs the upgrade, and has the new commands', async () => {
    const commands = { add: add((version) => version), show: (state) => state.note }
    const next = await (await running()).upgradeTo(
      machineOf(commands, {
        version: 2,
        upgrades: {
          2: (state) => {
            state.note = 'new'
          },
        },
      }),
    )
    assert.deepEqual(
      [await next.add(5), await next.show(), await next.read((_, { version }) => version)],
      [15, 'new', 2],
    )
  })

  it('finds a rule that has changed for old commands', async () => {
    await assert.rejects(
      (await running()).upgradeTo(machineOf({ add: add(() => 2) }, { version: 2 })),
      /the command add acts differently: state\.count is 10 instead of 5\. Keep the old rule: if \(version >= 2\)/,
    )
  })

  it('finds a new field that no upgrade adds, and one that an old command uses', async () => {
    const more = { version: 2, state: () => ({ seats: new Map(), count: 0, bids: [] }) }
    await assert.rejects(
      (await running()).upgradeTo(machineOf({ add: add(() => 1) }, more)),
      /state\.bids is new in state\(\)/,
    )
    const early = machineOf({ add: (state) => state.bids.length }, more)
    await assert.rejects((await running()).upgradeTo(early), /it throws "Cannot read properties of undefined/)
  })

  it('finds a new command without a new version, and an upgrade that reads the clock', async () => {
    const same = { add: add(() => 1) }
    const next = await (await running()).upgradeTo(machineOf({ ...same, reset() {} }))
    await assert.rejects(next.reset(), { code: 'unknown-command', message: /raise `version`/ })
    const upgrades = {
      2: (state) => {
        state.since = Date.now()
      },
    }
    await assert.rejects(
      next.upgradeTo(machineOf(same, { version: 2, upgrades })),
      /The upgrade to version 2 is not deterministic: state\.since/,
    )
  })
})

describe('testMachine with atomic commands', () => {
  it('accepts timers, copies and a throw after a change', async () => {
    const booking = tested({
      ...correct,
      clone: (state) => void state.seats.set('B1', copy(state.seats.get('A1'))),
      fail(state) {
        state.seats.clear()
        throw new Error('no')
      },
    })
    await booking.hold('A1')
    await booking.clone()
    await assert.rejects(booking.fail(), { code: 'command-failed' })
    await booking.skipTime('1h')
    assert.deepEqual(await booking.read((state) => [...state.seats.keys()]), ['B1'])
  })

  it('finds code that drafts mislead', async () => {
    for (const run of [(state) => structuredClone(state).count, (state) => types.isMap(state.seats)])
      await assert.rejects(tested({ run }).run(), /Drafts have misled the command run: .*copy\(\)/s)
  })

  it('recommends a Map for the key __proto__', async () => {
    const booking = tested({ put: (state, key) => Reflect.set(state, key, 1) })
    await assert.rejects(booking.put('__proto__'), /"__proto__", keep it in a Map/)
  })

  it('yields changes to a watch until it is closed', async () => {
    const booking = tested(correct)
    const sizes = booking.watch((state) => state.seats.size)
    assert.equal((await sizes.next()).value, 0)
    const [changed] = await Promise.all([sizes.next(), booking.hold('A1')])
    assert.equal(changed.value, 1)
    const [last] = await Promise.all([sizes.next(), booking.close()])
    assert.equal(last.done, true)
  })

  it('reports a forgotten version and a missing upgrade', async () => {
    await assert.rejects(tested(correct, plain).upgradeTo(machineOf(correct)), /Set `version: 2`/)
    const second = { version: 2 }
    const upgraded = await tested(correct, plain).upgradeTo(machineOf(correct, { ...second, upgrades: { 2() {} } }))
    await assert.rejects(upgraded.upgradeTo(machineOf(correct, second)), /lacks upgrade 2/)
  })
})

describe('testMachine with a saved state', () => {
  const directory = mkdtempSync(join(tmpdir(), 'saved-state-'))
  const from = join(directory, 'state')
  after(() => rmSync(directory, { recursive: true }))

  for (const length of [1, 2_000_000])
    it(`upgrades a state with a text of length ${length}, and runs no timer until time is skipped`, async () => {
      const rows = [
        { machine: 1, version: 1, names: ['add'], draws: 0 },
        ['timer', 'a', 5000, 'add', ''],
        ['state', { count: 7, text: 'x'.repeat(length) }],
      ]
      writeFileSync(from, rows.map((row) => `${JSON.stringify(row)}\n`).join(''))
      const upgrades = { 2: (state) => (state.count *= 10) }
      const machine = machineOf({ add: (state) => ++state.count }, { version: 2, upgrades })
      const counter = testMachine(machine, { from })
      assert.equal(await counter.add(), 71)
      await counter.skipTime(1)
      assert.equal(await (await counter.upgradeTo(machine)).add(), 73)
    })

  it('refuses a state that is not atomic, until the machine has a new version or `atomic: false`', async () => {
    writeFileSync(from, '{"machine":1,"version":1,"names":["add"],"draws":0}\n["state",{"count":7}]\n')
    const start = (more: object) => testMachine(machineOf({ add: (state) => ++state.count }, more), { from })
    assert.throws(() => start({}), /Set `version: 2`.* or `atomic: false`/)
    assert.deepEqual([await start({ version: 2 }).add(), await start(plain).add()], [8, 8])
  })

  it('says what is wrong with another file', () => {
    const causes = { RAFTSNAP: /whole backup/, '{}': /not hold a state/, '{"machine":1}\n': /first started/ }
    for (const [text, cause] of Object.entries(causes)) {
      writeFileSync(from, text)
      assert.throws(() => testMachine(machineOf(correct), { from }), cause)
    }
    assert.throws(() => testMachine(machineOf(correct), { from: join(directory, 'none') }), /ENOENT/)
  })
})

it('testMachine refuses a key that belongs to other arguments or to another command', async () => {
  const add = (state, by) => (state.count += by)
  const counter = testMachine(defineMachine({ state: () => ({ count: 0 }), commands: { add, other: add } }))
  const refusal = { code: 'idempotency-key-reused', outcome: 'not_applied', status: 422 }
  await counter.add(1, { key: 'a' })
  await assert.rejects(counter.add(2, { key: 'a' }), refusal)
  await assert.rejects(counter.other(1, { key: 'a' }), refusal)
  assert.deepEqual([await counter.add(1, { key: 'a' }), await counter.add(1)], [1, 2])
})

it('a tested machine keeps the digits of an integer, as a started one does', async () => {
  const ids = [2n ** 53n + 1n, 1.8e18]
  const machine = tested({
    post(_state, given, { addJob }) {
      addJob('ids', given)
      return given
    },
  })
  assert.deepEqual(await machine.post(ids), ids)
  assert.deepEqual(machine.addedJobs('ids'), [{ data: ids }])
})

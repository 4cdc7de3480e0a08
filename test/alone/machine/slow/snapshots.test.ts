// A snapshot gives back the state, or fails with the path of what it cannot hold.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { runInNewContext } from 'node:vm'
import { defineMachine } from '../../../../src/js/machine/machine.ts'
import { readStateInPieces } from '../../../../src/js/machine/snapshots/piece-reader.ts'
import { readState } from '../../../../src/js/machine/snapshots/state-reader.ts'
import { portionLength, writeState } from '../../../../src/js/machine/snapshots/state-writer.ts'
import { fc } from '../../../tools/fast-check.ts'
import { Log } from '../log.ts'

const textOf = (state: object) => [...writeState(state, 'Cannot write')].join('')

it('any state of the allowed kinds comes back equal, in the same order, and with the same text', async () => {
  const key = fc.oneof(fc.string(), fc.constantFrom('$map', '$$', '$', '__proto__', 'constructor', '7', 'toJSON'))
  const bytes = fc.uint8Array({ maxLength: 5 })
  const leaves = [key, fc.double(), fc.bigInt(), fc.constantFrom(null, undefined, true, '\uD800\n')]
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 4 },
      ...leaves,
      fc.date({ noInvalidDate: true }),
      bytes,
      bytes.map((each) => Buffer.from(each)),
      fc.array(tie('value'), { maxLength: 3 }),
      fc.dictionary(key, tie('value'), { maxKeys: 3 }),
      fc.array(tie('value'), { maxLength: 3 }).map((items) => new Set(items)),
      fc.array(fc.tuple(tie('value'), tie('value')), { maxLength: 3 }).map((entries) => new Map(entries)),
    ),
  }))
  await fc.assert(
    fc.property(value, (each) => {
      const text = textOf({ each })
      assert.deepEqual(readState(text), { each })
      assert.equal(textOf(readState(text)), text)
      assert.equal(textOf(readStateInPieces(Buffer.from(text), text.length % 40)), text)
    }),
    { numRuns: 3000 },
  )
})

it('an invalid date and the objects of a sandbox, as jest has, come back too', () => {
  assert.ok(Number.isNaN(readState(textOf([new Date('')]))[0].getTime()))
  const state = runInNewContext('({ list: [new Map([[1, new Set([new Date(5)])]])] })')
  assert.deepEqual(readState(textOf(state)), { list: [new Map([[1, new Set([new Date(5)])]])] })
})

it('what would come back differently fails with its path', () => {
  class Seat {}
  class Seats extends Map {}
  const user = { name: 'ada' }
  const cycle = { next: [] }
  cycle.next.push(cycle)
  const deep = Array.from({ length: 600 }).reduce((next) => ({ next }), {})
  for (const [state, message] of [
    [{ seats: new Map([['A 1', [new Seat()]]]) }, "state.seats.get('A 1')[0] is an instance of Seat"],
    [{ 'all seats': new Seats() }, "state['all seats'] is an instance of Seats"],
    [{ pattern: /a/ }, 'state.pattern is an instance of RegExp'],
    [{ numbers: new Float64Array(1) }, 'state.numbers is an instance of Float64Array'],
    [{ child: Object.create(user) }, 'state.child is an instance of'],
    [{ run() {} }, 'state.run is a function'],
    [new Set([Symbol('a')]), 'state[0] is a symbol'],
    [
      { users: [user], seats: new Map([[1, { user }]]) },
      'state.users[0] and state.seats.get(1).user are the same object',
    ],
    [cycle, 'state and state.next[0] are the same object'],
    [
      {
        cart: {
          get total() {
            return 1
          },
        },
      },
      'state.cart has the getter or hidden property total',
    ],
    [{ [Symbol('tag')]: 1 }, 'state has the getter or hidden property Symbol(tag)'],
    [{ row: new Array(2) }, 'state.row has a hole at 0'],
    [{ found: 'a'.match(/a/) }, 'state.found has the extra property index'],
    [{ map: Object.assign(new Map(), { A1: 'ada' }) }, 'state.map has the extra property A1'],
    [deep, 'is deeper than 500 levels'],
  ])
    assert.throws(
      () => textOf(state),
      (error) => error.message.includes(message) || assert.fail(error.message),
    )
})

it('the deepest state that is written can be read', () => {
  const nested = (depth: number) => Array.from({ length: depth }).reduce((next) => new Map([[1, next]]), new Map())
  assert.equal(textOf(readState(textOf(nested(500)))), textOf(nested(500)))
  assert.equal(textOf(readStateInPieces(Buffer.from(textOf(nested(500))), 0)), textOf(nested(500)))
  assert.throws(() => textOf(nested(501)), /deeper than 500/)
})

it('a large state with many timers is written in small portions, wherever its size is', () => {
  const machine = defineMachine({
    state: () => ({ deep: { map: new Map(), numbers: [], fields: {} } }),
    commands: {
      fill({ deep }, count, { setTimer }) {
        for (let at = 0; at < count; at++) {
          deep.map.set(at, { user: `user ${at}` })
          deep.numbers.push(at)
          deep.fields[`field ${at}`] = at
          setTimer(`timer ${at}`, '1h', this.fill, 0)
        }
      },
    },
  })
  const log = new Log(machine)
  log.call('fill', 20_000)
  assert.ok(Math.max(...[...log.replica.write()].map(({ length }) => length)) < portionLength + 200)
  assert.equal(new Log(machine, log.snapshot).snapshot, log.snapshot)
})

// Stored snapshots must open in later releases, and instances with different releases compare results and digests.
it('the form of results and snapshots is fixed', () => {
  const machine = defineMachine({
    atomic: false,
    version: 2,
    state: () => ({ seats: new Map() }),
    commands: {
      hold(state, seat, { now, random, setTimer, addJob }) {
        state.seats.set(seat, { $at: new Date(now), price: 10n, code: Buffer.from('a'), tags: new Set([undefined]) })
        setTimer(`hold/${seat}`, '10m', this.hold, seat)
        addJob('mails', { seat }, { attempts: 3 })
        return random()
      },
    },
  })
  const log = new Log(machine)
  assert.deepEqual(log.call('hold', 'A1'), { value: 0.27807074233265183, effects: 3625233745 })
  const snapshot = String.raw`{"machine":1,"version":2,"names":["hold"],"draws":1}
["timer","hold/A1",1600000,"hold","\"A1\""]
["outbox","mails",{"count":0,"hash":0},false,""]
["job","{\"addJob\":\"mails\",\"data\":{\"seat\":\"A1\"},\"attempts\":3}"]
["state",{"seats":{"$map":[["A1",{"$$at":{"$date":1000000},"price":{"$bigint":"10"},"code":{"$buffer":"YQ=="},"tags":{"$set":[{"$undefined":true}]}}]]}}]
`
  assert.equal(log.snapshot, snapshot)
  assert.deepEqual(new Log(machine, snapshot).state, log.state)
  for (const wrong of [
    '',
    '{"seats":[]}',
    '{"machine":10}\n',
    snapshot.slice(0, -1),
    snapshot.slice(0, snapshot.indexOf('["state')),
  ])
    assert.throws(() => log.replica.restore(Buffer.from(wrong)), /Cannot restore the snapshot/)
  assert.equal(log.snapshot, snapshot)
})

it('a large object that every row shares fails the snapshot before its notes fill the memory', () => {
  const rates = Array.from({ length: 100_000 }, () => 1)
  const doubled = Array.from({ length: 60 }).reduce((inner) => [inner, inner], [])
  for (const state of [rates.map(() => ({ rates })), doubled])
    assert.throws(() => textOf(state), /the same object|in another place/)
})

it('a snapshot keeps the timers and jobs of its own moment', () => {
  const commands = {
    step(state, _, { setTimer, addJob }) {
      setTimer('step', ++state.count, this.step)
      addJob('mails', state.count)
    },
  }
  const log = new Log(defineMachine({ state: () => ({ count: 0 }), commands }))
  log.call('step')
  const [expected, portions] = [log.snapshot, log.replica.write()]
  log.call('step')
  assert.equal([...portions].join(''), expected)
})

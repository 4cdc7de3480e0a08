// What `read` and `watch` return, and that the methods of arrays cannot change an atomic state from there.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { copy, defineMachine } from '../../../src/js/machine/machine.ts'
import { lookAt } from '../../../src/js/machine/reading.ts'
import { testMachine } from '../../../src/js/testing/test-machine.ts'
import { Log } from './log.ts'

const state = () => ({ rows: [3, 1, 2], byId: new Map([[1, [{ tags: ['b', 'a'] }]]]), bytes: Buffer.from('cab') })
const renew = (own) => void Object.assign(own, state()).rows.push(0)
const release = (more = {}) => defineMachine({ state, commands: { renew }, ...more })
const read = (log: Log, look) => lookAt(log.replica.contents, look)

function upgraded(from: object, upgrades: object): Log {
  const log = new Log(release({ version: 2, upgrades }), new Log(from).snapshot)
  log.upgrade()
  return log
}

const sources = {
  'the initial state': () => new Log(release()),
  'a snapshot': () => new Log(release(), new Log(release()).snapshot),
  'an upgrade': () => upgraded(release(), { 2: renew }),
  'the switch to atomic commands': () => upgraded(release({ atomic: false }), {}),
  'a command': () => {
    const log = new Log(release())
    log.call('renew')
    return log
  },
}

const looks = [
  ...['reverse', 'pop', 'shift', 'splice', 'push', 'unshift', 'fill', 'copyWithin'].map((name) => ({ rows }) => [
    rows[name](1),
    rows,
  ]),
  ({ rows }) => rows.sort(),
  ({ rows }) => [rows.sort().pop(), rows.reverse().shift(), rows.length],
  ({ byId }) => byId.get(1).pop().tags.sort(),
  ({ bytes }) => bytes.sort().reverse(),
]

for (const [source, make] of Object.entries(sources))
  it(`a read gets the usual answers from the arrays of ${source}, and leaves them unchanged`, () => {
    const log = make()
    const before = log.snapshot
    for (const look of looks) {
      assert.deepEqual(read(log, look), look(copy(log.state)))
      assert.throws(() => read(log, (own) => look(own).missing.field), /reading 'field'/)
      assert.equal(log.snapshot, before)
    }
  })

it('an async read is refused, and changes nothing before or after its await', async (t) => {
  t.mock.method(process, 'emitWarning', () => {})
  const log = new Log(release())
  let rest: Promise<unknown>
  function look({ rows }) {
    rest = Promise.resolve(rows.reverse()).then(() => rows.sort())
    return rest
  }
  assert.throws(() => read(log, look), /not a promise/)
  await assert.rejects(rest, /Cannot call sort on the state after its read/)
  assert.deepEqual(log.state, state())
})

it('an upgrade changes arrays in place', () => {
  assert.deepEqual(upgraded(release(), { 2: ({ rows }) => rows.sort().push(4) }).state.rows, [1, 2, 3, 4])
})

it('a watch may reverse an array, and yields a Buffer as a Buffer', async () => {
  const machine = testMachine(release())
  const values = machine.watch(({ rows, bytes }) => [rows.reverse(), bytes])
  assert.deepEqual((await values.next()).value, [[2, 1, 3], Buffer.from('cab')])
  await machine.renew()
  assert.deepEqual((await values.next()).value, [[0, 2, 1, 3], Buffer.from('cab')])
  await machine.close()
})

it('a read copies each Buffer as a Buffer, wherever it is', () => {
  const bytes = () => Buffer.from('ab')
  const value = { all: [bytes(), Uint8Array.of(1), new Map([[bytes(), { bytes: bytes() }]]), new Set([bytes()])] }
  value.all.push(value)
  const result = read(new Log(release()), () => value)
  assert.deepEqual(result, value)
  result.all[0].fill(0)
  assert.deepEqual(value.all[0], bytes())
})

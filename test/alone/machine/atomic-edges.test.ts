// Unusual states and errors that must not stop an atomic machine, or change anything behind its drafts.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { DraftedState } from '../../../src/js/machine/atomic-state.ts'
import { Drafts } from '../../../src/js/machine/drafts/drafts.ts'
import { maxDepth } from '../../../src/js/machine/flaws.ts'
import { defineMachine } from '../../../src/js/machine/machine.ts'
import { rehearse } from '../../../src/js/machine/upgrades.ts'
import { Log } from './log.ts'

it('the deepest state that commands can build is restored from its snapshot', () => {
  const grow = (state) => void Object.assign(state, { head: { next: state.head, cents: 1n } })
  const machine = defineMachine({ state: () => ({}), commands: { grow } })
  const log = new Log(machine)
  for (let count = 0; count <= maxDepth; count++) log.call('grow')
  assert.equal(log.thrown.length, 1)
  assert.deepEqual(new Log(machine, log.snapshot).tick(), log.tick())
})

it('the rehearsal of the switch finds the properties at which the real switch would stop', () => {
  const flawed = [
    'abc'.match(/b/),
    Object.assign(new Map(), { ada: 1 }),
    { [Symbol('tag')]: 1 },
    Object.defineProperty({}, 'total', { get: () => 1, enumerable: true }),
  ]
  for (const value of flawed) {
    const definition = { state: () => ({}), commands: { keep: (state) => void Object.assign(state, { value }) } }
    const { snapshot } = new Log(defineMachine({ ...definition, atomic: false }))
    const log = new Log(defineMachine({ ...definition, version: 2 }), snapshot)
    log.call('keep')
    assert.throws(() => rehearse(log.rules, log.replica.contents, log.nowMs), /state.value has the .* property/)
    assert.throws(() => log.upgrade(), /state.value has the .* property/)
  }
})

it('a thrown error loses only its drafts, and the objects of the application stay themselves', () => {
  const [reason, rates] = [Object.freeze({ status: 402 }), new Map([['EUR', 1]])]
  const service = Object.assign(new (class Service {})(), { rates })
  const { error } = new DraftedState({ row: { cents: 1 } }).run(({ row }) => {
    throw Object.assign(new Error('too low'), { reason, service, rows: [row, Object.freeze({ row }), new Set([row])] })
  })
  assert.equal(error.reason, reason)
  assert.equal(service.rates, rates)
  assert.deepEqual(error.rows, [{ cents: 1 }, { row: { cents: 1 } }, new Set([{ cents: 1 }])])
})

it('a Buffer in a command shares its memory with nothing else', () => {
  const { result } = new DraftedState({ bytes: Buffer.from('ab') }).run(({ bytes }) => bytes.buffer.byteLength)
  assert.equal(result, 2)
})

it('a collection refuses a new entry before V8 would refuse it during the commit', () => {
  // Filling a real one would take seconds.
  const atomic = new DraftedState({ seen: Object.defineProperty(new Set(['a']), 'size', { value: 8_000_000 }) })
  assert.match(String(atomic.run(({ seen }) => seen.add('b').size).error), /state.seen would have more than 8000000/)
  assert.equal(atomic.run(({ seen }) => seen.add('b').delete('a')).result, true)
})

it('a splice, a shift and an unshift make drafts only of the rows that they return', (t) => {
  const atomic = new DraftedState({ rows: Array.from({ length: 1000 }, (_, id) => ({ id })) })
  const { mock } = t.mock.method(Drafts.prototype, 'draftOf')
  atomic.run(({ rows }) => [rows.splice(700, 1), rows.splice(300, 1), rows.shift(), rows.unshift({ id: -1 })])
  assert.deepEqual(
    mock.calls.slice(1).map(({ result }) => result.base.id),
    [700, 300, 0],
  )
  assert.equal(atomic.hash, new DraftedState(structuredClone(atomic.state)).hash)
})

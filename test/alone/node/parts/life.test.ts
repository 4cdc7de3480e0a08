// The phases of a node, from its start to its stop.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type LifeEvent, lifeAfter, type NodeLife } from '../../../../src/server/node/shared/life.ts'

function after(events: readonly LifeEvent[]): NodeLife {
  return events.reduce<NodeLife>(lifeAfter, { phase: 'new' })
}

test('a node keeps what it has announced until it has stopped', () => {
  const events = ['start', 'announce-stop', 'ask-to-leave', 'begin-stop', 'confirm-leaving', 'halt'] as const
  assert.deepEqual(after(events), { phase: 'stopped', farewell: { hasAnnouncedStop: true, leaving: 'confirmed' } })
})

test('a node that has failed does not run again when it is asked to leave', () => {
  assert.equal(after(['start', 'halt', 'announce-stop', 'ask-to-leave']).phase, 'stopped')
})

test('an illegal transition is a broken invariant', () => {
  const cases: readonly (readonly LifeEvent[])[] = [
    ['halt', 'start'],
    ['ask-to-leave'],
    ['start', 'confirm-leaving'],
    ['start', 'halt', 'begin-stop'],
    ['halt', 'halt'],
  ]
  for (const events of cases) assert.throws(() => after(events), { name: 'InvariantError' }, events.join(', '))
})

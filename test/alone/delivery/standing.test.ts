// The transitions of a listener's standing.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type StandingEvent, transition } from '../../../src/server/delivery/listener/standing.ts'

const after = (...events: StandingEvent[]) => events.reduce(transition, { type: 'in-step' })
const setBack: StandingEvent[] = [
  { type: 'names', position: 4 },
  { type: 'is-questioned' },
  { type: 'is-followed', direction: 'back' },
]

test('a listener stays astray while it names positions that the node has not followed', () => {
  const standing = after({ type: 'names', position: 4 }, { type: 'is-questioned' }, { type: 'names', position: 5 })
  assert.deepEqual(standing, { type: 'astray', position: 5, setBacks: 0 })
})

test('the set-backs add up until the listener takes a command, or an operator redelivers', () => {
  assert.deepEqual(after(...setBack, ...setBack), { type: 'named', position: 4, setBacks: 2 })
  for (const type of ['agrees', 'is-redelivered'] as const)
    assert.deepEqual(after(...setBack, { type }, ...setBack), { type: 'named', position: 4, setBacks: 1 })
})

test('an event that cannot occur in a standing throws', () => {
  assert.throws(() => after({ type: 'is-questioned' }), /in-step cannot have the event is-questioned/)
  assert.throws(() => after({ type: 'rewinds' }, { type: 'names', position: 4 }), /rewinding cannot/)
})

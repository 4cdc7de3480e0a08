// Which members vote. Each test follows the plan until it asks for no more changes.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Observed, planChanges } from '../../../../../../src/server/node/members/voter-plan.ts'
import {
  type Configuration,
  type Member,
  voterIds,
  voterLimits,
} from '../../../../../../src/server/raft/configuration.ts'
import { changed } from '../../../../../../src/server/raft/membership.ts'
import { fc } from '../../../../../tools/fast-check.ts'

const dayMs = 86_400_000
const healthy = { state: 'ready', zone: null, leads: false, isLeaving: false, isSteady: true, isChosen: false } as const

class Fleet {
  configuration: Configuration = { members: [], maxVoters: 5 }
  readonly facts = new Map<string, Partial<Observed>>([['n1', { leads: true }]])
  unixMs = 0
  #count = 0

  constructor(voters: number, standbys = 0) {
    this.add(voters, 'voter').add(standbys, 'standby')
  }

  add(count: number, role: Member['role'] = 'joining'): this {
    const ids = Array.from({ length: count }, () => `n${++this.#count}`)
    const members = [...this.configuration.members, ...ids.map((id) => ({ id, peerAddress: `${id}:1`, role }))]
    this.configuration = { ...this.configuration, members }
    return this
  }

  set(facts: Partial<Observed>, ...ids: readonly string[]): this {
    for (const id of ids) this.facts.set(id, { ...this.facts.get(id), ...facts })
    return this
  }

  /** One letter for each member. */
  zones(letters: string): this {
    for (const [at, zone] of [...letters].entries()) this.set({ zone }, `n${at + 1}`)
    return this
  }

  get voters(): readonly string[] {
    return voterIds(this.configuration)
  }

  get observed(): readonly Observed[] {
    return this.configuration.members.map((member) => ({ ...healthy, ...this.facts.get(member.id), ...member }))
  }

  /** Returns the changes. */
  settle(): readonly string[] {
    const steps: string[] = []
    for (;;) {
      const [change] = planChanges(this.configuration, this.observed, { unixMs: this.unixMs, forgetAfterMs: dayMs })
      if (change === undefined) return steps
      assert.ok(steps.length < 500, `The plan does not end: ${steps.slice(-6).join(', ')}`)
      steps.push('id' in change ? `${change.kind} ${change.id}` : change.kind)
      this.configuration = changed(this.configuration, change)
    }
  }
}

test('a fourth node stands by until a fifth comes, and then both vote', () => {
  const fleet = new Fleet(3)
  assert.deepEqual(fleet.add(1).settle(), ['stand-by n4'])
  assert.deepEqual(fleet.add(1).settle(), ['promote n4', 'promote n5'])
  assert.deepEqual(fleet.add(2).settle(), ['stand-by n6', 'stand-by n7'])
})

test('a second node stands by until a third comes, but two voters stay', () => {
  const fleet = new Fleet(1)
  assert.deepEqual(fleet.add(1).settle(), ['stand-by n2'])
  assert.deepEqual(fleet.add(1).settle(), ['promote n2', 'promote n3'])
  assert.deepEqual(new Fleet(2).settle(), [])
})

test('an upgraded cluster of ten voters gets a limit and shrinks to five, and its leader keeps its vote', () => {
  const fleet = new Fleet(10).set({ leads: false }, 'n1').set({ leads: true }, 'n10')
  fleet.configuration = { members: fleet.configuration.members }
  assert.equal(fleet.settle()[0], 'voters')
  assert.deepEqual(fleet.voters, ['n1', 'n2', 'n3', 'n4', 'n10'])
  fleet.configuration = changed(fleet.configuration, { kind: 'voters', maxVoters: 7 })
  assert.deepEqual(fleet.settle(), ['promote n5', 'promote n6'])
})

test('a lost voter goes before its successor comes', () => {
  assert.deepEqual(new Fleet(5, 1).set({ state: 'lost' }, 'n2').settle(), ['stand-by n2', 'promote n6', 'lose n2'])
  assert.deepEqual(new Fleet(3, 1).set({ state: 'lost' }, 'n2').settle(), ['stand-by n2', 'promote n4', 'lose n2'])
})

test('a voter that has been silent for less than a minute stays', () => {
  assert.deepEqual(new Fleet(5, 2).set({ state: 'unready' }, 'n2', 'n3').settle(), [])
})

test('five voters become three without a successor, and five again when the lost one returns', () => {
  const fleet = new Fleet(5).set({ state: 'lost' }, 'n2').set({ state: 'unready' }, 'n3')
  fleet.settle()
  assert.deepEqual(fleet.voters, ['n1', 'n4', 'n5'])
  fleet.set({ state: 'ready' }, 'n2', 'n3').settle()
  assert.equal(fleet.voters.length, 5)
})

test('of nine machines, six can be lost two at a time, and the last three keep their votes', () => {
  const fleet = new Fleet(5, 4)
  for (const voters of [5, 5, 3]) {
    fleet.set({ state: 'lost' }, ...fleet.voters.slice(1, 3)).settle()
    assert.equal(fleet.voters.length, voters)
    assert.ok(fleet.observed.every(({ role, state }) => role !== 'voter' || state === 'ready'))
  }
  assert.deepEqual(fleet.set({ state: 'lost' }, fleet.voters[1] ?? '').settle(), [])
})

test('neither a learner nor a member that lags is promoted', () => {
  const fleet = new Fleet(3, 2).add(2, 'learner').set({ state: 'unready' }, 'n4')
  assert.deepEqual(fleet.settle(), [])
})

test('a new leader waits for the fifth member before it gives up the fourth voter', () => {
  const fleet = new Fleet(4, 1).set({ state: 'unknown' }, 'n5')
  assert.deepEqual(fleet.settle(), [])
  assert.deepEqual(fleet.set({ state: 'unready' }, 'n5').settle(), ['stand-by n4'])
})

test('a member that an operator has promoted keeps its vote', () => {
  assert.deepEqual(new Fleet(6).set({ isChosen: true }, 'n6').settle(), ['stand-by n5'])
})

test('a voter that leaves gets its successor first, and one of the last three stays', () => {
  const fleet = new Fleet(3, 1).set({ isLeaving: true }, 'n2')
  assert.deepEqual(fleet.settle(), ['promote n4', 'stand-by n2', 'depart n2'])
  assert.deepEqual(fleet.configuration.departed, [{ id: 'n2', role: 'standby' }])
  assert.deepEqual(fleet.set({ isLeaving: true }, 'n3').settle(), [])
})

test('a lost member leaves the list after a day, unless it returns before', () => {
  const fleet = new Fleet(5, 2).set({ state: 'lost' }, 'n6', 'n7')
  assert.deepEqual(fleet.settle(), ['lose n6', 'lose n7'])
  fleet.unixMs = dayMs - 1
  assert.deepEqual(fleet.set({ state: 'unready' }, 'n7').settle(), ['lose n7'])
  fleet.unixMs = dayMs
  assert.deepEqual(fleet.set({ state: 'lost' }, 'n7').settle(), ['depart n6', 'lose n7'])
})

test('the list keeps at most 100 lost members, and remembers at most 100 that may return', () => {
  const fleet = new Fleet(5, 210)
  fleet.set({ state: 'lost' }, ...fleet.configuration.members.slice(5).map(({ id }) => id)).settle()
  assert.deepEqual([fleet.configuration.members.length, fleet.configuration.departed?.length], [105, 100])
})

test('voters move to a zone that has too few, once its members are steady', () => {
  const fleet = new Fleet(5, 3).zones('aaaaabbc').set({ isSteady: false }, 'n6', 'n7', 'n8')
  assert.deepEqual(fleet.settle(), [])
  const steps = fleet.set({ isSteady: true }, 'n6', 'n7', 'n8').settle()
  assert.deepEqual(steps.slice(0, 2), ['promote n6', 'stand-by n5'])
  assert.deepEqual(fleet.voters, ['n1', 'n2', 'n6', 'n7', 'n8'])
})

test('a member without a zone takes no vote from the zones, unless one of them has a majority', () => {
  assert.deepEqual(new Fleet(5, 1).zones('abcab').settle(), [])
  assert.deepEqual(new Fleet(5, 1).zones('abcaa').settle(), ['promote n6', 'stand-by n5'])
})

test('from any state, the plan ends with the most voters that are odd and possible, spread over the zones', async () => {
  const member = fc.record({
    role: fc.constantFrom('voter', 'standby', 'joining', 'learner'),
    state: fc.constantFrom('ready', 'ready', 'ready', 'lost'),
    zone: fc.constantFrom('a', 'b', 'c', 'd'),
    isLeaving: fc.constantFrom(false, false, false, true),
  })
  const property = fc.property(
    fc.array(member, { maxLength: 20 }),
    fc.constantFrom(...voterLimits),
    (others, limit) => {
      const fleet = new Fleet(3).zones('ddd')
      fleet.configuration = { ...fleet.configuration, maxVoters: limit }
      for (const [at, { role, ...facts }] of others.entries()) fleet.add(1, role).set(facts, `n${at + 4}`)
      fleet.settle()
      const able = fleet.observed.filter(({ role, state }) => role !== 'learner' && state === 'ready')
      const voters = fleet.observed.filter(({ role }) => role === 'voter')
      assert.ok(voters.every(({ state, isLeaving }) => state === 'ready' && !isLeaving))
      assert.equal(voters.length, Math.min(limit, able.length % 2 === 1 ? able.length : able.length - 1))
      const crowd = ({ zone }: Observed) => voters.filter((voter) => voter.zone === zone).length
      for (const spare of able.filter(({ role }) => role !== 'voter'))
        assert.ok(crowd(spare) + 1 >= Math.max(...voters.map(crowd)), `${spare.id} should vote`)
    },
  )
  await fc.assert(property, { numRuns: 300 })
})

// Which members the reported digests blame, and what the status then advises.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeStatus, StoreComparison } from '../../../../../src/server/node/contract.ts'
import { DigestTally } from '../../../../../src/server/node/members/digest-tally.ts'
import { member, statusOf, store } from '../../../../tools/statuses.ts'

const patienceMs = 10_000

/** Each letter is a digest, at the indexes 10, 20 and so on. A dash is a missing one. Members named n… vote. */
function update(tally: DigestTally, reports: Record<string, string>, nowMs = 0): StoreComparison {
  const members = Object.entries(reports).map(([id, letters]) => {
    const digests = [...letters].flatMap((letter, at) =>
      letter === '-' ? [] : [{ index: 10 * (at + 1), digest: letter.charCodeAt(0) }],
    )
    return { id, isVoter: id.startsWith('n'), digests }
  })
  return tally.update(members, nowMs)
}

const once = (reports: Record<string, string>) => update(new DigestTally(patienceMs), reports)

function problemOf(comparison: StoreComparison, change: Partial<NodeStatus> = {}) {
  const { problems, acceptsWrites } = statusOf({ store: { ...store, comparison }, ...change })
  return { acceptsWrites, ...problems.find(({ name }) => name === 'stores-differ') }
}

test('stores count as equal at the newest index at which a majority has reported', () => {
  assert.deepEqual(once({ n1: 'abc', n2: 'ab', n3: 'a' }), { equalIndex: 20, agreeing: ['n1', 'n2'], difference: null })
  assert.deepEqual(once({ n1: 'a', n2: '-b', n3: '' }), { equalIndex: null, agreeing: [], difference: null })
  assert.equal(once({ n1: 'a' }).equalIndex, null)
})

test('a member that differs from the majority is named with the range in which it began to', () => {
  const { severity, member, what, acceptsWrites } = problemOf(once({ n1: 'abcd', n2: 'abcd', n3: 'a-xy' }))
  assert.deepEqual([severity, member, acceptsWrites], ['critical', 'n3', true])
  assert.match(what ?? '', /^The store of n3 began to differ from that of the majority between entries 10 and 30\./)
  assert.match(problemOf(once({ n1: 'a', n2: 'a', n3: 'x' })).what ?? '', /at or before entry 10\./)
})

test('a finding outlasts the restart of its member, and ends when the member is equal or gone', () => {
  for (const end of [{ n3: '---d' }, { n4: '' }]) {
    const tally = new DigestTally(patienceMs)
    const { difference } = update(tally, { n1: 'ab', n2: 'ab', n3: 'ax' })
    const restarted = update(tally, { n1: '--c', n2: '--c', n3: '' })
    assert.deepEqual([restarted.equalIndex, restarted.difference], [10, difference])
    const ended = update(tally, { n1: '---d', n2: '---d', ...end })
    assert.deepEqual([ended.equalIndex, ended.difference], [40, null])
  }
})

test('no member is blamed without a majority of the voters, however many others agree', () => {
  for (const reports of [
    { n1: 'ab', n2: 'ac', n3: 'ad' },
    { n1: 'ab', n2: 'ac', w1: 'ab', w2: 'ab' },
    { n1: 'ab', w1: 'ac' },
  ] as Record<string, string>[]) {
    const { member, what, next } = problemOf(once(reports))
    assert.equal(member, null)
    assert.match(what ?? '', /between entries 10 and 20: n1.* against .*No majority/)
    assert.match(next ?? '', /^Replace no member/)
  }
  assert.deepEqual(once({ n1: 'a', n2: 'a', n3: '', w1: 'x', w2: 'x', w3: 'x' }).difference?.outliers, [
    'w1',
    'w2',
    'w3',
  ])
})

test('a disagreement waits a while for the voter that can decide it', () => {
  const tally = new DigestTally(patienceMs)
  const undecided = { n1: 'ab', n2: 'ax', n3: 'a' }
  assert.equal(update(tally, undecided).difference, null)
  assert.deepEqual(update(tally, undecided, patienceMs).difference, {
    index: 20,
    outliers: [],
    groups: [['n1'], ['n2']],
  })
  assert.deepEqual(update(tally, { ...undecided, n3: 'ab' }, patienceMs).difference?.outliers, ['n2'])
})

test('a member is no longer blamed when the majority against it falls apart', () => {
  assert.deepEqual(once({ n1: 'abc', n2: 'abd', n3: 'axy' }).difference?.outliers, [])
})

test('the advice to replace a member waits until an equal majority answers, and one of it leads', () => {
  const comparison = once({ n1: 'ab', n2: 'ab', n3: 'ax' })
  const adviceOf = (change: Partial<NodeStatus>) => problemOf(comparison, change).next ?? ''
  assert.match(adviceOf({}), /^Stop n3, run `raft-sidecar reset` there/)
  assert.match(adviceOf({ leader: null }), /^Keep n3/)
  const leader = { id: 'n3', term: 3, self: false, appUrl: null }
  assert.match(adviceOf({ leader }), /^On n3, first run `raft-sidecar transfer n1`/)
  const members = [member('n1'), member('n2', { reachable: false }), member('n3')]
  assert.match(adviceOf({ leader, members }), /^Keep n3/)
})

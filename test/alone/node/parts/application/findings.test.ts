// The findings of copies, in orders of events that a scripted cluster hardly reaches.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { judgeInstances } from '../../../../../src/server/node/application/findings.ts'
import type { InstanceReport } from '../../../../../src/server/node/shared/application-views.ts'
import { type AppInstance, instanceOf } from '../../../../../src/server/store/application.ts'

const ids = ['n1', 'n2', 'n3', 'n4', 'n5']
const blank = { clearedIndex: 0, changedIndex: 0, finding: null, repair: null }
const source: AppInstance = {
  ...blank,
  member: 'n1',
  finding: { by: 'results', index: 10, others: ['n5'], isOutvoted: true, isDeterministic: true, isSetAside: true },
}

function copyOf(from: string, member: string, snapshotIndex: number): AppInstance {
  return { ...blank, member, copy: { index: snapshotIndex + 5, from, snapshotIndex, isSettled: false } }
}

function judge(before: readonly AppInstance[], repair: InstanceReport['repair'] = null) {
  const members = ids.map((id) => ({ id, isRunning: true, report: { dissent: null, repair } as InstanceReport }))
  const facts = { index: 100, clusterTimeMs: 0, members, knownIds: ids, voters: ids, verdicts: [] }
  const instances = judgeInstances(before, facts)
  assert.deepEqual(judgeInstances(instances, facts), instances)
  return (id: string) => instanceOf({ instances }, id)
}

test('a later finding reaches copies of copies, but no copy from before the difference', () => {
  const of = judge([copyOf('n2', 'n3', 30), copyOf('n1', 'n2', 10), copyOf('n1', 'n4', 9), source])
  assert.deepEqual(of('n2').finding, { ...source.finding, copiedFrom: 'n1' })
  assert.deepEqual(of('n3').finding, { ...source.finding, copiedFrom: 'n2' })
  assert.equal(of('n4').finding, null)
})

// Seed 482967417: the copy still named the entry of the digests.
test('copies learn the first wrong command when their source does', () => {
  const disputed = { others: ['n5'], isOutvoted: false, isDeterministic: true, isSetAside: false }
  const byDigests = { ...disputed, by: 'digests', index: 50 } as const
  const byResults = { ...disputed, by: 'results', index: 21 } as const
  const of = judge([
    { ...copyOf('n2', 'n3', 30), finding: { ...byDigests, copiedFrom: 'n2' } },
    { ...copyOf('n1', 'n2', 20), finding: { ...byDigests, copiedFrom: 'n1' } },
    { ...source, finding: byResults },
  ])
  assert.deepEqual(of('n2').finding, { ...byResults, copiedFrom: 'n1' })
  assert.deepEqual(of('n3').finding, { ...byResults, copiedFrom: 'n2' })
})

test('a copy does not inherit what its source has copied afterwards', () => {
  assert.equal(judge([source, copyOf('n1', 'n2', 30), copyOf('n2', 'n3', 20)])('n3').finding, null)
})

test('a repair fails when a disputed snapshot has arrived in place of the chosen one', () => {
  const repair = { index: 20, clusterTimeMs: 0, from: 'n5', state: 'running', detail: null } as const
  const after = (snapshotIndex: number) =>
    judge([source, { ...copyOf('n1', 'n2', snapshotIndex), repair }], { index: 20, step: 'done', detail: 'file' })('n2')
  assert.deepEqual([after(20).repair?.state, after(20).finding?.copiedFrom], ['failed', 'n1'])
  assert.deepEqual([after(19).repair?.state, after(19).finding], ['done', null])
})

// Seed 709809868: n1 and its copy lost their findings, and then counted as a majority against the other copy.
test('a difference stays open after one side is removed, but only while a copy of that side remains', () => {
  const disputed = { by: 'results', index: 10, isOutvoted: false, isDeterministic: true, isSetAside: false } as const
  const oneSide = [{ ...source, finding: { ...disputed, others: ['removed'] } }, copyOf('n1', 'n2', 20)]
  const otherSide = { ...copyOf('removed', 'n3', 20), finding: { ...disputed, others: ['n1'], copiedFrom: 'removed' } }
  const of = judge([...oneSide, otherSide])
  assert.deepEqual(of('n1').finding?.others, ['n3'])
  assert.deepEqual([of('n2').finding?.copiedFrom, of('n2').finding?.others], ['n1', ['n3']])
  assert.equal(judge(oneSide)('n1').finding, null)
})

test('a majority with a digest from before a repair clears no instance, and confirms no copy', () => {
  const members = ids.map((id) => ({ id, isRunning: true, report: null }))
  const before = [source, { ...blank, member: 'n2', clearedIndex: 60, changedIndex: 60 }, copyOf('n4', 'n3', 5)]
  const afterDigestsAt = (index: number) => {
    const verdicts = [{ index, agreeing: ['n1', 'n2', 'n3'], outliers: [], groups: [] }]
    return judgeInstances(before, { index: 100, clusterTimeMs: 0, members, knownIds: ids, voters: ids, verdicts })
  }
  assert.deepEqual(afterDigestsAt(60), before)
  const [cleared, , confirmed] = afterDigestsAt(61)
  assert.deepEqual([cleared?.finding, confirmed?.copy?.isSettled], [null, true])
})

// The history that a log keeps, and what two histories prove.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findFork, type Testimony } from '../../../src/server/raft/fork.ts'
import { RaftLog } from '../../../src/server/raft/log.ts'
import { entry } from '../../tools/entries.ts'
import { recoveredOf } from '../../tools/node/node-kit.ts'
import { snapshotOf } from '../../tools/raft/kit/entries.ts'
import { history, ofFollower, ofLeader } from './kit/testimonies.ts'

const forks: readonly (readonly [string, Testimony, Testimony, number | null])[] = [
  ['a term with two ids', ofFollower('1a@1 2b@6', 0), ofFollower('1a@1 2c@6', 0), 6],
  ['a term with two ids and two beginnings', ofFollower('1a@1 2b@9', 0), ofFollower('1a@1 2c@6', 0), 6],
  ['a difference that both know to be committed', ofFollower('1a@1', 6), ofFollower('1a@1 2b@6', 6), 6],
  ['a later leader without a committed entry', ofFollower('1a@1', 6), ofLeader('1a@1 2b@6', 0), 6],
  ['a leader of the same term without a committed entry', ofFollower('1a@1', 900, 2), ofLeader('1a@1 2b@6', 0), 6],
  ['a difference at the oldest listed entry', ofFollower('1a@1', 9), ofFollower('3c@8', 9), null],
]
for (const [name, a, b, index] of forks)
  test(`${name} proves a fork`, () => assert.deepEqual([findFork(a, b), findFork(b, a)], [{ index }, { index }]))

const healthy: readonly (readonly [string, Testimony, Testimony])[] = [
  ['an uncommitted end that the leader replaces', ofFollower('1a@1 2b@6', 5), ofLeader('1a@1 3c@6', 9)],
  ['a deposed leader', ofLeader('1a@1 3c@6', 5), ofFollower('1a@1 2b@6', 6, 4)],
  ['a follower with a high term and a short log', ofFollower('1a@1', 5, 9), ofFollower('1a@1 2b@6', 9)],
  ['an old testimony of the leader', ofLeader('1a@1 2b@6', 5), ofFollower('1a@1 2b@6', 900)],
  ['a term whose id and beginning are unknown', ofFollower('2-@8', 9), ofLeader('1a@1 2b@6', 9)],
  ['a commit before the history of the leader', ofFollower('1a@1', 5), ofLeader('200b@600', 900)],
  ['an empty log', ofFollower('', 0), ofLeader('1a@1', 9)],
]
for (const [name, a, b] of healthy)
  test(`${name} proves no fork`, () => assert.deepEqual([findFork(a, b), findFork(b, a)], [null, null]))

const noop = (term: number, index: number, sequence: number) => entry({ kind: 'noop', term, index, sequence })

test('a history drops replaced terms, keeps compacted ones, and follows an installed snapshot', () => {
  const log = new RaftLog(recoveredOf({}), 1000)
  log.append([noop(1, 1, 0xa), noop(2, 2, 0xb)])
  log.append([noop(3, 2, 0xc), noop(4, 3, 0xd)])
  log.compactTo(2)
  assert.deepEqual([log.historyThrough(2), log.historyThrough(3)], [history('1a@1 3c@2'), history('1a@1 3c@2 4d@3')])
  log.reset(snapshotOf(5, 9, { history: history('3c@2 5e@3') }), 2)
  assert.deepEqual(log.historyThrough(9), history('3c@2 5e@3'))
  log.reset(snapshotOf(7, 20), 9)
  assert.deepEqual(log.historyThrough(20), history('7-@20'))
})

test('a history lists the last 100 terms', () => {
  const log = new RaftLog(recoveredOf({}), 1000)
  for (let term = 1; term <= 150; term++) log.append([noop(term, term, term)])
  const listed = log.historyThrough(150)
  assert.deepEqual([listed.length, listed[0]?.term], [100, 51])
})

test('a start joins the history of the snapshot with the terms of the log', () => {
  const recovered = { ...recoveredOf({}), base: { term: 2, index: 7 }, termRuns: history('2-@8 3c@10'), lastIndex: 10 }
  const startedWith = (fields: object) => new RaftLog({ ...recovered, snapshot: snapshotOf(2, 9, fields) }, 1000)
  assert.deepEqual(startedWith({ history: history('1a@1 2b@6') }).historyThrough(10), history('1a@1 2b@6 3c@10'))
  assert.deepEqual(startedWith({}).historyThrough(10), history('2-@7 3c@10'))
})

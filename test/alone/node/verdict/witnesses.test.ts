// When a copy of an instance counts as a witness.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { witnessesOfDigest } from '../../../../src/server/node/application/witnesses.ts'
import { Cluster } from './cluster.ts'

const three = { hasLearner: false, hasDigests: true }
const withLearner = { ...three, hasLearner: true }

const verdictsOf = ({ members }: Cluster) =>
  members.map(({ instance: { finding } }) => (finding === null ? 'none' : finding.isOutvoted ? 'outvoted' : 'disputed'))
const isConfirmed = (cluster: Cluster) => cluster.find('n2')?.instance.copy?.isSettled

test('digests are compared after an old member has caught up from a snapshot', () => {
  assert.equal(isConfirmed(new Cluster(three, ['copy n2 n1'])), true)
  assert.deepEqual(verdictsOf(new Cluster(three, ['wrong n1', 'copy n2 n1'])), ['disputed', 'disputed', 'disputed'])
})

test('an unconfirmed copy and its source are one witness of a result that precedes the digests', () => {
  const cluster = new Cluster(three, ['wrong n1'])
  cluster.begin('copy n2 n1')
  cluster.take('command')
  assert.deepEqual(verdictsOf(cluster), ['disputed', 'disputed', 'disputed'])
})

test('a copy is a witness of later results without a digest hook', () => {
  const cluster = new Cluster({ ...three, hasDigests: false }, ['copy n2 n1', 'wrong n3', 'command'])
  assert.deepEqual(verdictsOf(cluster), ['none', 'none', 'outvoted'])
})

test('voters that need their copy for a majority confirm it only with the digest of every learner', () => {
  const contested = new Cluster(withLearner, ['remove n3', 'wrong n1', 'copy n2 n1'])
  assert.deepEqual([isConfirmed(contested), verdictsOf(contested)], [false, ['disputed', 'disputed', 'disputed']])
  const waiting = new Cluster(withLearner, ['remove n3', 'command-without n4', 'copy n2 n1'])
  assert.equal(isConfirmed(waiting), false)
  waiting.take('return n4')
  assert.equal(isConfirmed(waiting), true)
})

test('a copy is not a witness while its source differs from a departed member', () => {
  const source = new Cluster(three, ['command-without n2', 'wrong n1', 'command']).find('n1') ?? assert.fail()
  const copy = new Cluster({ ...three, hasDigests: false }, ['copy n2 n1']).find('n2') ?? assert.fail()
  const voters = ['n1', 'n2']
  const records = { instances: [source.instance, copy.instance] }
  assert.deepEqual(witnessesOfDigest(records, voters, { voters, memberCount: 2 }), ['n1'])
})

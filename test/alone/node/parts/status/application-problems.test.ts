// What the status says about an application that stops.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { applicationProblems } from '../../../../../src/server/node/status/problems/application.ts'
import { nodeStatus, settings, withInstances } from '../../../../tools/statuses.ts'

const healthy = { appliedIndex: 5, lagMs: 0, unanswered: null, blocked: null, warning: null, rejected: null }
const hung = { ...healthy, unanswered: { index: 6, forMs: 6000 } }
const view = { commitIndex: 9, url: 'http://127.0.0.1:8080/raft', waitingProposals: 0 }

test('a hung application is told of a full pool only while proposals of its machine wait', () => {
  const [alone, crowded] = [0, 5].map(
    (waitingProposals) => applicationProblems('It', hung, { ...view, waitingProposals })[0],
  )
  assert.doesNotMatch(alone?.next ?? '', /pool/)
  assert.match(crowded?.next ?? '', /a pool of their own, or propose with `wait=committed`/)
})

test('the command at which delivery stops is named while the application hangs, is down or replays', () => {
  for (const application of [hung, { ...healthy, blocked: 'it is down' }, { ...healthy, lagMs: null }, healthy]) {
    const [problem] = applicationProblems('It', { ...application, stopsAt: 8, hasSeen: true }, view)
    assert.match(`${problem?.what} ${problem?.next}`, /stops at command 8\..* If .* `raft-sidecar skip 8`/)
    const [unseen] = applicationProblems('It', { ...application, stopsAt: 8 }, view)
    assert.match(unseen?.what ?? '', /stops at command 8/)
    assert.doesNotMatch(unseen?.next ?? '', /skip/)
  }
})

test('a stopped replay is named with the command that stopped it, and with an earlier one that differed', () => {
  const pastDifference = { index: 5, isStopped: true, earlierIndex: 2 }
  const problems = findProblems(nodeStatus(withInstances({ n3: { pastDifference } })), settings)
  const whatOf = (name: string) => problems.find((problem) => problem.name === name)?.what ?? ''
  assert.match(whatOf('replay-differs'), /n3 answered command 5 .* no more commands/)
  assert.match(whatOf('results-differ'), /n3 answered command 2 differently than before\.$/)
})

// `status --safe-to-stop` says yes only when it knows that writes continue.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { MemberStatus, NodeStatus } from '../../../../../src/server/node/contract.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { startFakeSidecar } from '../../../../tools/cli/fake-sidecar.ts'
import { disk, fleet, member, report, setAside, statusOf, withInstances } from '../../../../tools/statuses.ts'

function well(id: string, change: Partial<MemberStatus> = {}): MemberStatus {
  return member(id, { report: report({ leader: 'n2' }), ...change })
}

function withThird(change: Partial<MemberStatus>): Partial<NodeStatus> {
  return { members: [well('n1'), well('n2'), well('n3', change)] }
}

function inFleet(self: number, down: readonly number[]): Partial<NodeStatus> {
  return { members: fleet((number) => ({ self: number === self, reachable: !down.includes(number) })) }
}

const stopped = { pastDifference: { index: 37, isStopped: true } }
const aside = { findings: [setAside('n3')] }

const cases: readonly (readonly [when: string, status: Partial<NodeStatus>, answer: RegExp])[] = [
  ['the other two voters are well', withThird({}), /^Yes\. Without n1, 2 of the 3 voters/],
  ['one of five voters is down', inFleet(1, [5]), /^Yes\./],
  ['it has no vote', inFleet(6, [4, 5]), /^Yes\. .* has no vote/],
  ['two of five voters are down', inFleet(1, [4, 5]), /^No\. .*n4.*n5/],
  ['another voter is down', withThird({ reachable: false, report: null }), /^No\. .*does not reach n3/],
  ['another voter has not reported', withThird({ report: null }), /^No\. .*n3 has not reported/],
  ['another voter is stopping', withThird({ report: report({ isStopping: true }) }), /^No\. .*n3 is stopping/],
  ['another voter is far behind', withThird({ lag: 90_000, lagMs: 600_000 }), /^No\. .*n3/],
  ['another voter has a full disk', withThird({ report: report({ disk: { ...disk, isFull: true } }) }), /^No\. .*full/],
  ['another voter has a stalled disk', withThird({ report: report({ disk: { ...disk, isStalled: true } }) }), /^No\./],
  ['another voter follows no leader', withThird({ report: report({ leader: null }) }), /^No\. .*n3/],
  ['the third member does not vote', withThird({ role: 'standby' }), /^No\. .*fewer than three voters/],
  ['it is the only voter', { members: [well('n1')] }, /^No\. .*fewer than three voters/],
  ['it knows no leader', { ...withThird({}), leader: null }, /^No\. .*cannot tell/],
  ['it leads without a quorum', { ...withThird({}), role: 'leader' }, /^No\. .*cannot tell/],
  ['one other instance is set aside', withInstances({}, aside), /^Yes\./],
  ['the other instances are stopped or set aside', withInstances({ n2: stopped }, aside), /^No\. .*n2 is stopped/],
  ['the other instances are outdated', withInstances({ n1: { knownVersion: 2 } }, { version: 2 }), /^No\. .*outdated/],
  ['all instances are stopped', withInstances({ n1: stopped, n2: stopped, n3: stopped }), /^Yes\./],
]
for (const [when, status, answer] of cases) {
  const isSafe = answer.source.startsWith('^Yes')
  test(`a node is ${isSafe ? 'safe' : 'not safe'} to stop when ${when}`, async (t) => {
    const sidecar = await startFakeSidecar(() => ({ status: 200, body: statusOf(status) }))
    t.after(() => sidecar.close())
    const { exitCode, stdout } = await runAt(sidecar.url, ['status', '--safe-to-stop'])
    assert.match(stdout, answer)
    assert.equal(exitCode, isSafe ? 0 : 1)
  })
}

test('the status of a node that is too old is refused with the step', async (t) => {
  const sidecar = await startFakeSidecar(() => ({ status: 200, body: { id: 'n1', version: '0.8.0' } }))
  t.after(() => sidecar.close())
  for (const words of [['status', '--safe-to-stop'], ['status'], ['why']]) {
    const { exitCode, stderr } = await runAt(sidecar.url, words)
    assert.match(stderr, /release 0\.8\.0: n1 runs an older release, so stop all nodes/)
    assert.equal(exitCode, 1)
  }
})

test('a node that refuses the token or does not answer is not safe to stop', async () => {
  const sidecar = await startFakeSidecar(() => ({ status: 401, body: { code: 'unauthorized', detail: 'No.' } }))
  const refused = await runAt(sidecar.url, ['status', '--safe-to-stop'])
  await sidecar.close()
  const unreachable = await runAt(sidecar.url, ['status', '--safe-to-stop'])
  assert.deepEqual([refused.exitCode, unreachable.exitCode], [1, 5])
})

test('the answer says when the node would not start again', async (t) => {
  const what = 'n1 keeps its previous tokens, and would not start again.'
  const body = { ...statusOf(withThird({})), problems: [{ name: 'token-file-unusable', member: null, what }] }
  const sidecar = await startFakeSidecar(() => ({ status: 200, body }))
  t.after(() => sidecar.close())
  const { exitCode, stdout } = await runAt(sidecar.url, ['status', '--safe-to-stop'])
  assert.match(stdout, /^Yes\. .*would not start again/)
  assert.equal(exitCode, 0)
})

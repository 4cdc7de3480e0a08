// The limits on the wire follow from the schema of a member's report.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeMemberReport } from '../../../../src/server/peers/wire/members-codec.ts'
import { shortened } from '../../../../src/server/peers/wire/report-limits.ts'
import { MemberReport } from '../../../../src/server/status/member.ts'
import { instance, report } from '../../../tools/statuses.ts'

function decode(change: object) {
  const body = { unixMs: 1, report: { ...report(), ...change }, progress: [] }
  return decodeMemberReport(1, Buffer.from(JSON.stringify(body)), { from: 'n1', to: 'n2' })
}

test('each field of a report is accepted at its limit, and refused beyond it', () => {
  const limits: readonly [number, (size: number) => object][] = [
    [0, (size) => ({ roleMs: -size })],
    [2 ** 48 - 1, (restarts) => ({ restarts })],
    [1000, (size) => ({ failing: { reads: 'x'.repeat(size) } })],
    [2000, (size) => ({ zone: 'x'.repeat(size) })],
    [16, (size) => ({ digests: Array(size).fill({ index: 1, digest: 1 }) })],
    [2 ** 31 - 1, (knownVersion) => ({ instance: { ...instance, knownVersion } })],
    [
      200,
      (size) => ({ instance: { ...instance, dissent: { index: 1, others: ['x'.repeat(size)], isOutvoted: true } } }),
    ],
  ]
  for (const [limit, changeOf] of limits) {
    decode(changeOf(limit))
    assert.throws(() => decode(changeOf(limit + 1)), /is not valid/)
  }
})

test('every long sentence is cut, but not a text with its own limit or a field of a later release', () => {
  const long = 'x'.repeat(1500)
  const saying = (text: string) => ({
    ...report({ zone: long, failing: { reads: text }, unreached: [{ id: 'n3', refusal: text }] }),
    instance: { ...instance, machineProblem: text },
    later: { long },
  })
  assert.deepEqual(shortened(MemberReport, saying(long)), saying(long.slice(0, 1000)))
})

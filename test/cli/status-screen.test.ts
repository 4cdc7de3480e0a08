// The output of `status` and `why` without --json.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { statusScreen, whyScreen } from '../../src/cli/status-screen.ts'
import { application, disk, member, report, sinceMs, statusOf } from '../statuses.ts'

const down = { reachable: false, leader: false }
const nowMs = sinceMs + 252_000

describe('the status screen', () => {
  it('the status screen shows whether writes succeed, the problems, the members and the node', () => {
    const members = [
      member('n1', { leader: true, lag: 0, report: report({ application }) }),
      member('n2', { leader: false, lag: 40, lagMs: 2_300, report: report({ disk: { ...disk, isFull: true } }) }),
      member('n3', { ...down, sinceMs }),
    ]
    const snapshot = { index: 30, term: 2, sizeBytes: 1_234 }
    const leader = { id: 'n1', term: 3, self: true, appUrl: 'http://10.0.0.1:8080' }
    const status = statusOf({ role: 'leader', leader, holdsQuorum: true, members, snapshot })
    assert.equal(
      statusScreen(status, nowMs),
      `Cluster orders accepts writes.

WARNING   The disk of n2 is full. Writes succeed, because another node leads. On
          the machine of n2, run \`raft-sidecar why\`. (For 4m 12s.)
WARNING   n1 does not reach n3. The cluster continues, but one more failure
          stops all writes. On its machine, run
          \`systemctl status 'raft-sidecar@*'\`. (For 4m 12s.)

MEMBER  ROLE         FOR     LOG LACKS   FREE DISK  APPLICATION  RELEASE
n1      leader       1h 0m   nothing     12 GiB     ok           0.4.0
n2      follower     1h 0m   40 entries  FULL       none         0.4.0
n3      UNREACHABLE  4m 12s  -           -          -            -

Cluster      orders, version 5
Node         n1, leader, up 1h 2m, release 0.1.0
Leader       n1, http://10.0.0.1:8080 (term 3)
Log          1 to 42, committed through 41
Application  none
Snapshot     through entry 30, 1234 bytes
`,
    )
  })

  it('the status screen of seven members with many problems fits a terminal of 80 by 24', () => {
    const members = [1, 2, 3, 4, 5, 6, 7].map((n) => member(`n${n}`, n === 1 ? {} : down))
    const lines = statusScreen(statusOf({ members, disk: { ...disk, isFull: true } }), nowMs).split('\n')
    assert.ok(lines.length <= 24, `${lines.length} lines`)
    assert.deepEqual(
      lines.filter((line) => line.length > 80),
      [],
    )
    assert.ok(lines.some((line) => /^ +and [1-6] more: run `raft-sidecar why`$/.test(line)))
  })

  it('the status screen has no control characters', () => {
    const blocked = '\u001b[2Jred\u0007'
    const screen = statusScreen(statusOf({ application: { ...application, blocked } }), nowMs)
    assert.match(screen, /The application gets no commands: \ufffd\[2Jred\ufffd\./)
  })
})

it('`why` shows every problem in full', () => {
  const members = [1, 2, 3, 4, 5, 6, 7].map((n) => member(`n${n}`, n === 1 ? {} : down))
  const screen = whyScreen(statusOf({ leader: null, members, disk: { ...disk, isFull: true } }), nowMs)
  assert.match(screen, /^Writes to cluster orders through n1 fail\.\n\nCRITICAL {2}No leader/)
  assert.match(screen, /^CRITICAL {2}The disk of n1 is full/m)
  for (const { id } of members.slice(1)) assert.match(screen, new RegExp(`WARNING {3}n1 does not reach ${id}\\.`))
  assert.match(screen, /^Durable {6}through entry 42 of 42$/m)
})

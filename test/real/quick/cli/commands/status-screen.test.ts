// The output of `status` and `why` without --json.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { statusScreen, whyScreen } from '../../../../../src/cli/commands/status-screen.ts'
import {
  application,
  disk,
  fleet,
  listener,
  machine,
  member,
  queue,
  report,
  setAside,
  sinceMs,
  statusOf,
  store,
  troubledFleet,
  withInstances,
  withoutWorkers,
} from '../../../../tools/statuses.ts'

const down = { reachable: false, leader: false }
const nowMs = sinceMs + 252_000

describe('the status screen', () => {
  it('the status screen shows whether writes succeed, the problems, the members and the node', () => {
    const unreached = [{ id: 'n3', refusal: null }]
    const full = report({ unreached, disk: { ...disk, isFull: true } })
    const members = [
      member('n1', { leader: true, lag: 0, report: report({ unreached, application, runtime: '24.11.1' }) }),
      member('n2', { leader: false, lag: 40, lagMs: 2_300, report: full }),
      member('n3', { ...down, sinceMs }),
    ]
    const snapshot = { index: 30, term: 2, sizeBytes: 1_234 }
    const leader = { id: 'n1', term: 3, self: true, appUrl: 'http://10.0.0.1:8080' }
    const status = statusOf({ role: 'leader', leader, holdsQuorum: true, members, snapshot })
    assert.equal(
      statusScreen(status, nowMs),
      `Cluster orders accepts writes.

WARNING   The disk of n2 is full. On the machine of n2, run \`raft-sidecar why\`.
          (For 4m 12s.)
WARNING   n1 does not reach n3. The cluster continues, but one more failure
          stops all writes. On its machine, run
          \`systemctl status 'raft-sidecar@*'\`. (For 4m 12s.)
          For details and the manual, run \`raft-sidecar why\`.

MEMBER  ROLE         FOR     LOG LACKS   FREE DISK  APP   RELEASE  NODE.JS
n1      leader       1h      nothing     12 GiB     ok    0.4.0    24.11.1
n2      follower     1h      40 entries  FULL       none  0.4.0    -
n3      UNREACHABLE  4m 12s  -           -          -     -        -

Cluster      orders, version 14
Node         n1, leader, up 1h 2m, release 1.2.3
Leader       n1, http://10.0.0.1:8080 (term 3)
Log          1 to 42, committed through 41
Application  none
Snapshot     through entry 30, 1234 bytes
Data         4.0 KiB of 1.0 GiB, 12 keys, 0 schedules
`,
    )
  })

  it('a listener is "not called yet" until it has answered', () => {
    const fresh = { ...listener, lastAnswer: null }
    const members = [fresh, listener, listener].map((each, at) =>
      member(`n${at + 1}`, { report: report({ listener: each }) }),
    )
    const screen = statusScreen(statusOf({ members, listener: fresh }), nowMs)
    assert.match(screen, /^n1 .* not called yet .*\nn2 .* listener ok .*\nn3 .* listener ok /m)
    assert.match(screen, /a listener, not called yet,/)
  })

  it('a listener is shown at the position that it has named, and an open gap is not called well', () => {
    const screenAt = (ownPosition) => statusScreen(statusOf({ listener: { ...listener, ownPosition } }), nowMs)
    assert.match(screenAt(0), /a listener, ok, at position 0$/m)
    assert.match(screenAt(null), /a listener, ok, position unknown$/m)
    assert.match(screenAt(null), /\n\nThe cluster works\. The listener may lack earlier commands/)
  })

  it('a log without entries is called empty', () => {
    const status = statusOf({ firstIndex: 42, lastIndex: 41, commitIndex: 41 })
    assert.match(statusScreen(status, nowMs), /^Log +empty, committed through 41$/m)
  })

  it('the headline says which calls fail', () => {
    const headlineOf = (change) => statusScreen(statusOf(change), nowMs).split('\n')[0]
    const blocked = { application: { ...application, blocked: 'it is down' } }
    assert.equal(headlineOf(blocked), 'Commands to cluster orders through n1 get no result.')
    assert.equal(headlineOf({ ...blocked, leader: null }), 'Writes to cluster orders through n1 fail.')
    const failing = { ...listener, blocked: 'it is down' }
    assert.equal(headlineOf({ listener: failing }), 'Cluster orders accepts writes.')
    const stuck = { listener: { ...failing, isStuck: true } }
    assert.equal(headlineOf(stuck), 'Calls to cluster orders with wait=delivered fail on n1.')
    const status = statusOf(stuck)
    const members = status.members.map((member) => ({ ...member, report: { ...report(), ...stuck } }))
    assert.match(statusScreen({ ...status, members }, nowMs), /^Calls .* with wait=delivered fail on every node\.\n/)
  })

  it('no problem says that writes succeed while the disk of the leader, or of a majority, is full', () => {
    const full = { disk: { ...disk, isFull: true } }
    for (const other of ['n2', 'n3']) {
      const members = ['n1', 'n2', 'n3'].map((id) => member(id, id === other ? { report: report(full) } : {}))
      assert.doesNotMatch(JSON.stringify(statusOf({ ...full, members }).problems), /Writes succeed/)
    }
  })

  it('equal problems of several members are shown once, and another cause is shown apart', () => {
    const failing = (n: number) => ({ ...listener, blocked: `http://app:808${n} answered ${n === 3 ? 404 : 500}` })
    const members = [1, 2, 3, 4].map((n) => member(`n${n}`, { report: report({ listener: failing(n) }) }))
    const status = statusOf({ members, listener: failing(1) })
    assert.deepEqual(
      statusScreen(status, nowMs)
        .replace(/\s+/g, ' ')
        .match(/(?<=WARNING ).*?(?= \(For)/g),
      [
        'The listener gets no commands: http://app:8081 answered 500. n2 and n4 have the same problem.',
        'The listener of n3 gets no commands: http://app:8083 answered 404.',
      ],
    )
    assert.deepEqual(
      status.problems.map(({ member }) => member),
      [null, 'n2', 'n3', 'n4'],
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

  it('the status screen of 50 healthy members shows the voters, and counts the others by zone', () => {
    const screen = statusScreen(statusOf({ members: fleet() }), nowMs)
    assert.match(screen, /^n5 .*\n45 without a vote are well: 15 in eu-1a, 15 in eu-1b, 15 in eu-1c\nTo see all: /m)
  })

  it('the status screen of 50 members with problems fits the terminal, and `why` lists each of those members', () => {
    const status = statusOf({ members: troubledFleet })
    const screen = statusScreen(status, nowMs)
    const lines = screen.split('\n')
    assert.ok(lines.length <= 24 && lines.every((line) => line.length <= 80), screen)
    assert.match(screen, /^w11 +standby .* BLOCKED .*\n7 without a vote are well.*\n28 more with a problem, 8 lost\./m)
    assert.equal(whyScreen(status, nowMs).match(/ BLOCKED /g)?.length, 30)
  })

  it('the status screen shows which queue is stuck and why', () => {
    const queues = [queue('mails', withoutWorkers), queue('bills', { running: 3, delayed: 4 })]
    const screen = statusScreen(
      statusOf({ store: { ...store, queues, sessions: 3, locks: { held: 1, awaited: 2 } } }),
      nowMs,
    )
    const table = `
QUEUE  STATE       WAITING  OLDEST  DELAYED  RUNNING  FAILED  WORKERS
mails  NO WORKERS  17       4m 12s  0        0        0       0
bills  ok          0        -       4        3        0       2
`
    assert.ok(screen.includes(table), screen)
    assert.match(screen, /^Sessions +3, with 1 lock held and 2 awaited$/m)
  })

  it('the status screen of 1,000 stuck queues fits the terminal', () => {
    const queues = Array.from({ length: 1000 }, (_, n) => queue(`q${n}`, { ...withoutWorkers, failed: 1 }))
    for (const length of [3, 5, 7]) {
      const members = Array.from({ length }, (_, n) => member(`n${n + 1}`))
      const screen = statusScreen(statusOf({ members, store: { ...store, queues, sessions: 1 } }), nowMs)
      assert.ok(screen.split('\n').length <= 24, screen)
      assert.match(screen, /^\d+ queues not shown: run `raft-sidecar queues`$/m)
    }
  })

  it('the status screen does not promise writes while the store is full', () => {
    const status = statusOf({ store: { ...store, maxBytes: store.sizeBytes } })
    assert.match(statusScreen(status, nowMs), /^Cluster orders accepts no new keys or jobs\./)
  })

  it('the status screen has no control characters', () => {
    const blocked = '\u001b[2Jred\u0007'
    const screen = statusScreen(statusOf({ application: { ...application, blocked } }), nowMs)
    assert.match(screen, /The application gets no commands: \ufffd\[2Jred\ufffd\./)
  })
})

const comparisons = [
  [withInstances(), 'results compared through command 40'],
  [withInstances({ n1: { comparison: 'only-null' } }), 'nothing is compared, because all results are null'],
  [withInstances({ n1: { comparison: 'off' } }), 'nothing is compared: COMPARE_APPLICATIONS is false'],
  [withInstances({ n1: { comparison: 'failed' } }), "nothing is compared after a bug: see this node's log"],
  [withInstances({ n1: { comparison: 'no-results' } }), 'no result to compare since this node started'],
  [withInstances({ n1: { sharedIndex: 0 } }), 'no result is compared with a majority yet'],
  [withInstances({}, { findings: [setAside('n1')] }), 'this one differs at command 37'],
] as const
for (const [status, words] of comparisons) {
  it(`the status screen says "${words}"`, () => {
    const lines = statusScreen(statusOf(status), nowMs).split('\n')
    assert.ok(lines.includes(`Instances    app version 1; ${words}`), lines.join('\n'))
    assert.ok(lines.every((line) => line.length <= 80))
  })
}

it('the status screen shows the version of each instance only when they differ', () => {
  assert.doesNotMatch(statusScreen(statusOf(withInstances()), nowMs), /, v\d/)
  const status = statusOf(withInstances({ n1: { knownVersion: 2 }, n2: { knownVersion: 3 } }, { version: 2 }))
  assert.match(statusScreen(status, nowMs), /^n1 .* ok, v2 .*\nn2 .* ok, v3 .*\nn3 .* OUTDATED, v1 /m)
})

it('the status screen of seven members with applications fits the terminal', () => {
  const members = [1, 2, 3, 4, 5, 6, 7].map((n) => member(`n${n}`, n === 1 ? {} : down))
  const screen = statusScreen(statusOf({ members, machine, disk: { ...disk, isFull: true } }), nowMs)
  assert.ok(screen.split('\n').length <= 24, screen)
})

it('`why` shows every problem in full', () => {
  const members = [1, 2, 3, 4, 5, 6, 7].map((n) => member(`n${n}`, n === 1 ? {} : down))
  const screen = whyScreen(statusOf({ leader: null, members, disk: { ...disk, isFull: true } }), nowMs)
  assert.match(screen, /^Writes to cluster orders through n1 fail\.\n\nCRITICAL {2}No leader/)
  assert.match(screen, /^CRITICAL {2}The disk of n1 is full/m)
  for (const { id } of members.slice(1)) assert.match(screen, new RegExp(`WARNING {3}n1 does not reach ${id}\\.`))
  assert.match(screen, /^Durable {6}through entry 42 of 42$/m)
})

it('`why` names the entry of each problem in the installed manual', () => {
  const screen = whyScreen(statusOf({ leader: null, disk: { ...disk, isFull: true } }), nowMs)
  const pointers = [...screen.matchAll(/^ +See (\/.+)#(.+)$/gm)]
  assert.deepEqual(
    pointers.map(([, , name]) => name),
    ['no-leader', 'disk-full'],
  )
  for (const [, file = '', name] of pointers) assert.ok(readFileSync(file, 'utf8').includes(`\n## ${name}\n`))
})

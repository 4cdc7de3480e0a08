// Each event becomes one log line, except events that happen per command. All events go to the metrics.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeEvent } from '../../../src/server/node/ports.ts'
import type { Configuration, Member } from '../../../src/server/raft/configuration.ts'
import { changed, type MemberChange } from '../../../src/server/raft/membership.ts'
import { createObserver } from '../../../src/server/telemetry/observer.ts'
import { loggerWithLines } from './log-lines.ts'

function linesOf(events: readonly NodeEvent[], level: 'debug' | 'info' = 'info') {
  const { logger, lines } = loggerWithLines(level)
  const observed: NodeEvent[] = []
  const told: string[] = []
  const observer = createObserver({
    audit: () => {},
    logger,
    metrics: { observe: (event) => void observed.push(event) },
    activity: { observe: () => {}, tell: (sentence) => void told.push(sentence) },
  })
  for (const event of events) observer.event(event)
  assert.deepEqual(observed, events, 'every event goes to the metrics')
  assert.deepEqual(
    told,
    lines.filter(({ level }) => level !== 'debug').map(({ msg }) => msg),
    'the activity has the sentences of the log',
  )
  return lines
}

const members = [
  { id: 'n1', peerAddress: 'a:1', role: 'voter' as const },
  { id: 'n2', peerAddress: 'b:1', role: 'learner' as const },
]

const file = { lastIncluded: { index: 41, term: 3 }, sizeBytes: 4096, checksum: 1 }

describe('events', () => {
  const cases: readonly (readonly [NodeEvent, string, string])[] = [
    [
      { type: 'role', role: 'leader', term: 3, reason: 'a majority voted' },
      'info',
      'Became leader in term 3: a majority voted',
    ],
    [{ type: 'leader', leader: 'n2', term: 3, lost: null }, 'info', 'n2 leads in term 3'],
    [
      { type: 'leader', leader: 'n2', term: 7, lost: { id: 'n1', reason: 'disconnected' } },
      'info',
      'n2 leads in term 7: the connection to n1 was lost',
    ],
    [
      { type: 'leader', leader: null, term: 4, lost: { id: 'n3~0a1b2c3d', reason: 'silent' } },
      'warn',
      'No leader is known in term 4: n3 sent nothing for an election timeout',
    ],
    [
      { type: 'configuration', index: 7, configuration: { members } },
      'info',
      'Members since index 7: n1, n2 (learner)',
    ],
    [{ type: 'snapshotTaken', file, durationMs: 7 }, 'info', 'Took a snapshot through entry 41, 4096 bytes'],
    [{ type: 'snapshotSkipped', reason: 'Cannot take a snapshot: no' }, 'warn', 'Cannot take a snapshot: no'],
    [
      { type: 'snapshotSent', to: 'n2', file, durationMs: 7 },
      'info',
      'Sent n2 the snapshot through entry 41, 4096 bytes',
    ],
    [
      { type: 'snapshotInstalled', from: 'n2', file },
      'info',
      'Installed the snapshot of n2 through entry 41, 4096 bytes',
    ],
    [
      { type: 'storage', isStalled: true, isFull: true },
      'error',
      'The disk does not answer: a write takes longer than an election timeout. Check the disk. The disk is full, so this node accepts no new keys, jobs or commands: free some disk space, or enlarge the disk',
    ],
    [{ type: 'storage', isStalled: false, isFull: false }, 'info', 'The disk works again, and has free space'],
    [{ type: 'peer', id: 'n2', connected: true }, 'info', 'Connected to n2'],
    [{ type: 'peer', id: 'n2', connected: false }, 'warn', 'Not connected to n2'],
  ]
  for (const [event, level, message] of cases) {
    it(`an event is logged as "${message}"`, () => {
      const [line, ...more] = linesOf([event])
      assert.deepEqual([line?.level, line?.msg, line?.event, more], [level, message, event.type, []])
    })
  }

  it('events that happen per command are not logged', () => {
    const events: NodeEvent[] = [
      { type: 'saved', durationMs: 1, entries: 1 },
      { type: 'committed', proposals: 1, latencyMs: 1 },
      { type: 'applied', commands: 1 },
      { type: 'answered', outcome: 'applied', durationMs: 1 },
      { type: 'read', outcome: 'confirmed', durationMs: 1 },
    ]
    assert.deepEqual(linesOf(events, 'debug'), [])
  })

  it('a peer that stays unreachable is logged once', () => {
    const refused: NodeEvent = { type: 'peer', id: 'n2', connected: false }
    assert.equal(linesOf([refused, refused, { ...refused, connected: true }, refused]).length, 3)
  })

  it('pre-votes are logged only at the debug level', () => {
    const role = (name: 'follower' | 'precandidate' | 'candidate'): NodeEvent => ({
      type: 'role',
      role: name,
      term: 1,
      reason: 'x',
    })
    const events = [role('precandidate'), role('follower'), role('precandidate'), role('candidate'), role('follower')]
    assert.deepEqual(
      linesOf(events, 'debug').map((line) => line.level),
      ['debug', 'debug', 'debug', 'info', 'info'],
    )
  })
})

describe('a cluster of 50', () => {
  const fleet: Configuration = {
    maxVoters: 5,
    members: Array.from({ length: 50 }, (_, at): Member => {
      return { id: `n${at + 1}~0a`, peerAddress: 'a:1', role: at < 3 ? 'voter' : 'standby' }
    }),
  }
  const listed = (configuration: Configuration): NodeEvent => ({ type: 'configuration', index: 7, configuration })
  const peer = (number: number, connected: boolean): NodeEvent => ({ type: 'peer', id: `n${number}~0a`, connected })

  it('the log names the voters once, and then only what has changed', () => {
    const id = 'n9~0a'
    const changes: readonly MemberChange[] = [
      { kind: 'lose', id, atMs: 1 },
      { kind: 'lose', id, atMs: null },
      { kind: 'promote', id },
      { kind: 'stand-by', id },
      { kind: 'depart', id },
      { kind: 'add', member: { id: 'n8~0b', peerAddress: 'b:1', role: 'joining' } },
      { kind: 'voters', maxVoters: 7 },
    ]
    const steps = [fleet]
    for (const change of changes) steps.push(changed(steps.at(-1) ?? fleet, change))
    const lines = linesOf(steps.map(listed))
    assert.deepEqual(
      lines.map(({ msg }) => msg.replace('Members since index 7: ', '')),
      [
        'n1, n2, n3, and 47 without a vote',
        'n9 lost',
        'n9 returned',
        'n9 promoted to voter',
        'n9 standing by',
        'n9 left',
        'n8 removed; n8 added',
        'at most 7 vote',
      ],
    )
    assert.ok(lines.every((line) => JSON.stringify(line).length < 400))
  })

  it('many changes at once are counted', () => {
    const [, line] = linesOf([listed(fleet), listed({ ...fleet, members: fleet.members.slice(0, 3) })])
    assert.match(String(line?.msg), /: n4, .*, n12 and 38 more removed$/)
  })

  it('only the connection to a voter is worth a warning, and the first one to another member is not logged', () => {
    const lines = linesOf([
      listed(fleet),
      peer(9, true),
      peer(9, false),
      peer(9, true),
      peer(2, false),
      peer(99, false),
    ])
    assert.deepEqual(
      lines.slice(1).map(({ level, msg }) => `${level} ${msg}`),
      ['info Not connected to n9', 'info Connected to n9', 'warn Not connected to n2'],
    )
  })

  it('the connection to a former member is forgotten', () => {
    const without = changed(fleet, { kind: 'remove', id: 'n2~0a' })
    const lines = linesOf([listed(fleet), peer(2, true), listed(without), listed(fleet), peer(2, true)])
    assert.equal(lines.filter(({ msg }) => msg === 'Connected to n2').length, 2)
  })
})

describe('a log line', () => {
  it('a log line is JSON with time, level, cluster and node', () => {
    const [line] = linesOf([{ type: 'leader', leader: 'n2', term: 3, lost: null }])
    assert.deepEqual(
      [line?.cluster, line?.node, line?.pid, line?.leader, line?.term],
      ['orders', 'n1', process.pid, 'n2', 3],
    )
    assert.match(line?.time ?? '', /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/)
  })

  it('a log line has no secret', () => {
    const { logger, lines } = loggerWithLines()
    logger.info(
      { apiToken: 's3cret', config: { apiToken: 's3cret' }, headers: { authorization: 'Bearer s3cret' } },
      'x',
    )
    assert.ok(!JSON.stringify(lines).includes('s3cret'))
  })
})

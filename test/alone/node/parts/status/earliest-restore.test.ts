// How far back a restore can go: which backups count, and when a node keeps its compacted entries.

import assert from 'node:assert/strict'
import test from 'node:test'
import { since } from '../../../../../src/common/cluster-version.ts'
import { PastWatch } from '../../../../../src/server/node/disk/past-watch.ts'
import type { PastRule } from '../../../../../src/server/node/ports.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import { describeBackups } from '../../../../../src/server/node/status/backup-status.ts'
import { backupProblems } from '../../../../../src/server/node/status/problems/backups.ts'
import { type Backups, loadBackups, noBackups, withReport } from '../../../../../src/server/store/backups.ts'
import type { BackupReport } from '../../../../../src/server/store/commands/backup-commands.ts'
import type { Now } from '../../../../../src/server/store/entry-context.ts'

function saved(member: string, index: number, changes: Partial<BackupReport> = {}): BackupReport {
  const outcome = { kind: 'saved', index, sizeBytes: 1, isComplete: true } as const
  return { op: 'backup', member, maxAgeMs: 1000, kept: { oldestIndex: 0, hasDeleted: false }, outcome, ...changes }
}

function after(reports: readonly BackupReport[], version: number = since.pastSegments): Backups {
  return reports.reduce((before, report) => withReport(before, report, { timestampMs: 5 } as Now, version), noBackups)
}

/** The index that the status of n1 names, after its store went through a snapshot. */
function earliest(reports: readonly BackupReport[], { pastBaseIndex = 0, erasureIndex = 0 } = {}): number | null {
  const store = { backups: loadBackups(after(reports)), erasureIndex, appliedIndex: 100 }
  const core = { store, members: [{ id: 'n1' }, { id: 'n2' }], options: { id: 'n1', storage: { pastBaseIndex } } }
  return describeBackups(core as unknown as Core, 10).earliestRestore?.index ?? null
}

const two = [saved('n1', 10), saved('n1', 20)]

test('a restore goes back to the oldest backup within the kept log, and not past an erasure', () => {
  assert.deepEqual(
    [10, 11, 21].map((pastBaseIndex) => earliest(two, { pastBaseIndex })),
    [10, 20, null],
  )
  assert.deepEqual(
    [11, 21].map((erasureIndex) => earliest(two, { erasureIndex })),
    [20, null],
  )
})

test('the status warns only when a lack of room has removed the log after the newest backup', () => {
  function problems({ pastBaseIndex = 21, pastLackedRoom = true, erasureIndex = 0, beginningIndex = 0 }): string[] {
    const store = { backups: after(two), erasureIndex, appliedIndex: 100 }
    const options = { id: 'n1', storage: { pastBaseIndex, pastLackedRoom } }
    const core = { store, members: [{ id: 'n1' }], options, beginning: { index: beginningIndex } }
    const backups = describeBackups(core as unknown as Core, 10)
    return backupProblems({ backups } as never).map(({ name }) => name)
  }
  assert.deepEqual(problems({}), ['past-log-removed'])
  for (const other of [{ pastBaseIndex: 20 }, { pastLackedRoom: false }, { erasureIndex: 21 }, { beginningIndex: 21 }])
    assert.deepEqual(problems(other), [], JSON.stringify(other))
})

test('a backup that may be gone, or is incomplete, does not count', () => {
  const failed = { kind: 'failed', reason: 'no room' } as const
  const cases: readonly [BackupReport, number | null][] = [
    [saved('n1', 30, { kept: { oldestIndex: 20, hasDeleted: false } }), 20],
    [saved('n1', 30, { kept: { oldestIndex: 20, hasDeleted: true }, outcome: failed }), 20],
    [saved('n1', 30, { kept: undefined, outcome: failed }), 10],
    [saved('n1', 30, { kept: undefined }), 30],
    [saved('n1', 30, { kept: undefined, maxAgeMs: undefined }), 10],
    [saved('n2', 30, { kept: { oldestIndex: 30, hasDeleted: false } }), 10],
    [saved('n2', 30, { kept: { oldestIndex: 30, hasDeleted: true } }), 30],
    [saved('n1', 30, { maxAgeMs: null }), null],
  ]
  for (const [report, index] of cases) assert.equal(earliest([...two, report]), index, JSON.stringify(report))
  assert.equal(earliest([saved('former', 10)]), null)
  assert.equal(
    earliest([saved('n1', 1, { outcome: { kind: 'saved', index: 1, sizeBytes: 1, isComplete: false } })]),
    null,
  )
})

test('the store of an earlier cluster version has no list of backups', () => {
  assert(!('kept' in loadBackups(after(two, since.pastSegments - 1))))
})

test('a node keeps 48 hours with regular backups, and decides against that only after its store has caught up', () => {
  const rules: PastRule[] = []
  const store = { backups: noBackups, appliedIndex: 0 }
  const backups = after([...two, saved('n2', 30)])
  const storage = { recovered: { lastIndex: 9 }, keepPast: (rule: PastRule) => rules.push(rule) }
  const core = { store, raft: { log: { lastIndex: 20 } }, options: { id: 'n1', storage }, unixMs: () => 49 * 3_600_000 }
  const watch = new PastWatch(core as unknown as Core)
  for (const change of [{}, { appliedIndex: 9 }, { backups }, {}, { backups: noBackups }]) {
    Object.assign(store, change)
    watch.tick(0)
  }
  watch.tick(10_000)
  assert.deepEqual(
    rules,
    [null, false, true, false, false].map((isWanted, at) => ({
      isWanted,
      oldestMs: 3_600_000,
      backupIndex: at === 2 ? 20 : undefined,
    })),
  )
})

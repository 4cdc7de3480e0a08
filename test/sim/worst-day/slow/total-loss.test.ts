// Directed tests of the loss of every machine, with the checks of the random seeds (archive.ts and total-loss.ts).

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nameOfTime } from '../../../../src/server/recovery/backups/listing.ts'
import { Archive, savedPath } from '../archive.ts'
import { tryDirectory } from '../commands.ts'
import { timeoutMs } from '../day.ts'
import { disguised, disguises } from '../disguises.ts'
import { Drill } from '../drill.ts'
import { Era } from '../era.ts'
import { startAgain } from '../morning.ts'
import { operateOnce } from '../operator.ts'
import { type Files, timeOf } from '../saved.ts'
import { play, type Stage } from '../stage.ts'
import { TotalLoss } from '../total-loss.ts'

function archiveOf({ day, traffic }: Stage): Archive {
  return Object.assign(new Archive(day, traffic), { cutShare: 0, keep: 48 })
}

/** Each round adds a command, and a log file on the first machine. */
function saveRounds({ day, traffic }: Stage, archive: Archive, rounds: number): void {
  for (let round = 0; round < rounds; round++) {
    traffic.order()
    archive.logOnly(day.first)
  }
}

/** Restores these files as far as they reach, on empty machines. Returns the last entry that is back. */
function comeBack({ day, traffic, disasters }: Stage, archive: Archive, files: Files): number {
  const old = day.era
  disasters.stop('none', false)
  const loss = new TotalLoss(day, archive, files)
  const restored = loss.restore(loss.explore()[0] ?? assert.fail())
  startAgain(day, traffic, old, disasters.afterTotalLoss(restored))
  return restored.index
}

test('listeners continue from a dump that is older than the newest backup', () =>
  play('listeners with a timestamp', (stage) => {
    const { day } = stage
    const archive = archiveOf(stage)
    for (let backups = 0; backups < 3; backups++) {
      archive.withLog(day.first)
      saveRounds(stage, archive, 2)
    }
    comeBack(stage, archive, archive.copy(day.first))
    assert.ok(day.story.includes('restore a directory --listener-at'))
  }))

test('a restore takes the backup with more entries, although a renamed one seems newer', () =>
  play('no application', (stage) => {
    const { day, traffic } = stage
    const archive = archiveOf(stage)
    const earlier = traffic.backUp(day.first)
    traffic.order()
    const later = traffic.backUp(day.first)
    // The clock that names the files is a minute behind the leader's. A renamed backup is as old as its last entry.
    const nameAt = (agoMs: number) => `${nameOfTime(new Date(day.unixMs - agoMs))}.snapshot`
    const backups = new Map([
      [nameAt(60_031), earlier],
      [nameAt(60_000), later],
    ])
    for (const [name, backup] of backups) archive.saved.backups.set(name, backup)
    const saved = new Map([...backups].map(([name, { bytes }]) => [name, bytes]))
    const files = disguised(saved, [nameAt(60_031)], disguises.prefixed)
    assert.deepEqual(archive.saved.contentsOf(files).backups, [later, earlier])
    assert.equal(comeBack(stage, archive, files), later.index)
  }))

test('beside a drill, a time stands for the later of two backups that end in the same millisecond', () =>
  play('no application', (stage) => {
    const { day, traffic, disasters } = stage
    const archive = archiveOf(stage)
    archive.withLog(day.first)
    const drill = new Drill(day, archive)
    saveRounds(stage, archive, 2)
    day.run(2000)
    drill.work()
    drill.end()
    const files = new Map([...archive.copy(day.first), ...(archive.ofDrills[0]?.at(-1) ?? [])])
    day.run(10_000)
    traffic.order()
    for (const host of day.hosts) host.crash()
    // The time of the entries stands still until the clocks have caught up.
    day.pass('the clocks are set back', -9000)
    traffic.catchUp()
    const times = [0, 1].map(() => {
      const backup = traffic.backUp(day.first)
      const name = `${nameOfTime(new Date(day.unixMs))}.snapshot`
      archive.saved.backups.set(name, backup)
      files.set(name, backup.bytes)
      return timeOf(day.era, backup.index)
    })
    assert.equal(times[0], times[1])
    disasters.stop('none', false)
    const loss = new TotalLoss(day, archive, files)
    assert.equal(loss.tryPoint({ unixMs: times[0] ?? 0 })?.target.index, day.backups.at(-1)?.index)
  }))

/** Harms one log file, by default the last but one. */
function comeBackAfter(stage: Stage, harm: (files: Map<string, Buffer>, name: string) => void, at = -2): void {
  const archive = archiveOf(stage)
  archive.withLog(stage.day.first)
  saveRounds(stage, archive, 4)
  const files = new Map(archive.copy(stage.day.first))
  const { name, first } = archive.saved.contentsOf(files).logs.at(at) ?? assert.fail()
  harm(files, name)
  assert.equal(comeBack(stage, archive, files), first)
}

test('a missing log file is refused, and the point that the refusal names brings the instances back', () =>
  play('hooks', (stage) => comeBackAfter(stage, (files, name) => files.delete(name))))

function truncate(files: Map<string, Buffer>, name: string): void {
  files.set(name, files.get(name)?.subarray(0, -1) ?? assert.fail())
}

test('a truncated log file is refused, and the point that the refusal names brings the listeners back', () =>
  play('listeners without a timestamp', (stage) => comeBackAfter(stage, truncate)))

test('a truncated last log file is refused, although no later file shows a gap', () =>
  play('listeners without a timestamp', (stage) => comeBackAfter(stage, truncate, -1)))

test('a deposed leader saves the committed entries from its past segments, and not those that they replaced', () =>
  play(
    'machines',
    (stage) => {
      const { day, traffic } = stage
      const { first, others, node, wires } = day
      const archive = archiveOf(stage)
      day.letLead(first)
      archive.withLog(first)
      for (const other of others) wires.cut(first.name, other.name)
      for (let count = 0; count < 3; count++) node.proposeCommitted(traffic.newOrder(), 500).catch(() => {})
      day.until('the majority elects a leader', () => others.some((host) => host.node?.leader()?.self))
      const replaced = node.status().lastIndex
      day.result(others[0]?.node?.proposeCommitted(traffic.newOrder(), timeoutMs) ?? assert.fail())
      archive.logOnly(first)
      wires.heal()
      traffic.catchUp()
      while (node.status().firstIndex <= replaced) traffic.order()
      saveRounds(stage, archive, 1)
      assert.ok(day.story.includes('past log saved'))
      const saved = day.era.positionAt(Number.POSITIVE_INFINITY)
      assert.ok(comeBack(stage, archive, archive.copy(first)) >= saved)
    },
    { isCompacting: true },
  ))

test('empty instances get their commands back from a backup that was taken before the first command', () =>
  play(
    'hooks',
    (stage) => {
      const archive = archiveOf(stage)
      archive.withLog(stage.day.first)
      saveRounds(stage, archive, 3)
      comeBack(stage, archive, archive.copy(stage.day.first))
      assert.equal(stage.day.first.app.rows.filter(({ index }) => index < stage.day.era.beginning).length, 3)
    },
    { isUnused: true },
  ))

test('the backups of a cluster that was founded on emptied disks do not take the place of the lost one', () =>
  play(
    'no application',
    (stage) => {
      const { day, traffic, disasters } = stage
      const archive = archiveOf(stage)
      archive.withLog(day.first)
      saveRounds(stage, archive, 1)
      const files = archive.copy(day.first)
      const index = archive.saved.contentsOf(files).logs.at(-1)?.last ?? assert.fail()
      disasters.stop('none', false)
      for (const host of day.hosts) {
        host.loseDisk()
        host.disk.setBack(new Map([...files].map(([name, bytes]) => [`${savedPath}/${name}`, bytes])))
      }
      day.era = new Era()
      traffic.catchUp()
      while (day.node.status().firstIndex <= day.era.beginning + 1) traffic.order()
      for (const host of day.hosts) archive.withLog(host)
      disasters.stop('none', false)
      for (const host of day.hosts) {
        const restore = (point: { index: number } | null) =>
          operateOnce(day, host, ({ disk }) => tryDirectory(disk, { directory: savedPath, point }))
        assert.throws(() => restore(null), new RegExp(`began empty.*through \\S+ \\(entry ${index}\\)`, 's'))
        assert.equal(restore({ index }).index, index)
      }
    },
    { isCompacting: true },
  ))

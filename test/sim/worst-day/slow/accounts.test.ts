// Directed tests of drills and of disguised files, with the checks of the random seeds (accounts.ts and total-loss.ts).

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Archive } from '../archive.ts'
import { tryDirectory } from '../commands.ts'
import { disguised, disguises } from '../disguises.ts'
import { Drill, passHours } from '../drill.ts'
import { operateOnce } from '../operator.ts'
import { type Files, timeOf } from '../saved.ts'
import { play, type Stage } from '../stage.ts'
import { TotalLoss } from '../total-loss.ts'

function archiveOf({ day, traffic }: Stage): Archive {
  const archive = Object.assign(new Archive(day, traffic), { cutShare: 0, keep: 48 })
  archive.withLog(day.first)
  return archive
}

/** Returns the index of the saved write. */
function saveWrite({ day, traffic }: Stage, archive: Archive): number {
  const { index } = traffic.order()
  archive.logOnly(day.first)
  return index
}

/** The directory of the first machine and those of the drills, in one. The cluster is lost afterwards. */
function loseCluster({ day, disasters }: Stage, archive: Archive): Files {
  disasters.stop('none', false)
  return new Map(
    [archive.copy(day.first), ...archive.ofDrills.map((all) => all.at(-1) ?? [])].flatMap((all) => [...all]),
  )
}

/** The operator must get this write of production back. Returns what the restore has answered on the way. */
function answersUntil({ day }: Stage, archive: Archive, files: Files, write: number): readonly string[] {
  const told = day.story.length
  const { era, index } = new TotalLoss(day, archive, files).tryEnd().target
  assert.ok(era === day.era && index >= write)
  return day.story.slice(told)
}

test('a drill that has run beside production is refused, also when hours have passed', () =>
  play('listeners with a timestamp', (stage) => {
    const { day, traffic } = stage
    const archive = archiveOf(stage)
    const drill = new Drill(day, archive)
    const early = saveWrite(stage, archive)
    day.run(1500)
    drill.work()
    drill.end()
    const recent = new Map([...archive.copy(day.first), ...(archive.ofDrills[0]?.at(-1) ?? [])])
    passHours(day, traffic, archive)
    const late = saveWrite(stage, archive)
    const files = loseCluster(stage, archive)
    assert.deepEqual(answersUntil(stage, archive, recent, early), ['two histories are refused'])
    assert.deepEqual(answersUntil(stage, archive, files, late), ['two histories are refused'])
  }))

test('a drill during which production was restored is still refused when hours have passed', () =>
  play('hooks', (stage) => {
    const { day, traffic, disasters } = stage
    const archive = archiveOf(stage)
    day.run(1500)
    const drill = new Drill(day, archive)
    day.run(1500)
    const ending = disasters.stop('none', true)
    disasters.restoreUntil(ending, ending.sureIndex)
    traffic.catchUp()
    archive.withLog(day.first)
    day.run(1500)
    drill.work()
    drill.end()
    passHours(day, traffic, archive)
    const late = saveWrite(stage, archive)
    assert.deepEqual(answersUntil(stage, archive, loseCluster(stage, archive), late), ['two histories are refused'])
  }))

test('a cluster that was restored needs no index, also for a time before that restore', () =>
  play('hooks', (stage) => {
    const { day, traffic, disasters } = stage
    const archive = archiveOf(stage)
    const early = saveWrite(stage, archive)
    day.run(1500)
    saveWrite(stage, archive)
    const unixMs = timeOf(day.era, early)
    day.run(1500)
    const ending = disasters.stop('none', true)
    disasters.restoreUntil(ending, early)
    traffic.catchUp()
    archive.withLog(day.first)
    const late = saveWrite(stage, archive)
    const files = loseCluster(stage, archive)
    assert.deepEqual(answersUntil(stage, archive, files, late), [])
    const way = new TotalLoss(day, archive, files).tryPoint({ unixMs }) ?? assert.fail()
    assert.deepEqual([way.point, timeOf(way.target.era, way.target.index)], [{ unixMs }, unixMs])
  }))

test('a drill after which production has saved nothing is taken, and the plan leads to production', () =>
  play('hooks', (stage) => {
    const archive = archiveOf(stage)
    const write = saveWrite(stage, archive)
    stage.day.run(1500)
    new Drill(stage.day, archive).end()
    assert.deepEqual(answersUntil(stage, archive, loseCluster(stage, archive), write), ['the plan takes the drill'])
  }))

test('a damaged header at the end of production does not hide that production wrote after a drill', () =>
  play('hooks', (stage) => {
    const archive = archiveOf(stage)
    new Drill(stage.day, archive).end()
    stage.day.run(2500)
    const [write] = [saveWrite(stage, archive), saveWrite(stage, archive)]
    const files = new Map(loseCluster(stage, archive))
    const { name } = archive.saved.contentsOf(files).logs.findLast(({ era }) => !era.isDrill) ?? assert.fail()
    files.set(name, Buffer.alloc(8))
    const answers = answersUntil(stage, archive, files, write)
    assert.deepEqual(answers, ['two histories are refused'])
  }))

test('a moved twin of a later backup does not keep a restore from the time of an earlier one', () =>
  play('no application', (stage) => {
    const { day } = stage
    const archive = archiveOf(stage)
    day.run(1500)
    archive.withLog(day.first)
    const files = new Map([...loseCluster(stage, archive)].filter(([name]) => name.endsWith('.snapshot')))
    const [earlier = assert.fail(), later = assert.fail()] = archive.saved.contentsOf(files).all
    new TotalLoss(day, archive, disguised(files, [later.name], disguises.moved, true)).tryEnd()
    const request = { directory: '/copy', point: { unixMs: earlier.endMs } }
    assert.equal(operateOnce(day, day.first, ({ disk }) => tryDirectory(disk, request)).index, earlier.last)
  }))

test('renamed log files are used, and encrypted or moved ones are refused unless they have twins', () =>
  play('no application', (stage) => {
    const { day } = stage
    const archive = archiveOf(stage)
    const [early, late] = [saveWrite(stage, archive), saveWrite(stage, archive)]
    const files = loseCluster(stage, archive)
    const { name, first } = archive.saved.contentsOf(files).logs.at(-1) ?? assert.fail()
    for (const how of Object.values(disguises)) {
      const isHidden = how === disguises.encrypted || how === disguises.moved
      assert.deepEqual(answersUntil(stage, archive, disguised(files, [name], how, true), late), [])
      const answers = answersUntil(stage, archive, disguised(files, [name], how), isHidden ? early : late)
      assert.deepEqual(answers, isHidden ? ['the end of the log is refused'] : [])
    }
    // The moved file may have more entries of the same millisecond.
    const point = { unixMs: day.era.entries.find(({ index }) => index === first)?.timestampMs ?? 0 }
    assert.throws(
      () => operateOnce(day, day.first, ({ disk }) => tryDirectory(disk, { directory: '/copy', point })),
      new RegExp(`n1/${name} seems to have later writes`),
    )
  }))

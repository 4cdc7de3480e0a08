// Directed tests of which databases a listener can continue from, after skips and after the unsure end of a recovery.
// The listeners take probes, so no new command moves them on.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Archive } from '../archive.ts'
import { tryBackup } from '../commands.ts'
import { type Backup, obstacleOf, oneDayMs, timeoutMs } from '../day.ts'
import { poison } from '../era.ts'
import { startAgain } from '../morning.ts'
import { copyBackups, copyFirstSnapshot, operateOnce } from '../operator.ts'
import { play, type Stage } from '../stage.ts'
import { TotalLoss } from '../total-loss.ts'

const probing = 'probes'

/** Throws if `restore --listener-at` refuses this dump for that one backup. */
function tryDump({ day }: Stage, { path }: Backup, listenerAt: number): void {
  copyBackups(day, day.first)
  operateOnce(day, day.first, ({ disk }) => tryBackup(disk, path, listenerAt))
}

function assertNoneStopped({ day }: Stage): void {
  assert.deepEqual(
    day.story.filter((what) => /needs another database|skip of a kept command/.test(what)),
    [],
  )
}

/** Writes to the store until the command at `index` has left the log of the first machine. */
function compactPast({ day, traffic }: Stage, index: number): void {
  while (day.node.status().firstIndex <= index + 1) traffic.lock()
}

for (const [point, isAtHold] of [
  ['a command that was skipped later', false],
  ['the hold of such a command', true],
] as const)
  test(`a dump fits a later backup of a cluster that was restored to ${point}`, () =>
    play(
      'listeners with a timestamp',
      (stage) => {
        const { day, traffic, disasters } = stage
        const { position, rows } = day.first.app
        traffic.backUp()
        const [old, skipped] = [day.era, traffic.skip()]
        traffic.skip()
        const hold = old.entries.find(({ payload }) => String(payload).includes('"hold"')) ?? assert.fail()
        const expected = disasters.restoreUntil(disasters.stop('none', true), isAtHold ? hold.index : skipped)
        startAgain(day, traffic, old, expected)
        day.story.length = 0
        const backup = traffic.backUp()
        const ending = disasters.stop('none', true)
        // Another listener may have taken the skipped command.
        for (const fitting of [position, skipped]) tryDump(stage, backup, fitting)
        for (const unfit of [position - 1, skipped + 1])
          assert.throws(() => tryDump(stage, backup, unfit), /Cannot continue a listener/)
        disasters.restore(ending, backup)
        for (const { app } of day.hosts) app.load(rows)
        traffic.catchUp()
        assertNoneStopped(stage)
      },
      { probing },
    ))

test('a dump fits a backup that was taken while a command blocked delivery, if the saved log skips that command', () =>
  play(
    'listeners with a timestamp',
    (stage) => {
      const { day, traffic, disasters } = stage
      const { position } = day.first.app
      const archive = Object.assign(new Archive(day, traffic), { cutShare: 0 })
      const blocking = [0, 1].map(() => traffic.commit({ kind: 'json', payload: Buffer.from(poison) }))
      archive.withLog(day.first)
      traffic.catchUp()
      traffic.skip()
      traffic.order()
      archive.logOnly(day.first)
      const files = archive.copy(day.first)
      disasters.stop('none', false)
      for (const listenerAt of blocking) new TotalLoss(day, archive, files).restore({ point: null, listenerAt })
      disasters.afterTotalLoss(new TotalLoss(day, archive, files).restore({ point: null, listenerAt: position }))
      traffic.catchUp()
      assertNoneStopped(stage)
    },
    { probing },
  ))

test('a dump fits although its command had left the log before a strict skip of the next one', () =>
  play(
    'listeners with a timestamp',
    (stage) => {
      const { day, traffic, disasters } = stage
      const { position } = day.first.app
      while (day.hosts.some(({ node }) => (node?.status().firstIndex ?? 0) <= position + 1)) traffic.lock()
      const index = traffic.commit({ kind: 'json', payload: Buffer.from(poison) })
      day.until('every listener refuses the command', () => day.hosts.every(({ app }) => app.refused === index))
      day.result(day.node.skip(index, 'strict', timeoutMs))
      const backup = traffic.backUp()
      disasters.stop('none', true)
      tryDump(stage, backup, position)
    },
    { probing, isCompacting: true },
  ))

// The dump lacks nothing, but the backup cannot show that. See "Restores" in docs/reference/limits.md.
test('a dump whose command left the log is refused after a skip that a strict one would have refused', () =>
  play(
    'listeners with a timestamp',
    (stage) => {
      const { day, traffic } = stage
      const { position, rows } = day.first.app
      compactPast(stage, position)
      for (const { app } of day.others) app.isDown = true
      const { index } = traffic.order()
      day.until('the first listener takes the command', () => day.node.status().listener?.position === index)
      assert.throws(() => day.result(day.node.skip(index, 'strict', timeoutMs)), /has applied it/)
      day.result(day.node.skip(index, 'plain', timeoutMs))
      // The operator makes the databases equal again.
      day.first.app.load(rows)
      for (const { app } of day.others) app.isDown = false
      const backup = traffic.backUp()
      for (const host of day.hosts) host.crash()
      assert.ok(day.hosts.every(({ app }) => app.position === position))
      assert.throws(() => tryDump(stage, backup, position), /That dump is too old/)
    },
    { probing, isCompacting: true },
  ))

test('listeners without a timestamp continue after a restore of the first snapshot of a recovered cluster', () =>
  play(
    'listeners without a timestamp',
    ({ day, traffic, disasters }) => {
      const sure = day.first.app.position
      disasters.recover(disasters.stop('split', false))
      copyFirstSnapshot(day)
      traffic.catchUp()
      const ending = disasters.stop('none', true)
      disasters.restoreUntil(ending, ending.sureIndex)
      assert.ok(day.era.keptFrom <= sure)
      day.first.start()
      day.until('the node refuses the unsure position', () => obstacleOf(day.first)?.includes('positionTimestamp'))
      const [, last] = /whose position is between 0 and (\d+)/.exec(obstacleOf(day.first) ?? '') ?? assert.fail()
      assert.equal(day.era.positionAt(Number(last)), sure)
      traffic.catchUp()
    },
    { probing },
  ))

test('a listener without a timestamp can follow the advice when every kept command is unsure', () =>
  play(
    'listeners without a timestamp',
    (stage) => {
      const { day, traffic, disasters } = stage
      compactPast(stage, day.first.app.position)
      disasters.recover(disasters.stop('split', false))
      assert.ok(day.era.rows.every(({ index, isUnsure }) => isUnsure || index < day.era.keptFrom))
      traffic.catchUp([day.first])
      // The runbook says to copy the database of a working instance.
      for (const { app } of day.others) app.load(day.first.app.rows)
      traffic.catchUp()
      assert.ok(day.others.every(({ name }) => day.story.includes(`${name} needs another database`)))
    },
    { probing, isCompacting: true },
  ))

test('a listener without a timestamp continues in the unsure end once it names the timestamp from the advice', () =>
  play(
    'listeners without a timestamp',
    ({ day, traffic, disasters }) => {
      disasters.recover(disasters.stop('split', false))
      traffic.catchUp([day.first])
      const host = day.others[0] ?? assert.fail()
      host.app.load(day.first.app.rows)
      host.start()
      const time = () => /answer with the positionTimestamp (\S+Z)/.exec(obstacleOf(host) ?? '')?.[1]
      day.until('the node names the timestamp', () => time() !== undefined)
      host.app.vouched = { index: host.app.position, timestampMs: Date.parse(time() ?? '') }
      day.until('the node accepts the position', () => obstacleOf(host) === null)
      const { index } = traffic.order()
      day.until('the listener gets the next command', () => host.app.position === index)
    },
    { probing },
  ))

test('a copy of a working database helps after a restore whose dump is past a command that the log does not skip', () =>
  play(
    'listeners with a timestamp',
    ({ day, traffic, disasters }) => {
      const { rows } = day.first.app
      const archive = Object.assign(new Archive(day, traffic), { cutShare: 0 })
      archive.withLog(day.first)
      traffic.commit({ kind: 'json', payload: Buffer.from(poison) })
      const { index } = traffic.order()
      archive.logOnly(day.first)
      const files = archive.copy(day.first)
      for (const host of day.hosts) host.crash()
      for (const { app } of day.hosts) app.refused = 0
      disasters.afterTotalLoss(new TotalLoss(day, archive, files).restore({ point: null, listenerAt: index }))
      traffic.catchUp([day.first])
      day.pass('a day passes', oneDayMs)
      compactPast({ day, traffic, disasters }, traffic.order().index)
      for (const { app } of day.others) app.load(rows)
      traffic.catchUp()
      assert.ok(day.others.every(({ name }) => day.story.includes(`${name} needs another database`)))
    },
    { probing, isCompacting: true },
  ))

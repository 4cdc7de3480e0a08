// Directed tests of restores and recoveries that the random seeds rarely reach, and of their messages.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { obstacleOf, timeoutMs } from '../day.ts'
import { fatalCommand } from '../disasters.ts'
import { poison } from '../era.ts'
import { startAgain } from '../morning.ts'
import { copyFirstSnapshot } from '../operator.ts'
import { hasFirstSnapshot, settle } from '../settle.ts'
import { play } from '../stage.ts'

test('two restores in a row keep the versions, and a skip that came after the point', () =>
  play('machines', ({ day, traffic, disasters }) => {
    traffic.backUp()
    for (let restores = 0; restores < 2; restores++) {
      traffic.order()
      traffic.upgrade()
      traffic.order()
      const [old, index] = [day.era, traffic.skip()]
      const expected = disasters.restoreUntil(disasters.stop('none', true), index)
      for (const { app } of day.hosts) app.load([])
      copyFirstSnapshot(day)
      startAgain(day, traffic, old, expected)
      assert.ok(!day.story.includes('skip of a kept command'))
    }
  }))

test('a repeated request gets its first result after a restore, although no node has saved it', () =>
  play('hooks', ({ day, traffic, disasters }) => {
    traffic.backUp()
    const command = traffic.newOrder()
    const first = day.result(day.node.propose(command, timeoutMs))
    traffic.order()
    const ending = disasters.stop('none', false)
    disasters.restoreUntil(ending, ending.sureIndex)
    day.first.app.load([])
    settle(day, [day.first])
    assert.deepEqual(day.result(day.node.propose(command, timeoutMs)), { ...first, duplicate: true })
  }))

test('the status names a kept command on which the application fails, and the replay continues there after a fix', () =>
  play('hooks', ({ day, traffic, disasters }) => {
    const { app } = day.first
    traffic.backUp()
    const index = Array.from({ length: 50 }, () => traffic.order().index)[30] ?? 0
    const ending = disasters.stop('none', true)
    disasters.restoreUntil(ending, ending.sureIndex)
    app.load([])
    app.failsOn = index
    day.first.start()
    const advice = new RegExp(`fails on command ${index}.*answered 500.*skip ${index}`)
    day.until('the status names it', () => advice.test(obstacleOf(day.first) ?? ''))
    day.first.crash()
    app.failsOn = 0
    settle(day)
    assert.deepEqual([app.rows.length, app.restores], [51, 1])
  }))

test('an entry that no majority has is not restored', () =>
  play('hooks', ({ traffic, disasters }) => {
    traffic.backUp()
    const ending = disasters.stop('split', false)
    assert.throws(
      () => disasters.restoreUntil(ending, ending.lastIndex),
      /not known to be committed that far.*another member/,
    )
  }))

test('a listener continues after a restore, although the last command of the backup was skipped', () =>
  play('listeners with a timestamp', ({ day, traffic, disasters }) => {
    traffic.commit({ kind: 'json', payload: Buffer.from(poison) })
    day.until('the command is skipped', () => {
      settle(day)
      return day.era.passable.size > 0
    })
    const backup = traffic.backUp()
    disasters.restore(disasters.stop('none', true), backup)
    traffic.catchUp()
    assert.ok(!day.story.some((what) => what.includes('needs another database')))
  }))

test('listeners on the other machines continue from a backup, also when they join after the next one', () =>
  play('listeners with a timestamp', ({ day, traffic, disasters }) => {
    const backup = traffic.backUp()
    disasters.restore(disasters.stop('none', true), backup)
    traffic.catchUp([day.first])
    traffic.backUp()
    traffic.catchUp()
    assert.ok(!day.story.some((what) => what.includes('needs another database')))
  }))

test('a watch reads one command at a time through the unsure ends of two recoveries', () =>
  play('no application', ({ day, traffic, disasters }) => {
    for (let recoveries = 0; recoveries < 2; recoveries++) {
      disasters.recover(disasters.stop('split', false))
      traffic.catchUp()
    }
    const indexes: number[] = []
    for (let after = 0; after < day.era.lastIndex;) {
      const { commands, through } = day.result(day.node.readCommitted(after, 1, 100_000))
      indexes.push(...commands.map(({ index }) => index))
      after = through
    }
    assert.deepEqual(
      indexes,
      day.era.commands.map(({ index }) => index),
    )
  }))

test('a watch continues after a restore from a skipped command just before the kept commands', () =>
  play('listeners with a timestamp', ({ day, traffic, disasters }) => {
    const skipped = traffic.commit({ kind: 'json', payload: Buffer.from(poison) })
    settle(day)
    traffic.backUp()
    const kept = [traffic.order().index, traffic.order().index]
    const ending = disasters.stop('none', true)
    disasters.restoreUntil(ending, ending.sureIndex)
    settle(day, [day.first])
    const read = (after: number) => day.result(day.node.readCommitted(after, 100, 100_000)).commands
    assert.deepEqual(
      read(skipped).map(({ index }) => index),
      kept,
    )
    // The next entry is before the kept commands too, but it is not a skipped command.
    assert.throws(() => read(skipped + 1), /this position is from another cluster/)
  }))

test('hooks without snapshots catch up after a recovery with an unsure end, once the first snapshot is gone', () =>
  play(
    'hooks without snapshots',
    ({ day, traffic, disasters }) => {
      while (hasFirstSnapshot(day.era, day.first)) traffic.order()
      disasters.recover(disasters.stop('split', false))
      traffic.catchUp()
      assert.ok(day.hosts.every(({ app }) => app.rows.length === day.era.rows.length))
    },
    { isCompacting: true },
  ))

test('hooks continue after a recovery, although an earlier restore has kept the hold of a skipped command', () =>
  play('hooks without snapshots', ({ day, traffic, disasters }) => {
    traffic.backUp()
    traffic.skip()
    const hold = day.era.entries.find(({ payload }) => String(payload).includes('"hold"'))
    disasters.restoreUntil(disasters.stop('none', true), hold?.index ?? 0)
    traffic.catchUp()
    disasters.recover(disasters.stop('none', true))
    traffic.catchUp()
    assert.ok(!day.story.some((what) => what.includes('needs another database')))
  }))

test('a listener without a timestamp continues in the unsure end, after a crash of the node that has sent it', () =>
  play('listeners without a timestamp', ({ day, traffic, disasters }) => {
    const { first, world } = day
    disasters.recover(disasters.stop('split', false))
    const host = day.others[0] ?? first
    const last = day.era.positionAt(Number.POSITIVE_INFINITY)
    traffic.catchUp([first])
    host.app.load([])
    host.start()
    world.run(world.nowMs + 60_000, () => host.app.position >= last)
    assert.equal(host.app.position, last)
    host.losePower()
    traffic.catchUp()
    assert.ok(!day.story.includes(`${host.name} needs another database`))
  }))

test('a restore passes over a committed entry beyond its point at which the store throws', () =>
  play('hooks', ({ day, traffic, disasters }) => {
    traffic.backUp()
    const [old, { index }] = [day.era, traffic.order()]
    day.hasBug = false
    traffic.commit(fatalCommand(old))
    const ending = disasters.stop('none', true)
    day.hasBug = true
    startAgain(day, traffic, old, disasters.restoreUntil(ending, index))
  }))

test('an earlier erasure leaves the first snapshot of a plain restore to the listeners that join', () =>
  play('listeners with a timestamp', ({ day, traffic, disasters }) => {
    traffic.order()
    traffic.erase(1)
    traffic.catchUp()
    traffic.backUp()
    const ending = disasters.stop('none', true)
    disasters.restore(ending, day.backups.at(-1))
    traffic.catchUp([day.first])
    day.world.run(day.world.nowMs + 5000, () => false)
    traffic.catchUp()
    assert.ok(!day.story.some((what) => what.includes('needs another database')))
    day.world.run(day.world.nowMs + 5000, () => false)
    assert.equal(day.node.status().snapshot?.index, day.era.beginning, 'the old erasure has caused a new snapshot')
  }))

test('a time finds its log, although the restored cluster has begun at an index that is ahead of the clock', () =>
  play('hooks', ({ day, traffic, disasters }) => {
    day.operatorAheadMs = 30_000
    startAgain(day, traffic, day.era, disasters.recover(disasters.stop('none', true)))
    traffic.backUp()
    const { index } = traffic.order()
    day.world.run(day.world.nowMs + 100, () => false)
    traffic.order()
    disasters.restoreUntil(disasters.stop('none', true), index, true)
  }))

test('after a plain restore and a recovery, a listener continues from the end of the backup', () =>
  play('listeners with a timestamp', ({ day, traffic, disasters }) => {
    traffic.order()
    traffic.catchUp()
    traffic.backUp()
    const { rows } = day.first.app
    disasters.restore(disasters.stop('none', true), day.backups.at(-1))
    traffic.catchUp()
    traffic.order()
    traffic.backUp()
    disasters.recover(disasters.stop('none', true))
    for (const { app } of day.hosts) app.load(rows)
    traffic.catchUp()
    assert.ok(!day.story.some((what) => what.includes('needs another database')))
  }))

// Seed 809063997, a false alarm: a command followed the barrier, and the simulator lost the application's answer.
test("the operator's backup works although a command comes after its barrier, while answers get lost", () =>
  play('machines', ({ day, traffic }) => {
    const { first, node } = day
    const openBackup = node.openBackup.bind(node)
    node.openBackup = () => node.proposeCommitted(traffic.newOrder(), timeoutMs).then(() => openBackup())
    first.app.lossShare = 1
    assert.ok(traffic.backUp(first).index >= day.era.positionAt(Number.POSITIVE_INFINITY))
    assert.equal(first.app.lossShare, 1)
    first.app.lossShare = 0
  }))

test('a kept command can be skipped, although the application first names a position that the restore gave up', () =>
  play('hooks', ({ day, traffic, disasters }) => {
    const { app } = day.first
    traffic.backUp()
    const [index = 0, until = 0] = Array.from({ length: 3 }, () => traffic.order().index)
    disasters.restoreUntil(disasters.stop('none', true), until)
    assert.ok(app.position > until)
    app.failsOn = index
    day.first.start()
    day.until('the status names it', () => obstacleOf(day.first)?.includes(`skip ${index}`) === true)
    assert.deepEqual(day.result(day.node.skip(index, 'strict', timeoutMs)).applications, { n1: 'waiting' })
  }))

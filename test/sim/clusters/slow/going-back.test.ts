// `restore --until` in the simulator. SEED replays a history, and HISTORIES runs more of them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { type Host, Timeline } from '../timeline.ts'

const firstSeed = Number(process.env.SEED ?? testSeed)
const drawn = Array.from({ length: Number(process.env.HISTORIES ?? 2) }, (_, at) => firstSeed + at)

const linesOf = ({ database }: Host, through = Number.POSITIVE_INFINITY) =>
  [...database.writes].filter((line) => Number.parseInt(line, 10) <= through)

/** Works, goes back to a random point after `from`, and compares. Returns where the new cluster begins. */
function workAndGoBack(timeline: Timeline, from: number): number {
  const { random, entries, backups, poisoned } = timeline
  timeline.work()
  const end = timeline.stop()
  // The second choice lies before the skip of the command, with or without its hold.
  const edges = [backups.at(-1)?.index ?? 0, (poisoned.at(-1) ?? 0) + random.below(2), end]
  let index = random.chance(0.4) ? random.pick(edges) : from + 1 + random.below(end - from)
  const unixMs = random.chance(0.5) ? entries.get(index)?.timestampMs : undefined
  while (unixMs !== undefined && entries.get(index + 1)?.timestampMs === unixMs) index++
  return goBackAndCompare(timeline, index, unixMs)
}

function goBackAndCompare(timeline: Timeline, index: number, unixMs?: number): number {
  const { random, hosts, backups } = timeline
  const wanted = linesOf(hosts[0], index)
  const { beginning, backup } = timeline.goBack(unixMs === undefined ? { index } : { unixMs })
  assert.equal(backup.path, `/backups/${backups.findLast((each) => each.index <= index)?.index}`)
  timeline.copyFirstSnapshot(beginning)
  for (const host of hosts) {
    if (random.chance(0.5)) host.database.reset()
    const before = host.database.position
    host.database.faultShare = 0.2
    host.start()
    timeline.until(
      'the restore begins',
      () => host.database.position !== before || (host.delivery?.appliedIndex ?? 0) >= beginning,
    )
    timeline.run(random.below(20))
    if (random.chance(0.5)) host.losePower()
    host.start()
    timeline.run(1000)
    host.database.faultShare = 0
  }
  timeline.settle()
  assert.deepEqual(timeline.storeAt(beginning), timeline.storeAt(index))
  for (const host of hosts) assert.deepEqual(linesOf(host), wanted)
  return beginning
}

for (const seed of drawn) {
  test(`a restore to a random point gives the store and the application that the cluster had there (SEED=${seed})`, () =>
    Timeline.play(seed, (timeline) => {
      timeline.propose()
      let from = timeline.backUp()
      for (let restores = 0; restores < 2; restores++) from = workAndGoBack(timeline, from)
    }))
}

/** Returns the answers to the commands between a backup without any command and the point. */
function goBackOver(timeline: Timeline, count: number) {
  timeline.backUp()
  const answers = Array.from({ length: count }, (_, at) => timeline.propose(`order-${at}`))
  timeline.goBack({ index: timeline.stop() })
  return answers
}

test('two restores in a row keep the versions, and a skip that came after the point', () =>
  Timeline.play(1, (timeline) => {
    timeline.propose()
    timeline.backUp()
    for (let restores = 0; restores < 2; restores++) {
      timeline.propose()
      timeline.upgrade()
      timeline.propose()
      timeline.skip()
      timeline.stop()
      goBackAndCompare(timeline, timeline.poisoned.at(-1) ?? 0)
    }
  }))

test('a repeated request gets its first result after a restore', () =>
  Timeline.play(1, (timeline) => {
    const [first] = goBackOver(timeline, 5)
    timeline.settle()
    assert.deepEqual(timeline.propose('order-0'), { ...first, duplicate: true })
  }))

test('the status names a kept command on which the application fails, and the replay continues there after a fix', () =>
  Timeline.play(1, (timeline) => {
    const [host] = timeline.hosts
    const index = goBackOver(timeline, 50)[30]?.index ?? 0
    host.database.failsOn = index
    host.start()
    const advice = new RegExp(`fails on command ${index}.*answered 500.*--until ${index - 1}`)
    timeline.until('the status names it', () => advice.test(host.node?.status().application?.blocked ?? ''))
    host.crash()
    host.database.failsOn = 0
    timeline.settle()
    assert.deepEqual([linesOf(host).length, host.database.restores], [50, 1])
  }))

test('an entry that no majority has is not restored', () =>
  Timeline.play(1, (timeline) => {
    const { node, hosts } = timeline
    timeline.backUp()
    if (!node.leader()?.self) timeline.result(node.transferLeadership('n1', 10_000))
    const index = timeline.propose().index + 1
    for (const host of hosts.slice(1)) host.crash()
    assert.throws(() => timeline.propose())
    assert.ok(node.status().lastIndex >= index)
    assert.throws(() => timeline.goBack({ index }), /not known to be committed that far.*another member/)
  }))

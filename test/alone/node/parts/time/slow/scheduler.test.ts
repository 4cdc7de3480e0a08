// Many schedules at once, and due times that come too late. The clocks move only when the test moves them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion, since } from '../../../../../../src/common/cluster-version.ts'
import { findProblems, sentencesOf } from '../../../../../../src/server/node/status/diagnosis.ts'
import { encodeStoreCommand } from '../../../../../../src/server/store/command.ts'
import { limits } from '../../../../../../src/server/store/commands/limits.ts'
import type { TableCommand } from '../../../../../../src/server/store/commands/table-command.ts'
import { applyBeforeLog, NodeKit, testTimings, tickMs, timeoutMs } from '../../../../../tools/node/node-kit.ts'
import { settings } from '../../../../../tools/statuses.ts'

type Definition = Omit<Extract<TableCommand, { readonly op: 'schedule' }>, 'op' | 'name' | 'json'>

const minuteMs = 60_000
const startMs = Date.UTC(2027, 0)
const job = { queue: 'q' }

function cron(expression: string): Definition['timing'] {
  return { kind: 'cron', cron: expression, timezone: 'Europe/London' }
}

/** The schedules are named s0, s1, and so on. With `oldVersion`, the node starts with old data that holds them. */
async function leaderWith(definitions: readonly Definition[], oldVersion?: number) {
  const commands = definitions.map((definition, at) => {
    const payload = encodeStoreCommand({ op: 'schedule', name: `s${at}`, ...definition, json: '1' })
    return { kind: 'store', payload, key: null, traceparent: null } as const
  })
  const kit = new NodeKit({
    voters: ['n1'],
    version: newestVersion,
    storeVersion: oldVersion ?? newestVersion,
    hasApplication: false,
  })
  kit.clock.wallMs = startMs
  for (const command of oldVersion === undefined ? [] : commands.splice(0))
    applyBeforeLog(kit.node.store, command.payload, startMs)
  await kit.finish(kit.node.start())
  await kit.advance(testTimings.electionTimeoutMaxMs)
  while (commands.length > 0) await kit.finish(kit.node.proposeBatch(commands.splice(0, 50), 'applied', timeoutMs))
  assert.equal(kit.node.store.schedules.size, definitions.length)

  /** Sets the wall clock to this time after the start, and runs the ticks of `forMs`. */
  async function at(sinceStartMs: number, forMs = 1100): Promise<void> {
    kit.clock.wallMs = startMs + sinceStartMs
    await kit.advance(forMs)
  }

  function problems(): string {
    const found = findProblems(kit.node.status(), settings).filter(({ name }) => name.startsWith('schedule-'))
    return found.map((problem) => `${problem.name}: ${sentencesOf(problem)}`).join('\n')
  }

  const countRun = () => kit.node.store.schedules.all().filter(({ lastMs }) => lastMs !== null).length
  const run = (command: TableCommand) =>
    kit.finish(
      kit.node.propose(
        { kind: 'store', payload: encodeStoreCommand(command), key: null, traceparent: null },
        timeoutMs,
      ),
    )
  return { kit, at, run, problems, countRun }
}

test('10,000 schedules with the same expression run within 30 ticks of their due time', async () => {
  const all = Array.from({ length: 10_000 }, () => ({ timing: cron('0 3 * * *'), missed: 'skip', job }) as const)
  const { at, problems, countRun } = await leaderWith(all)
  await at(180 * minuteMs, 30 * tickMs)
  assert.equal(countRun(), 10_000)
  assert.equal(problems(), '')
})

test('schedules with different expressions that are due together do not wait for the calendar', async () => {
  const all = Array.from({ length: 1500 }, (_, at) => {
    return { timing: cron(`0 0 3 * * * 2027,${3000 + at}`), missed: 'skip', job: null } as const
  })
  const { at, countRun } = await leaderWith(all)
  await at(0, 60 * tickMs)
  await at(180 * minuteMs, 10 * tickMs)
  assert.equal(countRun(), 1500)
})

test('schedules that run often do not keep later ones from the calendar', async () => {
  const all = Array.from({ length: 100 }, (_, at) => {
    return { timing: cron(`* * * * * * 2027,${3000 + at}`), missed: 'skip', job } as const
  })
  const { at, countRun } = await leaderWith(all)
  for (let second = 1; second <= 10; second++) await at(second * 1000, tickMs)
  assert.equal(countRun(), 100)
})

test('the jobs of one tick do not exceed the limit on queues, and the status names those that wait', async () => {
  const all = Array.from({ length: limits.queues + 5 }, (_, at) => {
    return { timing: cron('0 3 * * *'), missed: 'run-once', job: { queue: `q${at}` } } as const
  })
  // A later cluster version refuses the last schedules.
  const { at, problems, countRun } = await leaderWith(all, since.resultLimits - 1)
  await at(180 * minuteMs)
  assert.equal(countRun(), limits.queues)
  await at(182 * minuteMs)
  assert.match(problems(), /^schedule-overdue: .* 4 more schedules\. Make room/)
})

for (const [title, definition] of [
  ['a skipped job', { timing: cron('5 0 * * *'), missed: 'skip', job }],
  ['a skipped command', { timing: cron('5 0 * * *'), missed: 'skip', job: null }],
  ['one job for several due times', { timing: cron('5,6 0 * * *'), missed: 'run-once', job }],
  ['one command for several due times', { timing: cron('5,6 0 * * *'), missed: 'run-once', job: null }],
] as const) {
  test(`the status reports ${title} for an hour`, async () => {
    const { at, problems } = await leaderWith([definition])
    await at(10 * minuteMs)
    assert.match(problems(), /^schedule-skipped: Less than a minute ago, the schedule s0 skipped due times/)
    await at(69.5 * minuteMs)
    assert.match(problems(), /^schedule-skipped: 59 minutes ago/)
    await at(71 * minuteMs)
    assert.equal(problems(), '')
  })
}

test('a single late due time that has run is not reported as skipped', async () => {
  const { at, problems, countRun } = await leaderWith([{ timing: cron('5 0 * * *'), missed: 'run-once', job }])
  await at(10 * minuteMs)
  assert.deepEqual([countRun(), problems()], [1, ''])
})

for (const missed of ['run-once', 'skip'] as const) {
  for (const target of [job, null]) {
    test(`a paused schedule of ${target ? 'jobs' : 'commands'} follows ${missed} after its resume, without a warning`, async () => {
      const definition = { timing: cron('5,6,20,21 0 * * *'), missed, job: target }
      const { at, run, problems, countRun } = await leaderWith([definition])
      await run({ op: 'pause-schedule', name: 's0' })
      await at(10 * minuteMs)
      assert.deepEqual([countRun(), problems()], [0, ''])
      await run({ op: 'resume', schedule: 's0' })
      await at(10 * minuteMs)
      assert.deepEqual([countRun(), problems()], [missed === 'skip' ? 0 : 1, ''])
      await at(30 * minuteMs)
      assert.match(problems(), /^schedule-skipped/)
      await run({ op: 'pause-schedule', name: 's0' })
      await at(30 * minuteMs)
      assert.equal(problems(), '')
    })
  }
}

test('a resumed schedule that has no room is late from its resume, also if it is set again', async () => {
  const definition = { timing: cron('5 0 * * *'), missed: 'run-once', job } as const
  const { at, run, problems } = await leaderWith([definition])
  await run({ op: 'configure', queue: 'q', settings: { maxWaiting: 1 } })
  await run({ op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', json: '1' }] }] })
  await run({ op: 'pause-schedule', name: 's0' })
  await at(10 * minuteMs)
  await run({ op: 'resume', schedule: 's0' })
  await run({ op: 'schedule', name: 's0', ...definition, json: '2' })
  await at(10.5 * minuteMs)
  assert.equal(problems(), '')
  await at(12 * minuteMs)
  assert.match(problems(), /^schedule-overdue/)
})

const everySecond = { timing: { kind: 'every', everyMs: 1000 }, missed: 'run-once', job } as const

for (const settings of [{ maxWaiting: 3 }, { maxBytes: 700 }]) {
  test(`late runs of two schedules enter their queue only as far as ${Object.keys(settings)} allows`, async () => {
    const { kit, at, run } = await leaderWith([everySecond, everySecond])
    const waiting = () => kit.node.store.queues.get('q')?.jobs.byState.waiting.all() ?? []
    await run({ op: 'configure', queue: 'q', settings })
    const ids: string[] = []
    for (let round = 0; round < 4; round++) {
      await at(6500)
      assert.ok(waiting().length <= 3, `${waiting().length} jobs wait`)
      ids.push(...waiting().map(({ id }) => id))
      await run({ op: 'remove-jobs', queue: 'q', state: 'waiting', count: 3 })
    }
    const dueTimes = [1, 2, 3, 4, 5, 6].map((second) => startMs + second * 1000)
    assert.deepEqual(
      ids.sort(),
      ['s0', 's1'].flatMap((name) => dueTimes.map((dueMs) => `${name}@${dueMs}`)),
    )
  })
}

for (const [missed, second] of [
  ['run-once', 2],
  ['skip', 41],
] as const) {
  test(`runs that have waited over a minute for room in their queue follow ${missed}`, async () => {
    const { kit, at, run } = await leaderWith([{ ...everySecond, missed }])
    await run({ op: 'configure', queue: 'q', settings: { maxWaiting: 1 } })
    await at(30_500)
    await at(100_500)
    await run({ op: 'remove-jobs', queue: 'q', state: 'waiting', count: 1 })
    await at(100_500)
    const waiting = kit.node.store.queues.get('q')?.jobs.byState.waiting.all() ?? []
    assert.deepEqual(
      waiting.map(({ id }) => id),
      [`s0@${startMs + second * 1000}`],
    )
  })
}

// What the status says about the store, its queues and its schedules.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { floorVersion, since } from '../../../../../../src/common/cluster-version.ts'
import type { NodeStatus, StoreStatus } from '../../../../../../src/server/node/contract.ts'
import { describeQueues } from '../../../../../../src/server/node/services/jobs/queue-status.ts'
import { DueTimes } from '../../../../../../src/server/node/services/schedules/due-times.ts'
import { ScheduleWatch } from '../../../../../../src/server/node/services/schedules/schedule-watch.ts'
import { defaultStoreBytes, derivedHeapMiB, usableHeapBytes } from '../../../../../../src/server/node/shared/heap.ts'
import { Diagnosis, findProblems, sentencesOf } from '../../../../../../src/server/node/status/diagnosis.ts'
import type { Timing } from '../../../../../../src/server/store/commands/schedule-commands.ts'
import { QueueNames } from '../../../../../../src/server/store/jobs/queue-names.ts'
import type { SomeQueueSettings } from '../../../../../../src/server/store/jobs/settings.ts'
import { Schedules } from '../../../../../../src/server/store/schedules.ts'
import { heapPerCountedByte } from '../../../../../../src/server/store/size.ts'
import { reserveShare } from '../../../../../../src/server/store/tables.ts'
import { noBytes, nodeStatus, queue, settings, sinceMs, store, withoutWorkers } from '../../../../../tools/statuses.ts'
import { DrivenStore, newest } from '../../../../../tools/store/driven-store.ts'

const minuteMs = 60_000
const now = { index: 5, clusterTimeMs: 0, timestampMs: sinceMs }

/** One line for each problem. Also asserts that the node stays ready. */
function problemsOf(
  change: Partial<StoreStatus>,
  ofNode: Partial<NodeStatus> = {},
  heapLimitBytes = settings.heapLimitBytes,
): string {
  const status = nodeStatus({ store: { ...store, ...change }, ...ofNode })
  const problems = findProblems(status, { ...settings, heapLimitBytes })
  for (const { severity, fails } of problems) assert.deepEqual([severity, fails], ['warning', []])
  return problems.map((problem) => `${problem.name}: ${sentencesOf(problem)}`).join('\n')
}

interface Setup extends SomeQueueSettings {
  readonly slots?: number
  readonly group?: string
  /** Failed attempts of the first job. */
  readonly failures?: number
}

/** The status of an idle queue and of a queue with two jobs, some time after they were added. */
function queuesAfter(ms: number, { slots = 9, group, failures = 0, ...changed }: Setup) {
  const driven = new DrivenStore('secret')
  driven.run({ op: 'configure', queue: 'idle', settings: { paused: true } })
  driven.run({ op: 'configure', queue: 'mails', settings: changed })
  driven.run({ op: 'work', queue: 'mails', session: 'secret', slots })
  for (const id of ['secret-1', 'secret-2']) driven.add(id, { queue: 'mails', group, json: '"secret"' })
  const { queues, sessions } = driven.store
  for (let left = failures; left > 0; left--) {
    const { id, runs } = queues.get('mails')?.jobs.get('secret-1') ?? assert.fail()
    const retryInMs = left === 1 ? 10 * minuteMs : 0
    driven.transact([{ op: 'finish', id, token: runs.token, outcome: 'failed', error: 'secret', retryInMs }])
  }
  return describeQueues(queues, sessions, { unixMs: driven.timestampMs + ms, beginningIndex: 0 })
}

const troubles: Readonly<Record<string, readonly [Setup, afterMs: number, RegExp]>> = {
  'has no worker': [
    { slots: 0 },
    0,
    /^queue-without-workers: .*`raft-sidecar work mails -- COMMAND`\. If they run.*hang\.$/,
  ],
  'is paused': [{ paused: true }, 0, /^queue-paused: .*`raft-sidecar queue mails --resume`\.$/],
  'has no free slot': [{ slots: 1 }, minuteMs, /^queue-behind: .*its only slot is busy.*$/],
  'is at its concurrency': [{ concurrency: 1 }, minuteMs, /^queue-behind: .*its concurrency.*$/],
  'is at its rate': [{ rate: { jobs: 1, perMs: 10 * minuteMs } }, minuteMs, /^queue-behind: .*its rate.*$/],
  'has a slow job in a group': [{ group: 'secret' }, minuteMs, /^queue-behind: .*an earlier job of their group.*$/],
  'has a failing job in a group': [
    { group: 'secret', failures: 1 },
    0,
    /^group-blocked: Jobs wait .*--state delayed.*$/,
  ],
  'has a job that keeps failing': [{ failures: 3 }, 0, /^jobs-failing: .*--state delayed.*$/],
  'has a failed job': [
    { attempts: 1, failures: 1 },
    0,
    /^jobs-failed: .*1 failed job\..*jobs mails --state failed.*retry mails --all`\.$/,
  ],
}
for (const [trouble, [setup, afterMs, expected]] of Object.entries(troubles)) {
  test(`the status says that a queue ${trouble}, lists it first, and shows nothing of its jobs`, () => {
    const queues = queuesAfter(afterMs, setup)
    assert.match(problemsOf({ queues }), expected)
    assert.equal(queues[0]?.name, 'mails')
    assert.doesNotMatch(JSON.stringify(queues), /secret/)
    if (afterMs > 0) assert.equal(problemsOf({ queues: queuesAfter(afterMs - 1, setup) }), '')
  })
}

test('the status does not advise a plain resume while a restore keeps a queue paused', () => {
  const problems = problemsOf({
    queues: queuesAfter(0, { paused: true }),
    pausedByRestore: { queues: 1, schedules: 0 },
  })
  assert.match(problems, /queue-paused: [^`]*problems\.md#paused-by-restore/)
  assert.doesNotMatch(problems, /--resume/)
})

test('the status does not advise a retry while a restore keeps a queue paused', () => {
  const queues = queuesAfter(0, { attempts: 1, failures: 1 })
  const problems = problemsOf({ queues, pausedByRestore: { queues: 1, schedules: 0 } })
  assert.match(problems, /jobs-failed: .*--state failed.*check your own records/)
  assert.doesNotMatch(problems, /raft-sidecar retry/)
})

test('a queue whose workers ask for their jobs has workers, until they are silent or stop', () => {
  const kit = newest('s')
  const take = (count: number) => kit.transact([{ op: 'take', queue: 'q', session: 's', count }])
  const after = (ms: number) =>
    problemsOf({
      queues: describeQueues(kit.store.queues, kit.store.sessions, {
        unixMs: kit.timestampMs + ms,
        beginningIndex: 0,
      }),
    })
  take(1)
  for (const id of ['a', 'b']) kit.add(id)
  assert.equal(after(0), '')
  take(1)
  assert.equal(after(minuteMs - 1), '')
  assert.match(after(minuteMs), /^queue-behind: .*none of its workers asks for another job/)
  kit.configure({ rate: { jobs: 1, perMs: 10 * minuteMs } })
  kit.add('c')
  take(1)
  assert.match(after(minuteMs), /^queue-behind: .*its rate/)
  kit.run({ op: 'configure', queue: 'q', settings: {}, pauseForMs: 1 })
  assert.match(after(minuteMs), /^queue-behind: .*paused for a time/)
  kit.run({ op: 'silence', sessions: ['s'], isSilent: true })
  assert.match(after(0), /^queue-without-workers: .*none of its workers answers/)
  take(0)
  assert.match(after(0), /^queue-without-workers: .*no worker takes them/)
})

test('a long job and a job that has failed twice are not a problem', () => {
  assert.equal(problemsOf({ queues: queuesAfter(5 * minuteMs, { failures: 2 }) }), '')
})

test('1,000 queues with the same problem are one problem, and reach the limit', () => {
  const queues = Array.from({ length: 1000 }, (_, n) => queue(`q${n}`, withoutWorkers))
  assert.match(
    problemsOf({ queues }),
    /^.* q0, .*\. The same kind of problem exists for q1, q2 and 997 more queues\..*\nlimit-reached: .*1000 queues.*$/,
  )
})

test('each queue with failed jobs gets its own advice, and queues beyond the tenth get none from another', () => {
  const queues = Array.from({ length: 1000 }, (_, n) =>
    queue(`q${n}`, { failed: 1, ...(n === 1 && { failureJobs: 'possible' }) }),
  )
  const problems = findProblems(nodeStatus({ store: { ...store, queues } }), settings).filter(
    ({ name }) => name === 'jobs-failed',
  )
  assert.deepEqual(
    problems.map(({ remedies }) => remedies?.at(-1)?.queue),
    [...queues.slice(0, 10).map(({ name }) => name), undefined],
  )
  const texts = problems.map(sentencesOf)
  assert.match(String(texts[0]), /^The queue q0 has 1 failed job\. To see why.*`raft-sidecar retry q0 --all`\.$/)
  assert.match(String(texts[1]), /^The queue q1 has 1 failed job\. .*`raft-sidecar retry q1 --all`/)
  assert.match(String(texts[10]), /^Jobs have also failed in q10, .* more\. To see why/)
  assert.doesNotMatch(String(texts[10]), /retry/)
})

test('the warning about the failed jobs of a queue does not take its age from another queue', () => {
  const queues = [queue('old', { failed: 1 })]
  let nowMs = 1000
  const diagnosis = new Diagnosis(
    () => nodeStatus({ store: { ...store, queues } }),
    settings,
    () => nowMs,
  )
  diagnosis.problems()
  queues.unshift(queue('new', { failed: 1 }))
  nowMs = 2000
  assert.deepEqual(
    diagnosis.problems().map(({ sinceMs }) => sinceMs),
    [2000, 1000],
  )
})

test('the status warns before the store or the heap is full', () => {
  assert.equal(problemsOf({ sizeBytes: 89_999, maxBytes: 100_000 }), '')
  assert.match(problemsOf({ sizeBytes: 90_000, maxBytes: 100_000 }), /^store-nearly-full: The store is 90 % full/)
  for (const sizeBytes of [99_500, 200_000])
    assert.match(problemsOf({ sizeBytes, maxBytes: 100_000 }), /^store-full: .*$/)
  assert.equal(problemsOf({ sizeBytes: 500_000, maxBytes: null }, {}, 1_000_000), '')
  assert.match(problemsOf({ sizeBytes: 500_001 }, {}, 1_000_000), /^memory-low: /)
})

test('the default limit fits the heap, and both remedies for a limit that does not fit end the warning', () => {
  const MiB = 1024 * 1024
  const warningOf = (maxBytes: number, heapBytes: number) => problemsOf({ maxBytes }, {}, heapBytes)
  for (const heapBytes of [100 * MiB, 259 * MiB, 560 * MiB, 1072 * MiB]) {
    assert.equal(warningOf(defaultStoreBytes(heapBytes), heapBytes), '')
    assert.ok(defaultStoreBytes(heapBytes) * (1 + reserveShare) * heapPerCountedByte < heapBytes)
    const advice = /^heap-small: .*MAX_STORE_BYTES=(\d+)MiB.*--max-old-space-size=(\d+) /
    const [, limitMiB, oldMiB] = advice.exec(warningOf(1024 * MiB, heapBytes)) ?? assert.fail()
    assert.equal(warningOf(Number(limitMiB) * MiB, heapBytes), '')
    const script = 'v8.getHeapStatistics().heap_size_limit'
    // A small machine has little space for new objects.
    for (const young of [[], ['--max-semi-space-size=1']]) {
      const flags = [...young, `--max-old-space-size=${oldMiB}`]
      const raised = execFileSync(process.execPath, [...flags, '-p', script], { encoding: 'utf8' })
      assert.equal(warningOf(1024 * MiB, usableHeapBytes(Number(raised), flags.join(' '))), '')
    }
  }
  assert.equal(defaultStoreBytes(4096 * MiB), 1024 * MiB)
})

test('a large space for new objects does not raise the default limit of the store', () => {
  function defaultWith(...young: string[]): number {
    const flags = [...young, '--max-old-space-size=512']
    const limit = execFileSync(process.execPath, [...flags, '-p', 'v8.getHeapStatistics().heap_size_limit'])
    return defaultStoreBytes(usableHeapBytes(Number(limit), flags.join(' ')))
  }
  assert.equal(defaultWith('--max-semi-space-size=256'), defaultWith())
})

test('the derived heap holds the limit, never shrinks, and leaves the warning on a machine that is too small', () => {
  const [MiB, GiB] = [2 ** 20, 2 ** 30]
  const derive = (maxStoreBytes: number, memoryBytes: number) =>
    derivedHeapMiB({ maxStoreBytes, heapLimitBytes: GiB, memoryBytes })
  const warningOf = (maxBytes: number, heapMiB: number | null) =>
    problemsOf({ maxBytes }, {}, usableHeapBytes(GiB, `--max-old-space-size=${heapMiB ?? 0}`))
  assert.equal(derive(16 * MiB, 64 * GiB), null)
  for (let maxBytes = 16 * MiB; maxBytes <= 8 * GiB; maxBytes += 16 * MiB) {
    const heapMiB = derive(maxBytes, 64 * GiB)
    assert.ok(heapMiB === null || heapMiB >= 1024, `${heapMiB}`)
    assert.equal(warningOf(maxBytes, heapMiB), '')
    assert.ok((heapMiB ?? 1024) * MiB >= 2 * maxBytes, 'a full store does not cause memory-low')
  }
  const cappedMiB = derive(4 * GiB, 4 * GiB) ?? assert.fail()
  assert.ok(cappedMiB > 3072 && cappedMiB < 4096, `${cappedMiB}`)
  assert.match(warningOf(4 * GiB, cappedMiB), /^heap-small: /)
  assert.equal(derive(4 * GiB, GiB), null)
})

test('a full store names its largest parts, and advice that deletes something says what is lost', () => {
  const full = { sizeBytes: 100_000, maxBytes: 100_000, bytes: { keys: 20_000, schedules: 100 } }
  const remedies = {
    waiting: /start more workers for mails/,
    delayed: /jobs mails --state delayed/,
    running: /jobs mails --state running/,
    failed: /retry mails --all.*cancel mails --state failed` deletes all failed jobs, and their data is lost/,
    done: /cancel mails --state done.*added and run again/,
    cancelled: /cancel mails --state cancelled.*added and run again/,
    blocked: /jobs mails --state blocked/,
    groupStarts: /queue mails --group-rate none` forgets all now, but also ends the rate limit/,
    keptData: /queue mails --keep-data 0` deletes it/,
    keptIds: /24 hours.*cancel mails --state done` frees all now and deletes the results.*added and run again/,
  }
  for (const [kind, remedy] of Object.entries(remedies)) {
    const text = problemsOf({ ...full, queues: [queue('mails', { bytes: { ...noBytes, [kind]: 79_900 } })] })
    assert.match(text, /Its largest parts: [a-z ]+ of mails \(80 %\) and keys \(20 %\)\./)
    assert.match(text, remedy)
  }
  const queues = Array.from({ length: 100 }, (_, n) => queue(`q${n}`, { bytes: { ...noBytes, keptIds: 750 + n } }))
  assert.match(problemsOf({ ...full, queues }), /the ids of ended jobs of 100 queues, most in q99 \(80 %\)/)
  assert.match(problemsOf(full), /leaves no record.*Delete keys/)
})

test('a full store advises no retry and no deletion of jobs that have failed before a restore', () => {
  const queues = [queue('mails', { bytes: { ...noBytes, failed: 100_000 }, hasRestoredFailure: true })]
  const problems = problemsOf({ sizeBytes: 100_000, maxBytes: 100_000, queues })
  assert.match(problems, /store-full: .*check your own records/)
  assert.doesNotMatch(problems, /raft-sidecar (retry|cancel)/)
})

test('a full store advises no retry and no deletion of failed jobs while a restore keeps a queue paused', () => {
  const queues = [queue('mails', { bytes: { ...noBytes, failed: 100_000 } })]
  const pausedByRestore = { queues: 1, schedules: 0 }
  const problems = problemsOf({ sizeBytes: 100_000, maxBytes: 100_000, queues, pausedByRestore })
  assert.match(problems, /store-full: .*failed jobs of mails.*check your own records.*raise MAX_STORE_BYTES/)
  assert.doesNotMatch(problems, /raft-sidecar (retry|cancel)/)
})

test('advice that deletes done jobs says that the results of children stay', () => {
  for (const kind of ['done', 'keptIds']) {
    const parts = queue('parts', { bytes: { ...noBytes, [kind]: 99_000 } })
    const uploads = queue('uploads', { blocked: 1, bytes: { ...noBytes, blocked: 1000 } })
    const full = { sizeBytes: 100_000, maxBytes: 100_000 }
    const warned = /cancel parts --state done.*Results of children stay until their parents in uploads/
    assert.match(problemsOf({ ...full, queues: [parts, uploads] }), warned)
    assert.doesNotMatch(problemsOf({ ...full, queues: [parts] }), /children/)
  }
})

/** A store with the session `a`, which takes jobs. */
function working(slots: number): DrivenStore {
  const driven = new DrivenStore('a')
  driven.run({ op: 'version', version: since.children })
  driven.work('a', slots)
  return driven
}

/** The wait reason of the queue, and the problems after this time. */
function waitIn({ store: { queues, sessions }, timestampMs }: DrivenStore, afterMs: number): string {
  const described = describeQueues(queues, sessions, { unixMs: timestampMs + afterMs, beginningIndex: 0 })
  return `${described[0]?.waitReason} ${problemsOf({ queues: described })}`
}

test('the status says at once that no worker answers', () => {
  const driven = working(5)
  driven.run({ op: 'silence', sessions: ['a'], isSilent: true })
  driven.add('j')
  assert.match(waitIn(driven, 0), /^workers-silent queue-without-workers: .*none of its workers answers/)
})

test('the status says that a cancelled attempt keeps the place in its group, or under the concurrency', () => {
  for (const group of ['g', undefined]) {
    const driven = working(5)
    if (group === undefined) driven.configure({ concurrency: 1 })
    for (const id of ['first', 'second']) driven.add(id, { group })
    driven.run({ op: 'remove-job', queue: 'q', id: 'first' })
    assert.equal(waitIn(driven, 0), 'attempt-stopping ')
    assert.match(waitIn(driven, minuteMs), /queue-behind: .*cancelled, lost or has timed out/)
  }
})

test('the status says that a job that was lost twice waits for a worker of its own', () => {
  const driven = working(5)
  for (const id of ['first', 'second']) driven.add(id)
  for (const [lost, next] of Object.entries({ a: 'b', b: 'c' })) {
    driven.end(lost)
    driven.open(next)
    driven.work(next, 5)
    driven.pass(5000)
  }
  assert.match(waitIn(driven, minuteMs), /^lost-twice queue-behind: .*Start more worker processes/)
})

test('the status shows a blocked group while an older job waits for another reason', () => {
  const driven = working(5)
  for (const group of ['slow', 'failing']) for (const n of [1, 2]) driven.add(`${group}-${n}`, { group })
  assert.equal(waitIn(driven, 0), 'group-order ')
  driven.finish('failing-1', 'failed')
  assert.match(waitIn(driven, 0), /^group-order group-blocked: /)
})

test('the status names the members that keep the cluster version too low', () => {
  const upgradeWaitsFor = [
    { id: 'n2', reason: 'older-release' },
    { id: 'n3', reason: 'unreachable' },
  ] as const
  assert.equal(
    problemsOf({}, { upgradeWaitsFor }),
    `upgrade-pending: The cluster stays at version ${floorVersion}, because n2 runs an older release and n3 is not reachable. Start this release on n2 and n3.`,
  )
})

test('the status says when jobs wait because the clocks were set back', () => {
  const queues = [queue('mails')]
  assert.equal(problemsOf({ queues, timeAheadMs: minuteMs }), '')
  assert.match(problemsOf({ queues, timeAheadMs: 90 * minuteMs }), /^time-ahead: .* 90 minutes ahead/)
})

const hourly = { kind: 'cron', cron: '0 * * * *', timezone: 'Europe/Berlin' } as const

function schedulesOf(...timings: readonly Timing[]): Schedules {
  const schedules = new Schedules(new QueueNames())
  for (const [at, timing] of timings.entries())
    schedules.define({ name: `s${at}`, timing, missed: 'run-once', job: null, json: '1' }, now)
  return schedules
}

test('a schedule is overdue from a minute after its due time until it has run', () => {
  const schedules = schedulesOf(hourly, { kind: 'every', everyMs: 30 * minuteMs }, { kind: 'at', atMs: 1000 })
  const watch = new ScheduleWatch(new DueTimes())
  const after = (minutes: number) =>
    problemsOf({ schedules: watch.describe(schedules, minutes * minuteMs, sinceMs + minutes * minuteMs) })
  assert.equal(after(1), '')
  assert.match(after(2), /^schedule-overdue: The schedule s2 is more than a minute overdue\. The leader/)
  assert.match(after(62), /The schedule s2 .* 2 more schedules/)
  const throughMs = sinceMs + 62 * minuteMs
  for (const { name } of schedules.all()) schedules.advance({ name, dueMs: throughMs, throughMs })
  assert.equal(after(64), '')
})

test('the status names a schedule whose time zone this machine does not know', () => {
  const schedules = new ScheduleWatch(new DueTimes()).describe(
    schedulesOf(hourly, { ...hourly, timezone: 'Mars/Gale' }),
    0,
    sinceMs,
  )
  assert.match(
    problemsOf({ schedules }),
    /^schedule-unreadable: n1 cannot read the schedule s1, .*"Mars\/Gale" is unknown/,
  )
})

function overdueCounts(timings: readonly Timing[], checksMs: readonly number[]) {
  const schedules = schedulesOf(...timings)
  const watch = new ScheduleWatch(new DueTimes())
  return checksMs.map((nowMs) => watch.describe(schedules, nowMs, sinceMs + 62 * minuteMs).overdue?.count)
}

test('the status looks at only a hundred calendars in a second, and reaches all of them', () => {
  const timings = Array.from({ length: 250 }, (_, at) => ({
    ...hourly,
    cron: `${at % 60} ${Math.floor(at / 60)} * * * *`,
  }))
  assert.deepEqual(overdueCounts(timings, [0, 999, 1000, 2000]), [100, 100, 200, 250])
})

test('the status counts all overdue schedules with the same expression at once', () => {
  assert.deepEqual(
    overdueCounts(
      Array.from({ length: 10_000 }, () => hourly),
      [0],
    ),
    [10_000],
  )
})

test('a log whose time is ahead is reported without any queue or schedule, with both ways out', () => {
  const [problem] = findProblems(nodeStatus({ store: { ...store, timeAheadMs: 3_600_000 } }), settings)
  assert.match(
    `${problem?.name}: ${problem?.next}`,
    /^time-ahead: .* wait\..* `raft-sidecar restore` .* loses all later/,
  )
})

test('a full store advises no retry of jobs for which onFailure has added a job', () => {
  const advice = (failed: Pick<QueueStatus, 'failureJobs' | 'safeRetries'>) => {
    const queues = [queue('mails', { bytes: { ...noBytes, failed: 100_000 }, ...failed })]
    return problemsOf({ sizeBytes: 100_000, maxBytes: 100_000, queues })
  }
  assert.match(advice({ failureJobs: 'possible' }), /^store-full: .*retry mails --all`/)
  assert.doesNotMatch(advice({ failureJobs: 'of-children', safeRetries: 'none' }), /raft-sidecar retry/)
})

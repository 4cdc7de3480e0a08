// The history of jobs: its rings of steps, and its bounds.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { JobHistory } from '../../../../../src/server/node/services/jobs/job-history.ts'
import type { JobState } from '../../../../../src/server/store/commands/job-changes.ts'
import { limits } from '../../../../../src/server/store/commands/limits.ts'
import { jobWith, noDetails, noRuns } from '../../../../../src/server/store/jobs/job.ts'

const minuteMs = 60_000
const startMs = Date.parse('2027-01-01T00:00:00Z')

function start() {
  const clock = { nowMs: startMs }
  const history = new JobHistory(() => clock.nowMs)
  history.applying(startMs)
  const job = (state: JobState, atMs: number) =>
    jobWith({
      id: 'a',
      isNamed: true,
      sequence: 1,
      group: null,
      priority: 0,
      state,
      atMs,
      runs: noRuns,
      json: '1',
      details: noDetails,
    })
  const finish = (queue: string, minute: number) => {
    const atMs = startMs + minute * minuteMs
    clock.nowMs = Math.max(clock.nowMs, atMs)
    history.attempted(queue, job('running', atMs - 5), job('done', atMs), atMs)
  }
  const done = (queue: string, range: 'hour' | 'day') => history.read([queue], range).series[0]?.done ?? []
  return { clock, history, finish, done }
}

test('a step that the ring uses again starts empty, and the day keeps what the hour has dropped', () => {
  const { clock, finish, done } = start()
  for (const minute of [0, 0, 1, 60]) finish('q', minute)
  assert.deepEqual(done('q', 'hour'), [1, ...Array(58).fill(0), 1])
  assert.deepEqual(done('q', 'day').slice(-4), [null, 3, 0, 1])
  clock.nowMs += 61 * minuteMs
  assert.deepEqual(done('q', 'hour'), Array(60).fill(0))
  finish('q', 3 * 24 * 60)
  assert.deepEqual(done('q', 'day'), [...Array(47).fill(0), 1])
})

test('jobs of a replayed log count at the time of their entry', () => {
  const { clock, finish, done } = start()
  clock.nowMs += 2 * minuteMs
  finish('q', 0)
  assert.deepEqual(done('q', 'hour').slice(-4), [null, 1, 0, 0])
})

test('after a snapshot, the history begins again and says so', () => {
  const { history, finish, done } = start()
  finish('q', 0)
  history.restart()
  history.applying(startMs + 5 * minuteMs)
  finish('q', 5)
  assert.equal(history.read([], 'hour').sinceMs, startMs + 5 * minuteMs)
  assert.deepEqual(done('q', 'hour'), [...Array(59).fill(null), 1])
})

test('with more names than there can be queues, the one that has been quiet for longest is forgotten', () => {
  const { finish, done } = start()
  for (let number = 0; number < limits.queues; number++) finish(`q${number}`, 0)
  finish('q0', 1)
  finish('new', 1)
  assert.deepEqual(
    ['q0', 'q1', 'q2'].map((queue) => done(queue, 'hour').at(-2)),
    [1, 0, 1],
  )
})

// Schedules over HTTP.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import { startStoreApi, startTime } from '../../../../tools/api/store-api.ts'
import { settings } from '../../../../tools/statuses.ts'

test('schedules are set, listed in pages, and deleted', async (t) => {
  const { ok, refuses } = await startStoreApi(t)
  const next = '2027-01-01T02:00:00.000Z'
  const nightly = { cron: ' 0  3\t* * *\r\n', timezone: 'Europe/Berlin', job: { queue: 'q', group: 'g' } }
  for (const existed of [false, true])
    assert.deepEqual(await ok('PUT /v1/schedules/b', nightly), { name: 'b', existed, next })
  await ok('PUT /v1/schedules/a', { every: '120m', missed: 'skip', command: null })
  assert.deepEqual(await ok('GET /v1/schedules?limit=1'), {
    schedules: [{ name: 'a', every: '2h', missed: 'skip', command: null, last: null, next }],
    more: true,
    next: 'a',
  })
  assert.deepEqual((await ok('GET /v1/schedules?after=a')).schedules, [
    {
      ...nightly,
      name: 'b',
      cron: '0 3 * * *',
      job: { ...nightly.job, data: null },
      missed: 'run-once',
      last: null,
      next,
    },
  ])
  for (const existed of [true, false]) assert.deepEqual(await ok('DELETE /v1/schedules/a'), { existed })
  await refuses(/^404 not-found/, 'GET /v1/schedules/a')
})

test('a due command and a due job have the exact text, and name their schedule', async (t) => {
  const { ok, call, pass, kit } = await startStoreApi(t)
  const { lastIndex } = kit
  await ok('PUT /v1/schedules/a', `{\r\n"at": "2027-01-01 01:00+01:00",\r\n"command": {"data":1.10}\r\n}`)
  await ok('PUT /v1/schedules/b', `{"at":"${startTime}","job":{"queue":"q","data":{"command":1.10}}}`)
  await pass(100)
  const { text } = await call(`GET /v1/commands?after=${lastIndex}`)
  assert.match(text, /\{"data":1\.10\}/)
  assert.deepEqual(JSON.parse(text).commands[0].schedule, { name: 'a', due: startTime })
  assert.match((await call(`GET /v1/jobs/q/b@${Date.parse(startTime)}`)).text, /"data":\{"command":1\.10\}/)
  const { last, next } = await ok('GET /v1/schedules/a')
  assert.deepEqual([last, next], [startTime, null])
})

test('a wrong schedule is refused with its cause', async (t) => {
  const { refuses } = await startStoreApi(t)
  const valid = { every: '1s', command: 1 }
  for (const [cause, body] of [
    [/^400 .*one of `cron`, `every` and `at`/, { ...valid, at: startTime }],
    [/^400 .*one of `command` and `job`/, { every: '1s' }],
    [/^400 .*Only `cron` takes/, { ...valid, timezone: 'UTC' }],
    [/^400 .*give 100ms to/, { ...valid, every: '99ms' }],
    [/^400 .*"run-once","skip"/, { ...valid, missed: 'all' }],
    [/^400 .*cron expression "daily"/, { cron: 'daily', command: 1 }],
    [/^400 .*The job is not a JSON object/, { every: '1s', job: 'q' }],
    [/^400 .*unknown field "delay"/, { every: '1s', job: { queue: 'q', delay: '1s' } }],
  ] as const) {
    await refuses(cause, 'PUT /v1/schedules/n', body)
  }
  await refuses(/^400 .*`name`/, 'PUT /v1/schedules/a%2Fb', valid)
})

for (const [what, timing, next, cause] of [
  ['expression', { cron: '0 12 * * ? *', timezone: 'UTC' }, '2027-01-01T00:12:00.000Z', /as in AWS/],
  ['time zone', { cron: '0 12 * * *', timezone: 'BST' }, '2027-01-01T06:00:00.000Z', /"BST" is an abbreviation/],
] as const) {
  test(`an ambiguous ${what} is refused, but a stored one keeps its meaning and can be set again`, async (t) => {
    const { ok, refuses, pass, kit } = await startStoreApi(t)
    await pass(100)
    const stored = { name: 'old', timing: { kind: 'cron', ...timing }, missed: 'skip', job: null, json: '1' } as const
    const payload = encodeStoreCommand({ op: 'schedule', ...stored })
    await kit.finish(kit.node.propose({ kind: 'store', payload, key: null, traceparent: null }, 5000))
    await refuses(cause, 'PUT /v1/schedules/new', { ...timing, command: 1 })
    await refuses(cause, 'PUT /v1/schedules/old', { ...timing, cron: `1${timing.cron}`, command: 1 })
    assert.deepEqual(await ok('PUT /v1/schedules/old', { ...timing, command: 2 }), { name: 'old', existed: true, next })
    const warning = async () => {
      await pass(1000)
      return findProblems(kit.node.status(), settings).find(({ name }) => name === 'schedule-ambiguous')?.what
    }
    assert.match(await warning(), cause)
    kit.clock.wallMs = Date.parse(next)
    await pass(1000)
    assert.equal((await ok('GET /v1/schedules/old')).last, next)
    await ok('PUT /v1/schedules/old', { cron: '0 12 * * *', command: 2 })
    assert.equal(await warning(), undefined)
  })
}

test('a step may begin at a number, a star or a range', async (t) => {
  const { ok } = await startStoreApi(t)
  for (const cron of ['0/15 * * * *', '/15 * * * *', '0 1,12/4 * * *', '*/15 8-18/2 * * MON-FRI/2'])
    await ok('PUT /v1/schedules/s', { cron, command: 1 })
})

test('a paused schedule runs only by hand, raises no problem, and the record shows each change once', async (t) => {
  const { ok, refuses, pass, kit } = await startStoreApi(t)
  const problems = () => findProblems(kit.node.status(), settings).filter(({ name }) => /schedule|paused/.test(name))
  await refuses(/^404 schedule-not-found/, 'POST /v1/schedules/a/pause')
  await ok('PUT /v1/schedules/a', { every: '1s', job: { queue: 'q' } })
  for (const count of [1, 0]) assert.deepEqual(await ok('POST /v1/schedules/a/pause'), { count })
  assert.deepEqual(await ok('POST /v1/resume'), { count: 0 })
  await ok('POST /v1/schedules/a/run')
  await pass(2500)
  const { isPaused, isPausedByRestore, last } = await ok('GET /v1/schedules/a')
  assert.deepEqual([isPaused, isPausedByRestore, last, problems()], [true, undefined, null, []])
  for (const count of [1, 0]) assert.deepEqual(await ok('POST /v1/schedules/a/resume'), { count })
  await pass(100)
  assert.equal((await ok('GET /v1/queues/q')).waiting, 3)
  assert.deepEqual(
    (await ok('GET /v1/audit')).actions.map(({ action }: { action: string }) => action),
    ['set-schedule', 'pause-schedule', 'run-schedule', 'resume-schedule'],
  )
})

// Jobs and queues over HTTP.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { linesType, startStoreApi, startTime } from '../../../../tools/api/store-api.ts'
import { watch } from '../../../node/watched.ts'

const finish = 'POST /v1/jobs/finish'
const formType = { 'content-type': 'application/x-www-form-urlencoded' }

test('a worker gets the exact data, a waiting request the exact result, and a repeated finish the first answer', async (t) => {
  const { ok, call, open, refuses } = await startStoreApi(t)
  const worker = await open('/v1/jobs/q/work?label=w')
  const waiting = call('POST /v1/jobs/q?wait=finished&group=g', '[\r\n12345678901234567890\r\n]\r\n')
  const { id, token, addedAt } = await worker.next('job')
  assert.equal(addedAt, startTime)
  assert.match(worker.text(), /"attempt":1,"group":"g","addedAt":"[^"]+","data":\[ 12345678901234567890 \]\}\n/)
  assert.equal((await ok(`GET /v1/jobs/q/${id}`)).worker.label, 'w')
  await refuses(/^409 job-passed-on/, finish, { id, token: token + 1 })
  for (const [result, type] of [
    ['1.10', {}],
    ['2', formType],
  ] as const) {
    assert.deepEqual(await ok(finish, `{\n "id": "${id}",\n "token": ${token},\n "result": ${result}\n}\n`, type), {
      results: [{ id }],
    })
  }
  assert.match((await waiting).text, /"state":"done".*"result":1\.10\}$/)
  await refuses(/^409 job-finished/, 'POST /v1/transactions', { then: [{ finishJob: id, token }] })
})

test('a wait for the end of a job answers with its state when the time is over', async (t) => {
  const { call, pass } = await startStoreApi(t)
  for (const [expected, request, body] of [
    [202, 'POST /v1/jobs/q?id=a&wait=finished&timeout=100ms', 1],
    [200, 'GET /v1/jobs/q/a?wait=1ms'],
  ] as const) {
    const reply = watch(call(request, body))
    await until(request, () => pass(30).then(() => reply.state !== 'pending'))
    assert.deepEqual([reply.value?.status, reply.value?.json.state], [expected, 'waiting'])
  }
})

test('a busy worker finds the newest `alive` directly after its unread jobs', async (t) => {
  const { ok, open, pass, kit } = await startStoreApi(t, {}, { maxCommandBytes: 1_000_000 })
  const worker = await open('/v1/jobs/q/work')
  worker.response.pause()
  await ok('POST /v1/jobs/q?id=a', ['x'.repeat(900_000)])
  // Each release sends the job again. Together, they are more than the kernel buffers.
  for (let n = 0; n < 12; n++) await ok(finish, { id: 'a', token: kit.lastIndex, release: true })
  await pass(1200)
  await ok(`DELETE /v1/sessions/${worker.id}`)
  worker.response.resume()
  await until(worker.ended)
  assert.deepEqual(
    worker.events.slice(-3).map(({ name }) => name),
    ['job', 'alive', 'ended'],
  )
})

test('any chosen id is added once, and can be read and removed', async (t) => {
  const { ok, refuses } = await startStoreApi(t)
  for (const id of ['work', 'retry', '__proto__', 'a/b?c#d e+%', '"\n', '😀'.repeat(100)]) {
    const escaped = encodeURIComponent(id)
    for (const existed of [false, true])
      assert.deepEqual(await ok(`POST /v1/jobs/q?id=${escaped}`, existed), { id, existed })
    assert.equal((await ok(`GET /v1/jobs/q/${escaped}`)).data, false)
    await refuses(/^409 job-not-failed/, `POST /v1/jobs/q/${escaped}/retry`)
    for (const existed of [true, true, false]) assert.deepEqual(await ok(`DELETE /v1/jobs/q/${escaped}`), { existed })
    await refuses(/^404 job-not-found/, `GET /v1/jobs/q/${escaped}`)
  }
})

test('jobs of two queues with the same id are added together, and each finish names its queue', async (t) => {
  const { ok, open, refuses } = await startStoreApi(t)
  for (const queue of 'qr') await open(`/v1/jobs/${queue}/work`)
  const { index: token } = await ok('POST /v1/transactions', {
    then: ['q', 'r'].map((addJob) => ({ addJob, id: 'order-7', data: 1 })),
  })
  await refuses(/^409 job-ambiguous/, finish, { id: 'order-7', token })
  await ok('POST /v1/transactions', {
    then: [
      { finishJob: 'order-7', queue: 'q', token },
      { addJob: 'next', id: 'order-7', data: 1 },
    ],
  })
  assert.deepEqual([(await ok('GET /v1/queues/q')).done, (await ok('GET /v1/queues/r')).running], [1, 1])
})

test('each finish of a batch has its own answer, and failed jobs can be found and tried again', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok(`POST /v1/jobs/q/work?slots=5&session=${worker.id}`)
  await ok('POST /v1/jobs/q', '1\r\n2\r\n3\r\n4\r\n5', linesType)
  await ok(`POST /v1/jobs/q/work?slots=0&session=${worker.id}`)
  const failure = { error: `x${'😀'.repeat(1000)}`, retryIn: 'never' }
  let body = ''
  for (const end of [failure, failure, { error: '', retryIn: '1m' }, { release: true }, { token: 1 }]) {
    const { id, token } = await worker.next('job')
    body += `${JSON.stringify({ id, token, ...end })}\r\n`
  }
  const { results } = await ok(finish, body, formType)
  assert.deepEqual(
    results.map(({ code = 'ok' }) => code),
    ['ok', 'ok', 'ok', 'ok', 'job-passed-on'],
  )
  const [{ failed, delayed, waiting, running, oldestWaitingSince }] = (await ok('GET /v1/queues')).queues
  assert.deepEqual([failed, delayed, waiting, running, oldestWaitingSince], [2, 1, 1, 1, startTime])
  const [job] = (await ok('GET /v1/jobs/q?state=failed')).jobs
  assert.deepEqual([job.data, job.error], [1, `x${'😀'.repeat(999)}\uFFFD`])
  assert.deepEqual(await ok(`POST /v1/jobs/q/${job.id}/retry`), { count: 1 })
  assert.deepEqual(await ok('POST /v1/jobs/q/retry'), { count: 2 }, 'the other failed job, and the one that pauses')
  assert.equal((await ok('GET /v1/queues/q')).waiting, 4)
  assert.deepEqual(await ok('DELETE /v1/jobs/q?state=running'), { count: 1 })
  assert.equal((await worker.next('cancelled')).reason, 'cancelled')
})

test('pages of jobs continue over the states, and show when a job is due and for which one it waits', async (t) => {
  const { ok } = await startStoreApi(t)
  for (const query of [
    'id=a&at=2027-01-31T03:00+01:00',
    'id=b&delay=1m30s&group=g',
    'id=c&group=g',
    'id=d&priority=+5',
  ])
    await ok(`POST /v1/jobs/q?${query}`, 1)
  const jobs = []
  for (let after: string | null = ''; after !== null;) {
    const page = await ok(`GET /v1/jobs/q?limit=1${after}`)
    jobs.push(...page.jobs)
    after = page.more ? `&after=${page.next}` : null
  }
  assert.deepEqual(
    jobs.map(({ id, at, waitsFor, priority }) => [id, at, waitsFor, priority]),
    [
      ['c', startTime, 'b', 0],
      ['d', startTime, null, 5],
      ['b', '2027-01-01T00:01:30.000Z', null, 0],
      ['a', '2027-01-31T02:00:00.000Z', null, 0],
    ],
  )
})

test('more jobs than one entry holds are added and cancelled', async (t) => {
  const { ok, kit } = await startStoreApi(t)
  const { lastIndex } = kit
  await ok('POST /v1/jobs/q', '1\n'.repeat(1001), linesType)
  // Two entries add them, two cancel them, and one ends the line in the record.
  assert.deepEqual([await ok('DELETE /v1/jobs/q?state=waiting'), kit.lastIndex - lastIndex], [{ count: 1001 }, 5])
})

test('settings change one by one, and can be sent back as they were read', async (t) => {
  const { ok } = await startStoreApi(t)
  const { settings } = await ok('GET /v1/queues/q')
  await ok('PUT /v1/queues/q', { rate: '100 / m', concurrency: 2, minBackoff: '0' })
  const changed = await ok('PUT /v1/queues/q', { paused: true, maxRun: '1.5h' })
  assert.deepEqual(changed.settings, {
    ...settings,
    rate: '100/1m',
    concurrency: 2,
    minBackoff: '0s',
    paused: true,
    maxRun: '90m',
  })
  await ok('PUT /v1/queues/q', settings)
  assert.deepEqual(await ok('GET /v1/queues'), { queues: [] })
})

test('a wrong request for jobs is refused with its cause, and nothing is proposed', async (t) => {
  const { refuses, kit } = await startStoreApi(t)
  const { lastIndex } = kit
  await refuses(/^400 .*`queue` is "a b"/, 'POST /v1/jobs/a%20b', 1)
  await refuses(/^400 .*exclude each other/, `POST /v1/jobs/q?delay=1s&at=${startTime}`, 1)
  await refuses(/^400 .*`priority`.*whole number/, 'POST /v1/jobs/q?priority=high', 1)
  await refuses(/^400 .*timeout/, 'POST /v1/jobs/q?wait=finished&timeout=5m', 1)
  await refuses(/^400 .*`id` is "\.\."/, 'POST /v1/jobs/q?id=..', 1)
  await refuses(/^400 .*for one job/, 'POST /v1/jobs/q?id=a', '1\n2', linesType)
  await refuses(/^400 .*byte order mark/, 'POST /v1/jobs/q', '\uFEFF1')
  await refuses(/^400 .*Line 2 is empty/, 'POST /v1/jobs/q', '1\r\n\r\n2', linesType)
  await refuses(/^400 .*Line 2/, 'POST /v1/jobs/q', '1\n{', linesType)
  await refuses(/^400 .*`slots`/, 'POST /v1/jobs/q/work?slots=0')
  await refuses(/^400 .*more than one/, finish, { id: 'a', token: 1, result: null, error: 'x' })
  await refuses(/^400 .*without `error`/, finish, { id: 'a', token: 1, retryIn: '1s' })
  await refuses(/^400 .*state/, 'DELETE /v1/jobs/q')
  await refuses(/^400 /, 'DELETE /v1/jobs/q/')
  await refuses(/^400 .*`after`/, 'GET /v1/jobs/q?after=a')
  await refuses(/^400 .*choose another name/, 'PUT /v1/queues/finish', {})
  await refuses(/^400 .*unknown field "retries": it takes attempts/, 'PUT /v1/queues/q', { retries: 3 })
  await refuses(/^400 .*`concurrency`/, 'PUT /v1/queues/q', { concurrency: 0 })
  for (const rate of [5, '5', '0/s']) await refuses(/^400 .*`rate`.*100\/1m/, 'PUT /v1/queues/q', { rate })
  assert.equal(kit.lastIndex, lastIndex)
})

test('plain curl adds an object as JSON and a word as text, and a name with a Windows line end is refused', async (t) => {
  const { ok, refuses } = await startStoreApi(t)
  await ok('POST /v1/jobs/q?id=a', '{"to":"x"}', formType)
  await ok('POST /v1/jobs/q?id=b', 'hello', formType)
  assert.deepEqual([(await ok('GET /v1/jobs/q/a')).data, (await ok('GET /v1/jobs/q/b')).data], [{ to: 'x' }, 'hello'])
  await refuses(/^400 invalid-command/, 'POST /v1/jobs/q', '{to:1}', formType)
  await refuses(/^400 invalid-parameter.*line end/, 'DELETE /v1/locks/k%0D')
})

test('every route that adds jobs gives them its traceparent, and a repeat may have another one', async (t) => {
  const { ok } = await startStoreApi(t)
  const [first, second] = ['1', '2'].map((digit) => `00-${'a'.repeat(32)}-${digit.repeat(16)}-01`) as [string, string]
  await ok('PUT /v1/schedules/nightly', { every: '1h', job: { queue: 'scheduled' } })
  const adding = (addJob: string, more = {}) => ({ then: [{ addJob, data: 1, ...more }] })
  const numbered = { 'idempotency-key': '~0123456789abcdef.1.1' }
  for (const [queue, request, body, headers, expected] of [
    ['one', 'POST /v1/jobs/one', 1, {}, { traceparent: first }],
    ['lines', 'POST /v1/jobs/lines', '1\n', linesType, { traceparent: first }],
    ['scheduled', 'POST /v1/schedules/nightly/run', undefined, {}, { traceparent: first }],
    ['batch', 'POST /v1/transactions/batch', JSON.stringify(adding('batch')), linesType, { traceparent: first }],
    ['meta', 'POST /v1/transactions', adding('meta', { meta: { a: 1 } }), {}, { a: 1, traceparent: first }],
    ['own', 'POST /v1/transactions', adding('own', { meta: { traceparent: 'own' } }), {}, { traceparent: 'own' }],
    ['numbered', 'POST /v1/jobs/numbered', 1, numbered, undefined],
  ] as const) {
    for (const traceparent of [first, second])
      await ok(request, body, { 'idempotency-key': queue, traceparent, ...headers })
    const { jobs } = await ok(`GET /v1/jobs/${queue}`)
    assert.equal(jobs.length, 1, queue)
    assert.deepEqual((await ok(`GET /v1/jobs/${queue}/${jobs[0].id}`)).meta, expected, queue)
  }
})

test('a worker learns when its attempt times out, unless the default of maxRun applies', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open('/v1/jobs/q/work?slots=3')
  const runLeftMs = (query = '') =>
    ok(`POST /v1/jobs/q${query}`, 1).then(async () => (await worker.next('job')).runLeftMs)
  assert.equal(await runLeftMs(), undefined)
  await ok('PUT /v1/queues/q', { maxRun: '2h' })
  assert.equal(await runLeftMs(), 7_200_000)
  assert.equal(await runLeftMs('?maxRun=1h'), 3_600_000)
})

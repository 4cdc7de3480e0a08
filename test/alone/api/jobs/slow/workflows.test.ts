// What the API adds to the store's rules of waits and messages: reading requests, and showing workflows.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { prefixes } from '../../../../../src/common/workflow.ts'
import { roles } from '../../../../../src/server/config/roles.ts'
import { openEvents } from '../../../../tools/api/event-source.ts'
import { startStoreApi, startTime } from '../../../../tools/api/store-api.ts'

const transact = 'POST /v1/transactions'
const messages = 'POST /v1/jobs/q/w/messages'
const curlType = { 'content-type': 'application/x-www-form-urlencoded' }
const startMs = Date.parse(startTime)
const hourMs = 3_600_000
const paid = { kind: 'message', name: 'paid', for: '1h' }

function after(ms: number): string {
  return new Date(startMs + ms).toISOString()
}

/** The job `w` of the queue `q` runs. */
async function running(t: TestContext, setup?: Parameters<typeof startStoreApi>[1]) {
  const api = await startStoreApi(t, setup)
  const { ok } = api
  const worker = await api.open()
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  await ok('POST /v1/jobs/q?id=w', '1')
  let { token } = await worker.next('job')
  const finishOf = (fields: object) => ({ id: 'w', token, ...fields })
  return {
    ...api,
    finishOf,
    finish: (fields: object) => ok('POST /v1/jobs/finish', finishOf(fields)),
    change: (...then: readonly object[]) => ok(transact, { then }),
    child: (position: number) => ({
      addJob: 'c',
      data: position,
      parent: { job: 'w', queue: 'q', token, step: 'parts', position },
    }),
    job: () => ok('GET /v1/jobs/q/w'),
    diagnosis: () => ok('GET /v1/jobs/q/w/diagnosis'),
    /** What the node has told its metrics. */
    counted: () => api.kit.events.flatMap((event) => (event.type === 'workflow' ? [event.event] : [])),
    async restarted() {
      const job = await worker.next('job')
      token = job.token
      return job
    },
  }
}

test('a message wakes its job, and a second one and one after the end say that they do not count', async (t) => {
  const { ok, finish, restarted, job, counted } = await running(t)
  await finish({ waits: [paid, { kind: 'sleep', name: 'remind', for: '2h' }], nextOutcome: 3 })
  assert.equal((await ok(`${messages}/paid`, { cents: 990 })).status, 'accepted')
  const { meta, waits } = await restarted()
  assert.deepEqual(meta, {
    'sent!paid': { sentMs: startMs, value: { cents: 990 } },
    'wait!paid': { n: 3, ms: [startMs, startMs], received: true },
  })
  assert.deepEqual(waits, [{ kind: 'sleep', name: 'remind' }])
  assert.equal((await ok(`${messages}/paid`, '2')).status, 'duplicate')
  await finish({ result: 1 })
  assert.equal((await ok(`${messages}/other`)).status, 'late')
  assert.deepEqual((await job()).messages, [{ name: 'paid', sentAt: startTime }])
  assert.deepEqual(counted(), ['message-accepted', 'message-duplicate', 'message-late'])
})

test('a repeated request gets its first answer, and its key serves no other change', async (t) => {
  const { ok, refuses } = await running(t)
  const key = { 'idempotency-key': 'hook-1' }
  const first = await ok(`${messages}/paid`, '1', key)
  assert.deepEqual(await ok(`${messages}/paid`, '1', key), { ...first, duplicate: true })
  await refuses(/^422 /, `${messages}/packed`, '1', key)
})

test('a value keeps its meaning as curl, Windows and editors send it', async (t) => {
  const { ok, call } = await running(t)
  const sent: readonly (readonly [body: string | undefined, headers: Record<string, string>, json: string])[] = [
    [undefined, {}, 'null'],
    ['', curlType, 'null'],
    ['{"id":12345678901234567890}', curlType, '{"id":12345678901234567890}'],
    ['{\r\n"a":1\r\n}\r\n', {}, '{"a":1}'],
    ['{"a":1}', { 'content-type': 'application/json; charset=UTF-8' }, '{"a":1}'],
    ['Zoë', curlType, '"Zoë"'],
    ['{"a":1}', { 'content-type': 'text/plain' }, '"{\\"a\\":1}"'],
  ]
  for (const [at, [body, headers, json]] of sent.entries()) {
    const name = `a/b é ${at}`
    await ok(`${messages}/${encodeURIComponent(name)}`, body, headers)
    const [, stored] = (await call('GET /v1/jobs/q/w')).text.split(`"sent!${name}":{"sentMs":${startMs},"value":`)
    assert.ok(stored?.replaceAll(' ', '').startsWith(`${json}}`), `${body} became ${stored}`)
  }
})

test('a wrong message is refused with the reason, and changes nothing', async (t) => {
  const { refuses, job } = await running(t)
  const before = await job()
  await refuses(/^404 job-not-found/, 'POST /v1/jobs/q/unknown/messages/paid')
  await refuses(/^404 job-not-found/, 'POST /v1/jobs/unknown/w/messages/paid')
  await refuses(/^400 .*1 to 195 characters/, `${messages}/${'n'.repeat(196)}`)
  await refuses(/^40[04] /, `${messages}/`)
  await refuses(/^400 /, `${messages}/paid?value=1`)
  for (const body of ['{a:1}', '{"a":1,}', '\uFEFF{"a":1}', '{"a":1}\n{"a":2}'])
    await refuses(/^400 invalid-command: The value /, `${messages}/paid`, body, curlType)
  await refuses(/^400 .*single quotes/, `${messages}/paid`, "'{a:1}'", curlType)
  await refuses(/^413 /, `${messages}/paid`, JSON.stringify('x'.repeat(70_000)))
  await refuses(/^415 /, `${messages}/paid`, '<a/>', { 'content-type': 'application/xml' })
  const message = { sendMessage: 'w', queue: 'q', name: 'paid' }
  for (const wrong of [{ name: '' }, { name: undefined }, { name: 7 }, { queue: undefined }, { data: 1 }])
    await refuses(/^400 /, transact, { then: [{ ...message, ...wrong }] })
  await refuses(/job-not-found/, transact, { then: [message, { ...message, sendMessage: 'unknown' }] })
  assert.deepEqual(await job(), before)
})

test('a transaction adds a job and sends it messages', async (t) => {
  const { change, ok } = await running(t)
  const message = { sendMessage: 'new', queue: 'q', name: 'paid' }
  const { results } = await change({ addJob: 'q', id: 'new', data: 1 }, message, { ...message, name: 'n', value: [0] })
  assert.deepEqual(results.slice(1), Array(2).fill({ id: 'new', status: 'accepted' }))
  assert.deepEqual((await ok('GET /v1/jobs/q/new')).meta, {
    'sent!paid': { sentMs: startMs, value: null },
    'sent!n': { sentMs: startMs, value: [0] },
  })
})

test('a token that may only read sees a workflow, and sends no message', async (t) => {
  const tokens = roles.map((role) => ({ name: role, role, token: `token-of-${role}` }))
  const as = (role: string) => ({ authorization: `Bearer token-of-${role}` })
  const { ok, refuses } = await startStoreApi(t, {}, { tokens })
  await ok('POST /v1/jobs/q?id=w', '1', as('application'))
  await refuses(/^403 forbidden-role/, `${messages}/paid`, '1', as('read'))
  await refuses(/^403 /, transact, { then: [{ sendMessage: 'w', queue: 'q', name: 'paid' }] }, as('read'))
  assert.equal((await ok(`${messages}/paid`, '2', as('application'))).status, 'accepted')
  assert.equal((await ok('GET /v1/jobs/q/w', undefined, as('read'))).meta['sent!paid'].value, 2)
})

test('wrong waits are refused with the reason, and the job keeps running', async (t) => {
  const { refuses, finishOf, job } = await running(t)
  const wrong: readonly (readonly [RegExp, object])[] = [
    [/waits/, { waits: [] }],
    [/waits/, { waits: paid }],
    [/kind/, { waits: [{ ...paid, kind: 'signal' }] }],
    [/has no `for`/, { waits: [{ kind: 'message', name: 'paid' }] }],
    [/`for`/, { waits: [{ ...paid, for: 'soon' }] }],
    [/`for`/, { waits: [{ ...paid, for: '-1h' }] }],
    [/timeout/, { waits: [{ ...paid, timeout: '1h' }] }],
    [/leave out `for`/, { waits: [{ ...paid, kind: 'children' }] }],
    [/1 to 195/, { waits: [{ ...paid, name: '' }] }],
    [/more than one of/, { waits: [paid], result: 1 }],
    [/without `waits`/, { nextOutcome: 1 }],
    [/nextOutcome/, { waits: [paid], nextOutcome: -1 }],
    [/`step` without `error`/, { step: 'ship' }],
  ]
  for (const [reason, fields] of wrong)
    await refuses(new RegExp(`^400 .*${reason.source}`), 'POST /v1/jobs/finish', finishOf(fields))
  assert.equal((await job()).state, 'running')
})

test('new data keeps steps and waits only with keepSteps, and messages always', async (t) => {
  const { ok, refuses, finish, change, job } = await running(t)
  await ok(`${messages}/packed`)
  await finish({ waits: [paid], meta: { 'step:charge': { n: 0 } } })
  await refuses(/^400 .*`keepSteps` needs `data`/, transact, {
    then: [{ updateJob: 'w', queue: 'q', keepSteps: true }],
  })
  const shown = async () => {
    const { state, data, meta, waits } = await job()
    return [state, data, Object.keys(meta), waits?.length]
  }
  await change({ updateJob: 'w', queue: 'q', data: 2, keepSteps: true })
  assert.deepEqual(await shown(), ['delayed', 2, ['sent!packed', 'step:charge'], 1])
  await change({ updateJob: 'w', queue: 'q', data: 3, keepSteps: false })
  assert.deepEqual(await shown(), ['running', 3, ['sent!packed'], undefined])
})

test('the children of a job can be listed by state, in pages', async (t) => {
  const { ok, refuses, change, child, finish, diagnosis } = await running(t)
  const { results } = await change(...[0, 1, 2, 3].map(child))
  await finish({ waits: [{ kind: 'children', name: 'parts' }] })
  await change(...[1, 3].map((at) => ({ cancelJob: results[at].id, queue: 'c' })))
  const page = (query: string) => ok(`GET /v1/jobs/q/w/children?${query}`)
  const first = await page('state=cancelled&limit=1')
  const second = await page(`state=cancelled&limit=1&after=${first.next}`)
  assert.deepEqual([first.children[0].position, second.children[0].position, second.next], [1, 3, null])
  assert.deepEqual((await page('state=failed')).children, [])
  await refuses(/^400 .*state/, 'GET /v1/jobs/q/w/children?state=broken')
  assert.equal((await diagnosis()).why, 'It waits for 2 children of the step "parts".')
})

test('the timeline, the diagnosis and the events tell what a workflow has done and waits for', async (t) => {
  const { ok, port, finish, pass, restarted, job, diagnosis, counted } = await running(t)
  const stream = await openEvents(t, port, '/v1/queues/q/events')
  const eventOf = async (name: string) =>
    JSON.parse(String((await until(() => stream.events.find((each) => each.name === name))).data))
  await eventOf('synced')
  const ship = { kind: 'backoff', name: 'ship', for: '2s' }
  const meta = {
    'step:charge': { n: 0, ms: [startMs - 9, startMs - 8] },
    'step#ship': { ms: [startMs - 7, startMs], attempts: 2, error: { name: 'Error', message: 'No truck' } },
  }
  await finish({ waits: [ship, { ...paid, for: '1s' }], nextOutcome: 1, meta })
  const waits = [
    { kind: 'message', name: 'paid', startedAt: startTime, until: after(1000) },
    { kind: 'backoff', name: 'ship', startedAt: startTime, until: after(2000) },
  ]
  const [listed] = (await ok('GET /v1/jobs/q')).jobs
  assert.deepEqual([listed.waits, listed.timeline, (await eventOf('snoozed')).wait], [waits, undefined, waits[0]])
  const { reason, isStuck, why } = await diagnosis()
  assert.deepEqual([reason, isStuck], ['message', false])
  assert.equal(
    why,
    `It waits for the message "paid" until ${after(1000)}. Its step "ship" has failed 2 times, and is tried again at ${after(2000)}. The error is "No truck".`,
  )
  const states = async () => (await job()).timeline.map(({ name, state }) => `${name} ${state}`)
  assert.deepEqual(await states(), ['charge done', 'ship retrying', 'paid waiting'])

  await pass(1000)
  await restarted()
  await finish({ waits: [ship], nextOutcome: 2 })
  await pass(1000)
  await restarted()
  await finish({ error: 'No truck', step: 'ship', retryIn: 'never' })
  assert.deepEqual(await states(), ['charge done', 'ship failed', 'paid timed-out'])
  assert.deepEqual([(await job()).failedStep, (await eventOf('failed')).failedStep], ['ship', 'ship'])
  assert.deepEqual(counted(), ['step-retried', 'wait-timed-out'])
  assert.equal((await ok('GET /v1/job-history?queues=q')).queues[0].retried.at(-1), 1)
})

test('the timeline forgets a failure that the workflow has left behind', async (t) => {
  const { ok, change, child, finish, restarted, job } = await running(t)
  const items = async () => (await job()).timeline.map(({ name, state, error }) => [name, state, error])
  await finish({ error: 'No street', step: 'ship', retryIn: 'never' })
  await change({ updateJob: 'w', queue: 'q', data: 2, retry: true })
  await restarted()
  await finish({ waits: [paid], nextOutcome: 1 })
  assert.deepEqual(await items(), [['paid', 'waiting', undefined]])

  await ok(`${messages}/paid`, '1')
  await restarted()
  await change(child(0))
  await finish({ error: 'A child has failed', step: 'parts', retryIn: 'never', meta: { 'kids#parts': { count: 1 } } })
  assert.deepEqual((await items())[0], ['parts', 'failed', 'A child has failed'])
  await change({ updateJob: 'w', queue: 'q', retry: true, meta: { 'kids!parts': { n: 2 } } })
  assert.deepEqual((await items())[0], ['parts', 'done', undefined])
})

test('garbage in the records of a workflow breaks no answer', async (t) => {
  const { ok, change, child, finish, job, diagnosis } = await running(t)
  const odd = [null, 7, 'text', [], [1e300, -1], { message: {}, stack: 1 }, 1e300, -1, 0.5]
  const fields = ['n', 'ms', 'until', 'attempts', 'error', 'count', 'received', 'sentMs']
  const values = [...odd, ...odd.map((value) => Object.fromEntries(fields.map((field) => [field, value])))]
  await change(child(0))
  for (const [kind, prefix] of Object.entries(prefixes)) {
    const records = values.map((value, at) => [`${prefix}${kind}${at}`, value])
    await change({ updateJob: 'w', queue: 'q', meta: Object.fromEntries([...records, [prefix, {}]]) })
  }
  await change({ updateJob: 'w', queue: 'q', meta: { 'step:far': { until: '+275760-09-13T00:00:00Z' } } })
  await change({ updateJob: 'w', queue: 'q', meta: { 'sent!far': { sentMs: 999_999_999_999_999, value: 1 } } })
  for (const at of [0, 1]) {
    const many = [0, 1].map((half) => ({ count: Number.MAX_SAFE_INTEGER - half }))
    await change({ updateJob: 'w', queue: 'q', meta: { [`kids#many${at}`]: many[at] } })
  }
  await ok('GET /v1/status')
  await finish({
    waits: values.map((_, at) => ({ kind: 'backoff', name: `tries${at}`, for: `${hourMs}ms` })).reverse(),
  })
  // Each answer is checked against its schema.
  assert.ok((await job()).timeline.length > 6 * values.length)
  assert.match((await diagnosis()).why, /^Its step "tries17" has failed, and .* It has 15 more waits\.$/)
  for (const path of ['jobs/q', 'status']) await ok(`GET /v1/${path}`)
})

const answer = { kind: 'message', name: 'answer', messages: ['paid', 'cancel'], for: '1h' }

test('the record names the winner of several messages, the unread one, and a step that was passed by', async (t) => {
  const { ok, finish, restarted, job, diagnosis, counted } = await running(t)
  await finish({ waits: [answer], meta: { 'step:ship': {}, 'pass!ship': {} } })
  assert.deepEqual((await job()).waits[0].messages, answer.messages)
  assert.match((await diagnosis()).why, /the message "paid" or "cancel" until/)
  for (const name of ['cancel', 'paid']) await ok(`${messages}/${name}`)
  await restarted()
  await finish({ result: 1 })
  const {
    timeline: [ship, wait],
    messages: [first, second],
  } = await job()
  assert.deepEqual(
    [ship.passedBy, wait.state, wait.message, first.unread, second.unread],
    [true, 'done', 'cancel', undefined, true],
  )
  assert.deepEqual(counted(), ['message-accepted', 'message-accepted', 'message-unread'])
  assert.equal((await ok(`${messages}/paid`)).unread, true)
})

test('a wrong list of messages and a loop of onUnread are refused with the reason', async (t) => {
  const { ok, refuses, finishOf } = await running(t)
  for (const [reason, fields] of [
    [/^400 .*lists 0 messages/, { messages: [] }],
    [/^400 .*lists 101 messages/, { messages: Array(101).fill('a') }],
    [/^400 .*`messages\[1\]` is ""/, { messages: ['a', ''] }],
    [/^400 .*line break/, { messages: ['a\nb'] }],
    [/^400 .*has no `for`/, { for: undefined }],
    [/^400 .*the kind "message"/, { kind: 'sleep' }],
  ] as const)
    await refuses(reason, 'POST /v1/jobs/finish', finishOf({ waits: [{ ...answer, ...fields }] }))
  await refuses(/^400 .*onUnread\.queue/, 'PUT /v1/queues/q', { onUnread: { queue: 'a b' } })
  await ok('PUT /v1/queues/q', { onUnread: { queue: 'r' } })
  await refuses(/^400 invalid-parameter: .* r -onFailure-> q -onUnread-> r\.$/, 'PUT /v1/queues/r', {
    onFailure: { queue: 'q' },
  })
})

for (const [backoff, query] of [
  ['2h', ''],
  ['1m', '?search=etimedout'],
] as const) {
  test(`a retry of many jobs ends a step's backoff of ${backoff}, and keeps another wait`, async (t) => {
    const { ok, finish, job } = await running(t)
    const meta = { 'step#ship': { attempts: 1, error: { message: 'ETIMEDOUT' } } }
    await finish({ waits: [paid, { kind: 'backoff', name: 'ship', for: backoff }], meta })
    assert.deepEqual(await ok('POST /v1/jobs/q/retry?search=other'), { count: 0 })
    assert.deepEqual(await ok(`POST /v1/jobs/q/retry${query}`), { count: 1 })
    const { waits } = await job()
    assert.deepEqual([waits.length, waits[0].until], [1, after(hourMs)])
  })
}

test('a retry of many jobs skips a child once its parent has used the failure or has ended', async (t) => {
  const { ok, open, change, child, finish, restarted } = await running(t)
  const worker = await open()
  await ok(`POST /v1/jobs/c/work?session=${worker.id}`)
  async function failChild() {
    const { id, token } = await worker.next('job')
    await ok('POST /v1/jobs/finish', { id, token, error: 'down', retryIn: 'never' })
  }
  await change(child(0))
  await failChild()
  assert.deepEqual(await ok('POST /v1/jobs/c/retry'), { count: 1 })
  await finish({ waits: [{ kind: 'children', name: 'parts' }] })
  await failChild()
  await restarted()
  assert.deepEqual(await ok('POST /v1/jobs/c/retry'), { count: 0, skipped: 1 })
  await finish({ result: 'refunded', deleteMeta: ['kids!parts'] })
  assert.deepEqual(await ok('POST /v1/jobs/c/retry?search=down'), { count: 0, skipped: 1 })
})

// The dashboard in a real browser, served by the built program. Each test has its own queue.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import type { Locator, Page } from 'playwright-core'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import type { JobResponse as Job } from '../../../../src/server/api/jobs/job-response.ts'
import { roles, type TokenRole } from '../../../../src/server/config/roles.ts'
import { skip } from '../../../tools/dashboard/browser.ts'
import { flawsOf, hasTexts, rowsOf, sees, show, usePages } from '../../../tools/dashboard/pages.ts'
import { startOrders } from './orders.ts'

const openPage = usePages()
const tokenOf = (role: TokenRole) => `the-token-of-${role}`
const markup = '<img src=x onerror=alert(1)></script>'
let directory: string
let cluster: ClusterProcesses
let client: Client
let url: string
let statusUrl: string

before(async () => {
  if (skip) return
  directory = await mkdtemp(join(tmpdir(), 'raft-dashboard-'))
  const tokens = join(directory, 'tokens')
  await writeFile(tokens, roles.map((role) => `${role}-user ${role} ${tokenOf(role)}\n`).join(''), { mode: 0o600 })
  const [statusPort] = await freePorts(1)
  const env = { API_TOKENS_FILE: tokens, STATUS_LISTEN: `127.0.0.1:${statusPort}` }
  cluster = await ClusterProcesses.prepare({ size: 1, env: () => env })
  url = cluster.start('n1').apiUrl
  statusUrl = `http://${env.STATUS_LISTEN}`
  await until('the node', () =>
    fetch(`${url}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    ),
  )
  client = createClient({ url, token: tokenOf('operator'), label: 'web-1', onError: () => {} })
  await fillEveryView()
})

after(async () => {
  if (skip) return
  await client.close()
  await cluster.close()
  await rm(directory, { recursive: true })
})

/** `request` is `METHOD path`, below /v1/. */
async function api(line: string, body?: string) {
  const [method = '', path] = line.split(' ')
  const headers = {
    authorization: `Bearer ${tokenOf('operator')}`,
    ...(body && { 'content-type': 'application/json' }),
  }
  const response = await fetch(`${url}/v1/${path}`, { method, headers, body: body ?? null })
  const text = await response.text()
  assert.ok(response.ok, text)
  return { ...JSON.parse(text), text }
}

/** Leaves failed jobs with these ids and errors, and no worker. */
async function fail(name: string, errors: Readonly<Record<string, string>>, options = {}): Promise<void> {
  const queue = client.queue(name)
  for (const id of Object.keys(errors)) await queue.add({ customer: `customer-${id}` }, { id, attempts: 1, ...options })
  const worker = queue.work(({ id }) => Promise.reject(new Error(errors[id])), { slots: 10, stopOnSignals: false })
  await until(async () => (await queue.info()).failed === Object.keys(errors).length)
  await worker.stop()
}

/** Every text that a user can choose looks like HTML. */
async function fillEveryView(): Promise<void> {
  await fail('html', { [markup]: markup }, { name: markup, group: markup })
  await client.queue('html').add(markup, { id: 'later', group: markup, delay: '1h' })
  const parents = client.queue('parents')
  await parents.add(1, { id: 'parent' })
  parents.work(
    async (_job, { step, progress, children, waitFor }) => {
      await progress({ done: 1, total: 2, note: markup })
      await step(`step ${markup}`, () => markup)
      await Promise.all([children('parts', [{ queue: 'parts', data: 1 }]), waitFor(markup, { timeout: '1d' })])
    },
    { stopOnSignals: false },
  )
  await until(async () => (await parents.info()).delayed === 1)
  await parents.send('parent', `other ${markup}`, markup)
  await api(`PUT kv/a/${encodeURIComponent(markup)}`, JSON.stringify({ [markup]: markup }))
  await api('PUT schedules/nightly', '{"cron":"0 3 * * *","job":{"queue":"reports","data":7}}')
  await hold(markup)
}

/** Resolves with a signal that aborts when the lock is lost. */
function hold(lock: string): Promise<AbortSignal> {
  return new Promise((resolve) => {
    client
      .lock(lock, ({ signal }) => {
        resolve(signal)
        return once(signal, 'abort')
      })
      .catch(() => {})
  })
}

/** Each view, and a text that shows that it has loaded. */
const views = [
  ['', 'See why'],
  ['queues/html', markup],
  ['queues/html/jobs?state=failed', '<img src=x onerror=alert(*)></script>'],
  [`queues/html/jobs/${encodeURIComponent(markup)}`, 'See all with this error'],
  ['queues/parents/jobs/parent', 'parts 0'],
  ['queues/parents/jobs', `waits for ${markup}`],
  [`search?search=${encodeURIComponent(markup)}`, 'Open in html'],
  ['schedules', 'At 03:00 (UTC)'],
  ['locks', markup],
  ['keys', markup],
  ['cluster?actions=all', 'Set the schedule nightly'],
] as const

async function open(t: TestContext, address: string, role: TokenRole = 'application', base = `${url}/`): Promise<Page> {
  const page = await openPage(t, `${base}#/${address}`)
  await page.getByLabel('Token').fill(tokenOf(role))
  await page.keyboard.press('Enter')
  await sees(page, `${role}-user · ${role}`)
  return page
}

function press(within: Page | Locator, name: string): Promise<void> {
  return within.getByRole('button', { name, exact: true }).click()
}

async function agree(page: Page, name: string, outcome: string | RegExp): Promise<void> {
  await press(page.getByRole('dialog'), name)
  await page.getByRole('status').getByText(outcome).waitFor()
}

function stepOf(page: Page, name: string): Locator {
  const rows = page.getByRole('list', { name: 'Timeline' }).getByRole('listitem')
  return rows.filter({ has: page.locator('summary').getByText(name, { exact: true }) })
}

async function statesOf(queue: string): Promise<Record<string, string>> {
  return Object.fromEntries((await api(`GET jobs/${queue}`)).jobs.map(({ id, state }) => [id, state]))
}

test("the keyboard alone finds a customer's job, sees why it failed, and retries all like it", { skip }, async (t) => {
  await fail('invoices', { a: 'No tax rate for INV-1', b: 'No tax rate for INV-2', c: 'No address' })
  const page = await open(t, '')
  async function enter(name: string): Promise<void> {
    const target = page.getByRole('link', { name, exact: true }).or(page.getByRole('button', { name, exact: true }))
    await target.waitFor()
    await until(`the focus on ${name}`, async () => {
      await page.keyboard.press('Tab')
      return await target.evaluate((element) => element.matches(':focus'))
    })
    await page.keyboard.press('Enter')
  }
  await until('the focus in the search', async () => {
    await page.keyboard.press('/')
    return await page.evaluate<boolean>("document.activeElement.type === 'search'")
  })
  await page.keyboard.type('CUSTOMER-B\n')
  await enter('b')
  await page.getByRole('list', { name: 'Why' }).getByText('No tax rate for INV-2').waitFor()
  for (const text of ['on web-1', /Error: No tax rate for INV-2\s+at /]) await sees(page, text)
  await enter('See all with this error')
  await enter('Retry these…')
  await enter('Retry 2 jobs')
  await sees(page, 'Retried 2 jobs.')
  assert.deepEqual(await statesOf('invoices'), { a: 'waiting', b: 'waiting', c: 'failed' })
  await sees(page, /No failed job with the error “No tax rate for .+” matches/)
  await enter('Show all failed jobs')
  await rowsOf(page, 'Jobs').getByText('No address').waitFor()
})

test('a queue shows nested data and settings in words, and does not link to itself', { skip }, async (t) => {
  await api('POST jobs/nested?id=a&attempts=3', '{"customer":{"name":"Ada"},"order":12345678901234567890}')
  const page = await open(t, 'queues/nested/jobs')
  for (const text of ['customer.name Ada order 12345678901234567890', 'no worker takes them']) await sees(page, text)
  assert.equal(await page.getByRole('link', { name: 'See queue' }).count(), 0)
  await show(page, 'queues/nested/jobs/a')
  for (const text of ['Attempts made0', 'Attempts allowed3']) await sees(page, text)
})

test('one job is retried, run now, cancelled, and edited without losing digits', { skip }, async (t) => {
  await fail('one', { a: 'no', b: 'no' })
  await api('POST jobs/one?id=c&delay=1h', '{"id":12345678901234567890}')
  const page = await open(t, 'queues/one/jobs/a')
  await press(page, 'Retry')
  await sees(page, 'No worker takes the jobs of its queue.')
  await press(page, 'Cancel…')
  await agree(page, 'Cancel 1 job', 'Cancelled 1 job.')

  await show(page, 'queues/one/jobs/c')
  for (const text of ['It is not due yet.', '12345678901234567890']) await sees(page, text)
  await press(page, 'Edit data…')
  await agree(page, 'Save', 'The data is saved.')
  assert.match((await api('GET jobs/one/c')).text, /"data":\{"id":12345678901234567890\}/)
  await press(page, 'Run now')
  await sees(page, 'Made 1 job due now.')

  await show(page, 'queues/one/jobs/b')
  await press(page, 'Edit and retry…')
  await page.getByLabel('Data, as JSON').fill('{"to": ')
  await press(page, 'Save and retry')
  await sees(page, 'The data is not JSON')
  await page.getByLabel('Data, as JSON').fill('{\n"to": "a \\" b"}')
  await agree(page, 'Save and retry', 'tried again')
  assert.deepEqual((await api('GET jobs/one/b')).data, { to: 'a " b' })
  assert.deepEqual(await statesOf('one'), { a: 'cancelled', b: 'waiting', c: 'waiting' })
})

test('the selected jobs are changed, and an update keeps selection, scroll position and typing', {
  skip,
}, async (t) => {
  await fail('some', { a: 'no', b: 'no', c: 'no' })
  for (let at = 0; at < 20; at++) await api(`POST jobs/some?id=d${at}&delay=${at + 1}h`, '1')
  const page = await open(t, 'queues/some/jobs?state=delayed')
  const select = async (...ids: string[]) => {
    for (const id of ids) await page.getByLabel(`Select ${id}`, { exact: true }).check()
  }
  await page.getByLabel('Group').fill('half a wo')
  await select('d0', 'd19')
  const scrolled = await page.evaluate<number>('scrollY')
  await api('POST jobs/some?id=new&delay=100h', '1')
  await sees(page, '21 jobs, oldest first · 2 selected')
  assert.ok(scrolled > 0)
  assert.deepEqual(
    [await page.evaluate('scrollY'), await page.getByLabel('Group').inputValue()],
    [scrolled, 'half a wo'],
  )
  await press(page, 'Run now: 2 selected')
  await agree(page, 'Run 2 jobs now', 'Made 2 jobs due now.')
  await select('d1', 'd2')
  await press(page, 'Cancel: 2 selected')
  await api('DELETE jobs/some/d2')
  await agree(page, 'Cancel 2 jobs', 'Cancelled 1 job. Left 1 job alone.')
  await show(page, 'queues/some/jobs?state=failed')
  await select('a', 'c')
  await press(page, 'Retry: 2 selected')
  await agree(page, 'Retry 2 jobs', 'Retried 2 jobs.')
  const { a, b, c, d0, d1, d3, d19 } = await statesOf('some')
  assert.deepEqual(
    [a, b, c, d0, d1, d3, d19],
    ['waiting', 'failed', 'waiting', 'waiting', 'cancelled', 'delayed', 'waiting'],
  )
})

test('all jobs that match are counted and changed, and later ones are left alone', { skip }, async (t) => {
  for (const query of ['a&group=g&name=n', 'b&group=g&name=n', 'c&group=g', 'd&name=n'])
    await api(`POST jobs/all?delay=1h&id=${query}`, '"x"')
  const page = await open(t, 'queues/all/jobs?state=delayed')
  for (const [label, text] of Object.entries({ Search: 'x', 'Job name': 'n', Group: 'g', From: '2020-01-01T09:00' }))
    await page.getByLabel(label, { exact: true }).fill(text)
  await press(page, 'Search')
  await page.waitForURL(
    /#\/queues\/all\/jobs\?state=delayed&search=x&name=n&group=g&from=2020-01-01T00%3A00%3A00.000Z$/,
  )
  await page.reload()
  await press(page, 'Run now: all that match…')
  await agree(page, 'Run 2 jobs now', 'Made 2 jobs due now.')
  await show(page, 'queues/all/jobs?search=x')
  await press(page, 'Cancel: all waiting that match…')
  await page.getByRole('dialog').waitFor()
  await api('POST jobs/all?id=e', '"x"')
  await agree(page, 'Cancel 2 jobs', 'Cancelled 2 jobs.')
  assert.deepEqual(await statesOf('all'), { a: 'cancelled', b: 'cancelled', c: 'delayed', d: 'delayed', e: 'waiting' })
})

test('a waiting workflow names its wait, and says whether a message is accepted, a duplicate or late', {
  skip,
}, async (t) => {
  const orders = await startOrders(t, client, 'waiting', { a: 'Leeds', b: 'Leeds' })
  const page = await open(t, 'queues/waiting/jobs')
  await sees(page, 'waits for paid, 3 days left')
  await show(page, 'queues/waiting/jobs/a')
  await stepOf(page, 'paid').getByText('Times out').waitFor()
  await hasTexts(page.locator('[aria-current=step] b'), ['paid'])
  await stepOf(page, 'charge').locator('summary').press('Enter')
  await stepOf(page, 'charge').getByText('"receipt-1"').waitFor()
  await stepOf(page, 'settle').getByText('slept').waitFor()
  assert.equal(await page.getByRole('heading', { name: 'Meta' }).count(), 0)

  await orders.queue.configure({ paused: true })
  await press(page, 'Send a message…')
  await page.getByLabel('Value, as JSON').fill('{"id": 12345678901234567890}')
  for (const [name, reason] of [
    ['paid ', 'begins or ends with a space'],
    ['Paid', 'the job waits for “paid”, not for “Paid”'],
  ] as const) {
    await page.getByLabel('Name', { exact: true }).fill(name)
    await press(page, 'Send')
    await page.getByRole('alert').getByText(reason).waitFor()
  }
  assert.equal((await api('GET jobs/waiting/a')).messages, undefined)
  await page.getByLabel('Name', { exact: true }).fill('paid')
  await agree(page, 'Send', 'The message “paid” is accepted.')
  await stepOf(page, 'paid').getByText('12345678901234567890').waitFor()
  const refuses = async (reason: string) => {
    await press(page, 'Send a message…')
    await page.getByLabel('Name', { exact: true }).fill('paid')
    await press(page, 'Send')
    await page.getByRole('alert').getByText(reason).waitFor()
    await press(page, 'Back')
  }
  await refuses('is a duplicate')

  await show(page, 'queues/waiting/jobs/b')
  await stepOf(page, 'paid').getByText('3 days left').waitFor()
  await press(page, 'Send a message…')
  await page.getByLabel('Name', { exact: true }).fill('delivered')
  await page.getByLabel('This message is for a later wait').check()
  await agree(page, 'Send', 'The job keeps it until its handler waits for this name.')
  await page.reload()
  await press(page, 'Run now…')
  await page.getByRole('dialog').getByText('The wait for “paid” times out.').waitFor()
  await agree(page, 'Run 1 job now', 'Made 1 job due now.')
  await refuses('is late')
})

test('"Run now" names the waits of many jobs, and does not end a wait that it has not named', { skip }, async (t) => {
  const { queue } = await startOrders(t, client, 'hurried', { a: 'Leeds', b: 'Leeds' })
  const movesOn = async (id: string) => {
    await queue.send(id, 'paid')
    await until(async () => (await api(`GET jobs/hurried/${id}`)).waits?.[0]?.name === 'delivered')
  }
  const page = await open(t, 'queues/hurried/jobs?state=delayed')
  await press(page, 'Run now: all that match…')
  await sees(page, '2 jobs: The wait for “paid” times out.')
  await movesOn('a')
  await press(page, 'Run 2 jobs now')
  await sees(page, 'Some jobs have begun another wait meanwhile')
  await press(page, 'Back')

  await sees(page, 'waits for delivered')
  await page.getByLabel('Select all on this page').check()
  await press(page, 'Run now: 2 selected')
  for (const name of ['paid', 'delivered']) await sees(page, `1 job: The wait for “${name}” times out.`)
  await movesOn('b')
  await agree(page, 'Run 2 jobs now', 'Made 1 job due now. Left 1 job alone.')
  assert.equal((await statesOf('hurried')).b, 'delayed')

  await queue.add('Leeds', { delay: '1h' })
  await press(page, 'Run now: all that match…')
  await page.getByLabel('Leave out the 1 job with a wait for a message').check()
  await agree(page, 'Run 2 jobs now', 'Made 1 job due now.')
  assert.equal((await statesOf('hurried')).b, 'delayed')
})

test('"Retry" leaves out jobs with an onFailure job, unless the person chooses them', { skip }, async (t) => {
  const queue = client.queue('refunded')
  const worker = queue.work(() => Promise.reject(new Error('no')), {
    slots: 3,
    stopOnSignals: false,
    onError: () => {},
  })
  await queue.add(1, { id: 'a', attempts: 1, onFailure: { queue: 'refunds' } })
  await queue.add(1, { id: 'b', attempts: 1 })
  await until(async () => (await queue.info()).failed === 2)
  await worker.stop()
  const page = await open(t, 'queues/refunded/jobs?state=failed')
  await press(page, 'Retry…')
  await sees(page, 'For this job, onFailure has added a job')
  await press(page, 'Retry 1 job')
  await page.locator('dialog input:invalid').waitFor()
  await press(page, 'Back')
  await press(page, 'Retry: all that match…')
  await sees(page, 'Retry 1 of 2 jobs?')
  await page.getByRole('dialog').getByRole('button', { name: 'Retry', exact: true }).click()
  await sees(page, 'Retried 1 job.')
  assert.deepEqual(await statesOf('refunded'), { a: 'failed', b: 'waiting' })

  await show(page, 'queues/refunded/jobs/a')
  await sees(page, /Its onFailure job: \S+ of refunds, waiting/)
  await page.getByRole('link', { name: /of refunds$/ }).click()
  await page.waitForURL(/queues\/refunds\/jobs\/\d+-\d+/)
  await show(page, 'queues/refunded/jobs?state=failed')
  await press(page, 'Retry: all that match…')
  await page.getByLabel('Retry 1 job despite this risk').check()
  await press(page, 'Retry 1 job')
  await until(async () => (await statesOf('refunded')).a === 'waiting')
})

test('"Retry" of all matches takes the risky jobs and the others, if the person chooses that', { skip }, async (t) => {
  const queue = client.queue('both-kinds')
  const worker = queue.work(() => Promise.reject(new Error('no')), { stopOnSignals: false, onError: () => {} })
  await queue.add(1, { id: 'a', attempts: 1, onFailure: { queue: 'both-kinds-refunds' } })
  await queue.add(1, { id: 'b', attempts: 1 })
  await until(async () => (await queue.info()).failed === 2)
  await worker.stop()
  const page = await open(t, 'queues/both-kinds/jobs?state=failed')
  await press(page, 'Retry: all that match…')
  await page.getByLabel('Also retry 1 job despite this risk').check()
  await page.getByRole('dialog').getByRole('button', { name: 'Retry', exact: true }).click()
  await sees(page, 'Retried 2 jobs.')
  assert.deepEqual(await statesOf('both-kinds'), { a: 'waiting', b: 'waiting' })
})

test('"Cancel" and "Delete" name the begun work of one job, and count such jobs among many', { skip }, async (t) => {
  const queue = client.queue('dropped')
  await queue.add(1, { id: 'a', meta: { 'step:charge': {}, 'step:reserve': {} } })
  await queue.add(1, { id: 'b' })
  await queue.add(1, { id: 'pinned', meta: { 'path!': { version: 1 } } })
  await queue.add(1, { id: 'tried', meta: { 'step#pay': { attempts: 1 } } })
  const page = await open(t, 'queues/dropped/jobs?state=waiting')
  const says = async (button: string, text: string) => {
    await press(page, button)
    await page.getByRole('dialog').getByText(text).waitFor()
    await press(page, 'Back')
    await page.locator('dialog').waitFor({ state: 'detached' })
  }
  await says('Cancel: all that match…', '3 jobs have begun work that may have taken effect.')
  await page.getByLabel('Select all on this page').check()
  await says('Cancel: 4 selected', '3 jobs have begun work that may have taken effect.')
  for (const [id, button, text] of [
    ['a', 'Cancel…', 'These finished steps stay done: charge and reserve.'],
    ['tried', 'Cancel…', 'may have taken effect: pay.'],
    ['pinned', 'Cancel…', 'a step may have taken effect without being saved'],
    ['pinned', 'Edit data…', 'add a new job with a new id'],
  ] as const) {
    await show(page, `queues/dropped/jobs/${id}`)
    await page.getByRole('heading', { name: id, exact: true }).waitFor()
    await says(button, text)
  }
  await show(page, 'queues/dropped')
  await says('Delete…', '3 jobs have begun work that may have taken effect. Deleting undoes no step.')

  const charges = client.queue('charging')
  await charges.add(1, { id: 'first' })
  charges.work((_, { step, signal }) => step('charge', () => once(signal, 'abort')), { stopOnSignals: false })
  await until(async () => (await charges.info()).running === 1)
  await show(page, 'queues/charging/jobs/first')
  await page.getByRole('heading', { name: 'first', exact: true }).waitFor()
  await says('Cancel…', 'The job is running, and its work in progress may take effect.')
  await charges.delete()
})

test('"Edit and retry" repeats only the failed step, unless the person starts over', { skip }, async (t) => {
  const { queue, charged } = await startOrders(t, client, 'edited', { a: '', b: '' })
  for (const id of ['a', 'b']) await queue.send(id, 'paid')
  await until(async () => (await queue.info()).failed === 2)
  await queue.configure({ paused: true })
  const page = await open(t, 'queues/edited/jobs')
  await page.locator('.error', { hasText: 'failed in ship: No address' }).first().waitFor()
  for (const [id, choice] of [
    ['a', null],
    ['b', 'Start over'],
  ] as const) {
    await show(page, `queues/edited/jobs/${id}`)
    await page.getByRole('heading', { name: id, exact: true }).waitFor()
    await stepOf(page, 'ship')
      .getByText(/Error: No address\s+at /)
      .first()
      .waitFor()
    await press(page, 'Edit and retry…')
    for (const text of [/with the new data: ship$/, /not run again: charge$/, /all its effects: charge, ship$/])
      await sees(page, text)
    await sees(page, /Steps that have never run may run too.*idempotency key/)
    await page.getByLabel('Data, as JSON').fill('"Leeds"')
    if (choice !== null) await page.getByLabel(choice).check()
    await agree(page, 'Save and retry', choice === null ? 'Its finished steps are kept.' : 'It starts over.')
  }
  await show(page, 'queues/edited/jobs')
  await sees(page, 'earlier error in ship: No address')
  assert.equal(await page.locator('.error').count(), 0)
  await queue.configure({ paused: false })
  await until(async () =>
    (await api('GET jobs/edited')).jobs.every(({ waits }: Job) => waits?.[0]?.name === 'delivered'),
  )
  assert.deepEqual(charged.toSorted(), ['a', 'b', 'b'])
})

test('children count from 0 and are filtered, and a workflow of 1,000 steps opens where it has failed', {
  skip,
}, async (t) => {
  const queue = client.queue('long')
  const steps = Array.from({ length: 999 }, (_, n) => [`step:page-${n}`, { n, ms: [1e12 + n, 1e12 + n + 1] }])
  const add = { addJob: 'long', id: 'a', data: 1, meta: Object.fromEntries(steps) }
  await api('POST transactions', JSON.stringify({ then: [add] }))
  const parts = [true, false, true].map((data) => ({ queue: 'long-parts', data, attempts: 1 }))
  const options = { stopOnSignals: false }
  const workers = [
    queue.work((_job, { children }) => children('parts', parts), options),
    client.queue('long-parts').work(({ data }) => data || Promise.reject(new Error('No paper')), options),
  ]
  t.after(() => Promise.all(workers.map((worker) => worker.stop())))
  await until(async () => (await queue.info()).failed === 1)
  const page = await open(t, 'queues/long/jobs/a')
  for (const text of ['976 to 1,000 of 1,000', '3 of 3 ended', 'parts 0']) await sees(page, text)
  await page.getByRole('link', { name: 'List the failed children below' }).click()
  await until(async () => (await rowsOf(page, 'Children').count()) === 1)
  assert.match((await rowsOf(page, 'Children').textContent()) ?? '', /^parts.?1.*No paper/s)
  await page.getByRole('link', { name: 'Earlier' }).click()
  await stepOf(page, 'page-950').waitFor()
  await page.getByLabel('Find a step').fill('PAGE-123')
  await page.keyboard.press('Enter')
  await stepOf(page, 'page-123').waitFor()
  assert.equal(await page.getByRole('list', { name: 'Timeline' }).getByRole('listitem').count(), 1)
})

test('a queue is paused, resumed and retried from its problems, configured, and deleted', { skip }, async (t) => {
  await fail('mails', { a: 'no' })
  const page = await open(t, 'queues/mails')
  for (const text of ['attempts 1', 'The charts begin on']) await sees(page, text)
  await press(page, 'Pause')
  await sees(page, 'The queue mails is paused.')
  await press(page, 'Retry all…')
  await agree(page, 'Retry 1 job', 'Retried 1 job.')
  await show(page, '')
  await press(page, 'Resume mails')
  await sees(page, 'The queue mails is resumed.')

  await show(page, 'queues/mails')
  await press(page, 'Settings…')
  await page.getByLabel(/^concurrency/).fill('3')
  await page.getByLabel(/^fair/).check()
  await page.getByLabel(/^maxRun/).fill('soon')
  await press(page, 'Save')
  await page
    .getByRole('alert')
    .getByText(/maxRun/)
    .waitFor()
  await page.getByLabel(/^maxRun/).fill('5m')
  await agree(page, 'Save', 'are saved')
  const { concurrency, fair, maxRun, paused } = (await api('GET queues/mails')).settings
  assert.deepEqual([concurrency, fair, maxRun, paused], [3, true, '5m', false])

  // A search that fails does not prevent the deletion.
  await page.route(/hasFinishedSteps/, (route) => route.abort())
  await press(page, 'Delete…')
  await sees(page, 'Delete mails and its 1 job?')
  await sees(page, 'could not check whether these jobs have begun work')
  await page.getByLabel('Type the name').fill('mail')
  await press(page, 'Delete the queue')
  await sees(page, 'Nothing was deleted')
  await page.getByLabel('Type the name').fill('mails')
  await agree(page, 'Delete the queue', 'is deleted')
  assert.deepEqual(await statesOf('mails'), {})
})

test('a queue that does not exist says so, and cannot be paused or deleted until it does', { skip }, async (t) => {
  const page = await open(t, 'queues/unused')
  for (const text of ['does not exist', 'No worker takes the jobs of this queue.']) await sees(page, text)
  await hasTexts(page.locator('.title button'), ['Settings…'])
  await client.queue('unused').add(1)
  for (const name of ['Pause', 'Delete…']) await page.getByRole('button', { name, exact: true }).waitFor()
})

test('an operator runs a schedule and revokes a lock, and the record shows who did it', { skip }, async (t) => {
  const signal = await hold('jobs/import')
  const page = await open(t, 'schedules', 'operator')
  // 03:00 UTC in the viewer's zone.
  await sees(page, /, 12:00:00$/)
  await press(page, 'Run now…')
  await agree(page, 'Run now', /Added the job .* to reports/)
  assert.equal((await api('GET jobs/reports')).jobs[0].data, 7)
  assert.equal(await page.locator('td[data-name="Last regular run"]').count(), 1)
  assert.equal(await page.getByText(/Last run|never/).count(), 0)
  await press(page, 'Pause')
  await sees(page, /^paused$/)
  await press(page, 'Resume…')
  await agree(page, 'Resume', 'is resumed')
  assert.equal((await api('GET schedules/nightly')).isPaused, undefined)
  void hold('jobs/import')
  await show(page, 'locks?prefix=jobs/')
  await rowsOf(page, 'Locks').getByRole('listitem').getByText('web-1').waitFor()
  await press(page, 'Revoke…')
  await agree(page, 'Revoke', 'is revoked')
  await until(() => signal.aborted)
  await show(page, 'cluster')
  for (const action of ['Run the schedule nightly', 'Revoke the lock'])
    await rowsOf(page, 'Who did what').filter({ hasText: action }).getByText('operator-user').waitFor()
})

test('the role read sees every view without a button that changes anything, and HTML stays text', {
  skip,
}, async (t) => {
  const page = await open(t, '', 'read')
  for (const [address, text] of views) {
    await show(page, address)
    await sees(page, text)
    const buttons = await page.locator('main button').allTextContents()
    assert.deepEqual(
      buttons.filter((name) => name !== 'Search' && name !== 'Refresh'),
      [],
      address,
    )
    assert.equal(await page.locator('#app').locator('img, script, [type=checkbox]').count(), 0, address)
  }
  await press(page, 'Sign out')
  await page.getByLabel('Token').fill('a-token-of-nobody')
  await press(page, 'Sign in')
  await sees(page, 'This node does not know that token.')
})

test('STATUS_LISTEN shows queues and problems, but no job and no button', { skip }, async (t) => {
  const page = await openPage(t, statusUrl)
  await rowsOf(page, 'Queues').getByText('html').waitFor()
  assert.equal(await page.locator('main').locator('a, button').count(), 0)
  await show(page, 'queues/html/jobs')
  await sees(page, 'This address shows only the status.')
})

test('the page works behind a proxy under a prefix, with and without its last slash', { skip }, async (t) => {
  await fail('proxied', { a: 'no', b: 'no' })
  const proxy = createServer((incoming, outgoing) => {
    const path = /^\/ops\/queue\/?(.*)/.exec(incoming.url ?? '')?.[1]
    if (path === undefined) return void outgoing.writeHead(404).end()
    const forwarded = request(
      `${url}/${path}`,
      { method: incoming.method, headers: incoming.headers, agent: false },
      (answer) => answer.pipe(outgoing.writeHead(answer.statusCode ?? 502, answer.headers)),
    )
    incoming.pipe(forwarded.on('error', () => outgoing.destroy()))
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.after(() => proxy.close().closeAllConnections())
  const prefix = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops/queue`
  for (const [id, base] of [
    ['a', prefix],
    ['b', `${prefix}/`],
  ]) {
    const page = await open(t, `queues/proxied/jobs/${id}`, 'application', base)
    await press(page, 'Retry')
    await sees(page, 'Retried 1 job.')
  }
  assert.deepEqual(await statesOf('proxied'), { a: 'waiting', b: 'waiting' })
})

test('axe-core finds nothing in any view, light and wide or dark and narrow, and none is too wide', {
  skip,
}, async (t) => {
  const findings: string[] = []
  const check = async (page: Page, view: string) =>
    findings.push(...(await flawsOf(page)).map((flaw) => `${view}: ${flaw}`))
  const signIn = await openPage(t, url)
  await sees(signIn, 'Sign in to')
  await check(signIn, 'signing in')
  const page = await open(t, '')
  for (const [colorScheme, width] of [
    ['light', 1280],
    ['dark', 360],
  ] as const) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height: 800 })
    for (const [address, text] of views) {
      await show(page, address)
      await sees(page, text)
      await check(page, `${colorScheme} ${address}`)
    }
    await show(page, 'queues/html')
    await press(page, 'Settings…')
    await page.getByRole('dialog').waitFor()
    await check(page, `${colorScheme} settings`)
    await page.keyboard.press('Escape')
    await show(page, 'queues/parents/jobs/parent')
    for (const button of ['Edit data…', 'Run now…']) {
      await press(page, button)
      await page.getByRole('dialog').getByText(markup).first().waitFor()
      await check(page, `${colorScheme} ${button}`)
      await page.keyboard.press('Escape')
    }
  }
  assert.deepEqual(findings, [])
})

// Held jobs, risky retries, and jobs that change while a dialog is open, in a real browser.
// Each test has its own queues.

import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import type { Locator, Page } from 'playwright-core'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { skip } from '../../../tools/dashboard/browser.ts'
import { flawsOf, rowsOf, sees, show, usePages } from '../../../tools/dashboard/pages.ts'

const openPage = usePages()
const quietly = { stopOnSignals: false, onError: () => {} }
let cluster: ClusterProcesses
let client: Client

before(async () => {
  if (skip) return
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
  client = createClient({ url: cluster.get('n1').apiUrl, onError: () => {} })
})

after(async () => {
  if (skip) return
  await client.close()
  await cluster.close()
})

function open(t: TestContext, address: string): Promise<Page> {
  return openPage(t, `${cluster.get('n1').apiUrl}/#/${address}`)
}

function press(within: Page | Locator, name: string): Promise<void> {
  return within.getByRole('button', { name, exact: true }).click()
}

/** Leaves the failed job `plain` and a failed child in `NAME-parts`. The parent `order` waits for its other child. */
async function failChild(name: string) {
  const [orders, parts] = [client.queue(name), client.queue(`${name}-parts`)]
  const worker = parts.work(() => Promise.reject(new Error('closed')), { slots: 2, ...quietly })
  const list = [parts.name, `${name}-unserved`].map((queue) => ({ queue, data: 1, attempts: 1 }))
  orders.work((_, { children }) => children('ship', list), quietly)
  await orders.add(1, { id: 'order' })
  await parts.add(1, { id: 'plain', attempts: 1 })
  await until(async () => (await parts.info()).failed === 2 && (await orders.info()).blocked === 1)
  await worker.stop()
  for await (const { id, parent } of parts.list()) if (parent) return { orders, parts, id }
  return assert.fail('The child is missing')
}

test('the problem of held jobs leads to exactly those jobs, and their page names the new step', { skip }, async (t) => {
  const queue = client.queue('stuck')
  await queue.add(1, { id: 'healthy', delay: '1h' })
  await queue.add(1, { id: 'order', meta: { 'step:ship': {} } })
  const url = `${cluster.get('n1').apiUrl}/v1/jobs`
  const stream = await fetch(`${url}/stuck/work`, { method: 'POST' })
  const events = stream.body?.pipeThrough(new TextDecoderStream()).getReader() ?? assert.fail('No stream')
  t.after(() => events.cancel())
  let text = ''
  const token = await until(async () => {
    text += (await events.read()).value
    return Number(/"token":(\d+),/.exec(text)?.[1]) || undefined
  })
  // A real worker would run the job again after 30 seconds, while the page is read.
  const body = JSON.stringify({ id: 'order', token, snooze: '1h', held: { reason: 'another path', step: 'check' } })
  const answer = await fetch(`${url}/finish`, { method: 'POST', body, headers: { 'content-type': 'application/json' } })
  assert.equal(answer.status, 200, await answer.text())
  const page = await open(t, 'queues/stuck')
  await page.getByRole('link', { name: 'See held jobs' }).click()
  await page.locator('[aria-current=page]', { hasText: 'Held 1' }).waitFor()
  await sees(page, 'is held at check')
  assert.equal(await rowsOf(page, 'Jobs').count(), 1)
  assert.deepEqual(await flawsOf(page), [])
  await page.getByRole('link', { name: 'order', exact: true }).click()
  await page.getByRole('list', { name: 'Timeline' }).getByText('check the job is held here').waitFor()
  await page
    .locator('.time-line')
    .getByText(/^Held after/)
    .waitFor()
  await queue.remove('order')
  await show(page, 'queues/stuck/jobs?held=true')
  await sees(page, 'There are no held jobs.')
})

test('every retry by id asks about a child whose failure its parent has used', { skip }, async (t) => {
  const { orders, parts, id } = await failChild('used')
  await orders.remove('order')
  const page = await open(t, `queues/${parts.name}/jobs/${id}`)
  const dialog = page.getByRole('dialog')
  for (const button of ['Retry…', 'Edit and retry…']) {
    await press(page, button)
    await dialog.getByText(/parent .*has ended or has used its failure/).waitFor()
    await dialog.locator('input:invalid').waitFor()
    await press(dialog, 'Back')
    await dialog.waitFor({ state: 'detached' })
  }
  await show(page, `queues/${parts.name}/jobs?state=failed`)
  await page.getByLabel('Select all on this page').check()
  await press(page, 'Retry: 2 selected')
  await dialog.getByLabel('Also retry 1 job despite this risk').waitFor()
  await press(dialog, 'Retry')
  await sees(page, 'Retried 1 job.')
  assert.deepEqual([(await parts.get(id))?.state, (await parts.get('plain'))?.state], ['failed', 'waiting'])
  await press(page, 'Retry…')
  await dialog.getByLabel('Retry 1 job despite this risk').check()
  await press(dialog, 'Retry 1 job')
  await until(async () => (await parts.get(id))?.state === 'waiting')
})

test('a retry stops if the parent ends while its question is open', { skip }, async (t) => {
  for (const way of ['selected', 'edited']) {
    const { orders, parts, id } = await failChild(way)
    const page = await open(t, `queues/${parts.name}/jobs${way === 'edited' ? `/${id}` : '?state=failed'}`)
    const dialog = page.getByRole('dialog')
    if (way === 'selected') await page.getByLabel('Select all on this page').check()
    await press(page, way === 'edited' ? 'Edit and retry…' : 'Retry: 2 selected')
    await dialog.waitFor()
    await orders.remove('order')
    await press(dialog, way === 'edited' ? 'Save and retry' : 'Retry 2 jobs')
    await dialog.getByText(way === 'edited' ? 'A retry has a new risk' : 'has used a failure meanwhile').waitFor()
    assert.equal((await parts.info()).failed, 2)
  }
})

test('a retry asks about a risk that the page does not show yet', { skip }, async (t) => {
  const { orders, parts, id } = await failChild('stale')
  const page = await open(t, `queues/${parts.name}/jobs/${id}`)
  const path = `/v1/jobs/${parts.name}/${id}`
  const json = await parts.get(id)
  await page.route(
    ({ pathname }) => pathname === path,
    (route) => route.fulfill({ json }),
  )
  await orders.remove('order')
  await page.reload()
  await press(page, 'Retry')
  await page.getByRole('dialog').getByText('The parent of this job has ended or has used its failure').waitFor()
})

/** Adds the job `a`, whose attempts fail after a step, and opens the dialog that edits it after one attempt. */
async function editRetrying(t: TestContext, name: string, attempts = 10) {
  const queue = client.queue<string>(name)
  const handler = { reserves: false, gate: Promise.resolve() }
  const worker = queue.work(async (_, { step }) => {
    await handler.gate
    await step('charge', () => 1)
    if (handler.reserves) await step('reserve', () => 1)
    throw new Error('closed')
  }, quietly)
  t.after(() => worker.stop())
  const hasEnded = (count: number) => until(async () => (await queue.get('a'))?.history.length === count)
  await queue.add('old', { id: 'a', attempts, minBackoff: '1h', maxBackoff: '1h' })
  await hasEnded(1)
  const page = await open(t, `queues/${name}/jobs/a`)
  const dialog = page.getByRole('dialog', { name: 'Edit the data of a' })
  await press(page, 'Edit data…')
  await dialog.getByLabel('Data, as JSON').fill('"typed"')
  const runNow = () => queue.update('a', { delay: 0 })
  const dataNow = async () => (await queue.get('a'))?.data
  async function refuses(reason: string): Promise<void> {
    const before = await dataNow()
    await press(dialog, 'Save')
    await dialog.getByRole('alert').getByText(reason).waitFor()
    assert.deepEqual([await dataNow(), await dialog.getByLabel('Data, as JSON').inputValue()], [before, '"typed"'])
  }
  return { queue, handler, page, dialog, runNow, hasEnded, dataNow, refuses }
}

test('"Edit data" keeps the text while the job runs, and saves it after that attempt', { skip }, async (t) => {
  const { queue, handler, page, dialog, runNow, hasEnded, dataNow, refuses } = await editRetrying(t, 'retrying')
  const gate = Promise.withResolvers<void>()
  handler.gate = gate.promise
  await runNow()
  await until(async () => (await queue.info()).running === 1)
  await refuses('The job is running').finally(gate.resolve)
  await hasEnded(2)
  // One more attempt comes between the page's read and its write.
  await page.route(
    '**/v1/transactions',
    async (route) => {
      await runNow()
      await hasEnded(3)
      await route.continue()
    },
    { times: 1 },
  )
  await press(dialog, 'Save')
  await sees(page, 'The data is saved. Its finished steps are kept.')
  assert.equal(await dataNow(), 'typed')
})

test('"Edit data" keeps the text, and asks again about new steps, other data and a failure', { skip }, async (t) => {
  const { queue, handler, page, dialog, runNow, hasEnded, dataNow, refuses } = await editRetrying(t, 'overtaken', 3)
  await dialog.getByLabel('Start over').check()
  handler.reserves = true
  await runNow()
  await hasEnded(2)
  await refuses('Its steps or messages have changed')
  await dialog.getByText(/all its effects: charge, reserve$/).waitFor()
  await dialog.getByLabel('Save despite this change').check()

  await queue.update('a', { data: 'from a colleague', keepSteps: true })
  await refuses('Its data was changed.')
  await dialog.getByText('from a colleague').waitFor()
  await dialog.locator('input:invalid').waitFor()
  assert.deepEqual(await flawsOf(page), [])
  await dialog.getByLabel('Overwrite its present data').check()

  await runNow()
  await hasEnded(3)
  await queue.configure({ paused: true })
  await refuses('It has failed, so saving also retries it.')
  await dialog.getByLabel('Overwrite its present data').check()
  await press(dialog, 'Save and retry')
  await sees(page, 'It starts over.')
  assert.equal(await dataNow(), 'typed')
})

test('a question about one job names it, changes no other, and does not outlast its view', { skip }, async (t) => {
  const queue = client.queue('left')
  await queue.add(1, { id: 'a', delay: '2h' })
  const page = await open(t, 'locks')
  const dialog = page.getByRole('dialog', { name: 'Cancel the job a of left?' })
  await show(page, 'queues/left/jobs?state=delayed')
  await press(page, 'Cancel…')
  await dialog.waitFor()
  await page.goBack()
  await sees(page, 'No lock is held.')
  assert.equal(await page.locator('dialog').count(), 0)

  // This question is ready only after the navigation.
  await page.goForward()
  const gate = Promise.withResolvers<void>()
  await page.route('**/openapi.json', (route) => gate.promise.then(() => route.continue()))
  await press(page, 'Settings…')
  await show(page, 'queues/left/jobs?state=delayed&search=1')
  gate.resolve()
  await page.locator('[aria-disabled=false]', { hasText: 'Settings…' }).waitFor()
  assert.equal(await page.locator('dialog').count(), 0)

  await press(page, 'Cancel: all that match…')
  await dialog.waitFor()
  await queue.add(1, { id: 'b', delay: '1h' })
  await press(dialog, 'Cancel 1 job')
  await sees(page, 'Cancelled 1 job.')
  assert.deepEqual([(await queue.get('a'))?.state, (await queue.get('b'))?.state], ['cancelled', 'delayed'])
})

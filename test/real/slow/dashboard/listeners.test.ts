// The dashboard in a real browser, in front of real nodes with listeners.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Page } from 'playwright-core'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { skip } from '../../../tools/dashboard/browser.ts'
import { assertFlawless, hasTexts, rowsOf, sees, usePages } from '../../../tools/dashboard/pages.ts'
import { startServer } from '../../../tools/delivery/test-server.ts'

const openPage = usePages()
const markup = '<img src=x onerror=alert(1)>'

/** The listeners fail on an order that is markup. */
async function startListeners(t: TestContext, size: number) {
  const heard: string[] = []
  const server = await startServer((_request, body, response) => {
    if (body.includes(markup))
      return response.writeHead(500, { 'content-type': 'text/plain' }).end(`No such order: ${markup}`)
    for (const { command } of JSON.parse(String(body)).commands) heard.push(command.order)
    return response.writeHead(204).end()
  })
  const cluster = await ClusterProcesses.start({ size, env: () => ({ APP_WEBHOOK_URL: server.url }) })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  await cluster.serve()
  const { apiUrl } = cluster.get('n1')
  async function propose(order: string, wait = 'delivered'): Promise<number> {
    const headers = { 'content-type': 'application/json', 'idempotency-key': Buffer.from(order).toString('hex') }
    const body = JSON.stringify({ order })
    return await until(`an answer to ${order}`, async () => {
      const response = await fetch(`${apiUrl}/v1/commands?wait=${wait}`, { method: 'POST', headers, body })
      return response.ok && (await response.json()).index
    })
  }
  return { apiUrl, heard, propose }
}

function deliveryOf(page: Page, index: number) {
  return page.locator('details', { has: page.getByText(`Command ${index}`, { exact: true }) }).first()
}

test('a developer follows one problem of three listeners to the command and its answer', { skip }, async (t) => {
  const { apiUrl, propose } = await startListeners(t, 3)
  const page = await openPage(t, apiUrl)
  await rowsOf(page, 'Members').getByText('not called yet').nth(2).waitFor()
  // A call with `wait=delivered` would turn the warnings below into an outage after ten seconds.
  const position = await propose('A1', 'committed')
  await rowsOf(page, 'Members').locator('[data-name=Listener]').getByText('up to date').nth(2).waitFor()
  const index = await propose(markup, 'committed')
  await sees(page, /The listener gets no commands.*n2 and n3 have the same problem\./)
  await rowsOf(page, 'Commands').first().getByText('waits for the listener').waitFor()
  await hasTexts(page.locator('h2, .figures'), ['Recent commands', 'Queues', 'Members'])
  await hasTexts(page.locator('.dot.warning'), ['n1', 'n1', 'n2', 'n3'])
  await assertFlawless(page)

  await page.getByRole('link', { name: 'See deliveries' }).click()
  await rowsOf(page, 'Listeners')
    .filter({ hasText: `gets no commands${position}HTTP 500` })
    .nth(2)
    .waitFor()
  const failed = deliveryOf(page, index)
  await failed.getByText('500 failed').click()
  await failed.locator('.json').getByText(markup).waitFor()
  await failed.locator('pre').getByText(`No such order: ${markup}`).waitFor()
  await assertFlawless(page)
  await page.getByRole('link', { name: 'Not taken' }).click()
  await deliveryOf(page, position).waitFor({ state: 'detached' })
  await failed.waitFor()
})

test('an open delivery outlasts newer ones, and only an operator can redeliver from it', { skip }, async (t) => {
  const { apiUrl, heard, propose } = await startListeners(t, 1)
  const first = await propose('A')
  const second = await propose('B')
  const page = await openPage(t, `${apiUrl}/#/application`)
  await deliveryOf(page, second).getByText('204 taken').click()
  await deliveryOf(page, second).getByText('"B"').waitFor()
  const later = [...'CDEFGHIJKL']
  for (const order of later) await propose(order)
  await deliveryOf(page, first).waitFor({ state: 'detached' })
  await page.getByRole('button', { name: 'Redeliver from here…' }).click()
  await sees(page, `Send command ${second} and all later ones again?`)
  await assertFlawless(page)
  assert.deepEqual(heard.splice(0), ['A', 'B', ...later])
  assert.match(await (await fetch(`${apiUrl}/metrics`)).text(), /^raft_sidecar_commands_applied_total 12$/m)
  await page.getByRole('button', { name: 'Redeliver', exact: true }).click()
  await sees(page, 'The listener has taken the first request')
  await until('the last order', () => heard.includes('L'))
  assert.deepEqual(heard, ['B', ...later])

  await page.route('**/v1/caller', (route) => route.fulfill({ json: { name: 'shop', role: 'application' } }))
  await page.reload()
  await page.getByText('204 taken').first().click()
  await page.getByRole('heading', { name: 'Answer' }).waitFor()
  assert.equal(await page.getByRole('button', { name: 'Redeliver' }).count(), 0)
})

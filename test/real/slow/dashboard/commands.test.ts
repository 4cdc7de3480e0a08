// The dashboard in a real browser: finding a command, reading it, and sending it again.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Page } from 'playwright-core'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { skip } from '../../../tools/dashboard/browser.ts'
import { assertFlawless, hasTexts, rowsOf, sees, show, usePages } from '../../../tools/dashboard/pages.ts'
import { startServer } from '../../../tools/delivery/test-server.ts'

const openPage = usePages()
/** A parser would change the order, the digits and the white space. */
const exact = '{"sell": "<img src=x onerror=alert(1)>",\n  "2": 12345678901234567890, "1": 1.10}'

async function startNode(t: TestContext, env: Readonly<Record<string, string>>) {
  const cluster = await ClusterProcesses.start({ size: 1, env: () => env })
  const { apiUrl } = cluster.get('n1')
  const client = createClient({ url: apiUrl })
  t.after(async () => {
    await client.close()
    await cluster.close()
  })
  await cluster.serve()
  async function propose(body: string | Uint8Array<ArrayBuffer>, key: string): Promise<number> {
    const type = typeof body === 'string' ? 'application/json' : 'application/octet-stream'
    const headers = { 'content-type': type, 'idempotency-key': key }
    const wait = 'APP_WEBHOOK_URL' in env ? 'delivered' : 'applied'
    return await until(`an answer to ${key}`, async () => {
      const response = await fetch(`${apiUrl}/v1/commands?wait=${wait}`, { method: 'POST', headers, body })
      return response.ok && (await response.json()).index
    })
  }
  /** Each write has an idempotency key of its own, and so an entry of its own. */
  async function writeKeys(count: number): Promise<void> {
    for (let written = 0; written < count; written += 100) {
      const write = () => client.kv.set('k', 1, { idempotencyKey: crypto.randomUUID(), timeoutMs: 60_000 })
      await Promise.all(Array.from({ length: 100 }, write))
    }
  }
  async function restart(): Promise<void> {
    await cluster.kill('n1', 'SIGTERM')
    cluster.start('n1')
    await cluster.serve()
  }
  return { cluster, apiUrl, client, propose, writeKeys, restart }
}

async function startListener(t: TestContext) {
  const listener = { url: '', heard: [] as string[], isFailing: false }
  const server = await startServer((_request, body, response) => {
    if (listener.isFailing) return response.writeHead(500, { 'content-type': 'application/json' }).end('{"db":"down"}')
    for (const { key } of JSON.parse(String(body)).commands) listener.heard.push(key)
    return response.writeHead(204).end()
  })
  t.after(() => server.stop())
  return Object.assign(listener, { url: server.url })
}

async function search(page: Page, text: string | number): Promise<void> {
  await page.locator('header').getByRole('searchbox').fill(String(text))
  await page.keyboard.press('Enter')
  await sees(page, `Results for “${text}”`)
}

async function redeliver(page: Page, outcome: string): Promise<void> {
  await page.getByRole('button', { name: 'Redeliver from here…' }).click()
  await page.getByRole('button', { name: 'Redeliver', exact: true }).click()
  await page.getByRole('status').getByText(outcome).waitFor()
}

test('after 1,000 writes and a restart, an operator finds a command by its key and resends it', { skip }, async (t) => {
  const listener = await startListener(t)
  const { apiUrl, propose, writeKeys, restart } = await startNode(t, { APP_WEBHOOK_URL: listener.url })
  const first = await propose('"first"', 'order-16')
  const index = await propose(exact, 'order-17')
  await writeKeys(1000)
  await restart()
  const page = await openPage(t, apiUrl)
  await rowsOf(page, 'Commands').getByText('"first"').waitFor()
  await search(page, 'order-17')
  const row = rowsOf(page, 'Commands')
  assert.equal(await row.locator('pre').textContent(), exact)
  assert.equal(await row.locator('[data-name=Index]').textContent(), String(index))
  await assertFlawless(page)
  assert.deepEqual(listener.heard.splice(0), ['order-16', 'order-17'])
  await redeliver(page, 'The listener has taken the first request')
  assert.deepEqual(listener.heard.splice(0), ['order-17'])

  // A redelivery that the listener does not take yet has begun all the same.
  listener.isFailing = true
  await search(page, first)
  await row.getByText('order-16').waitFor()
  await redeliver(
    page,
    'The redelivery has begun, and the node keeps trying. The application answered 500 “{"db":"down"}”',
  )
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  await row.getByText('waits for the listener').waitFor()
  assert.equal(await page.getByRole('button', { name: 'Redeliver' }).count(), 0)
  await show(page, 'application')
  const deliveries = page.getByRole('list', { name: 'Deliveries' })
  for (const outcome of ['500 failed', '204 taken']) await deliveries.getByText(outcome).first().click()
  await deliveries.locator('pre').getByText('{"db":"down"}').waitFor()
  await hasTexts(deliveries.locator('li', { hasText: '204 taken' }).first().locator('.json'), [exact])
  assert.doesNotMatch(await deliveries.innerText(), /\\"|Redeliver/)
  listener.isFailing = false
  await until('the redelivery', () => listener.heard.includes('order-17'))
  assert.deepEqual(listener.heard, ['order-16', 'order-17'])
})

test('without an application, and beside queues, each command opens and can be found', { skip }, async (t) => {
  const { apiUrl, client, propose, writeKeys, restart } = await startNode(t, {})
  await propose(exact, 'order-17')
  await propose(new Uint8Array([0, 255, 16]), 'binary')
  await propose(new TextEncoder().encode('sell D1'), 'readable')
  await client.propose('numbered')
  await client.queue('mails').add('order-17')
  await writeKeys(1000)
  await restart()
  const page = await openPage(t, apiUrl)
  await rowsOf(page, 'Queues').getByText('mails').waitFor()
  const rows = rowsOf(page, 'Commands')
  for (const at of [0, 1, 2, 3]) await rows.nth(at).locator('summary').click()
  await rows.nth(3).getByText('order-17').waitFor()
  await hasTexts(rows.locator('pre'), ['"numbered"', 'sell D1', 'AP8Q', exact])
  await rows.nth(2).getByText('3 bytes, in base64').waitFor()
  await rows.nth(0).getByText('Idempotency key, chosen by the client library').waitFor()
  assert.equal(await page.getByRole('button', { name: 'Redeliver' }).count(), 0)
  await assertFlawless(page)

  // The store has forgotten this key, because its client has made further requests.
  await search(page, await rows.nth(0).locator('dd code').innerText())
  await rows.locator('pre').getByText('"numbered"').waitFor()
  await search(page, 'order-17')
  await sees(page, 'Open in mails')
  await hasTexts(rows.locator('pre'), [exact])
  await search(page, 'order-18')
  await sees(page, 'No command has this idempotency key.')
  await page.getByRole('link', { name: 'See recent commands' }).click()
  await rows.nth(3).waitFor()
  await assertFlawless(page)
})

test('the search says that a snapshot has replaced a command', { skip }, async (t) => {
  const { cluster, apiUrl, propose, writeKeys } = await startNode(t, {
    SNAPSHOT_THRESHOLD: '20',
    MAX_LOG_ENTRIES: '40',
  })
  const index = await propose(exact, 'order-17')
  await until('a compaction', async () => {
    await writeKeys(100)
    return ((await cluster.status('n1'))?.firstIndex ?? 0) > index
  })
  const page = await openPage(t, apiUrl)
  await sees(page, 'The log of this node no longer holds the entries before')
  await search(page, 'order-17')
  await sees(page, `Command ${index} has this key, but it is no longer in the log of n1`)
  await search(page, index)
  await sees(page, `Entry ${index} is no longer in the log of n1`)
})

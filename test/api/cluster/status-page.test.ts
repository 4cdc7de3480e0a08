// The status page in a real browser: what it shows, and its content security policy.

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { after, type TestContext, test } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import type { ApiOptions } from '../../../src/api/options.ts'
import type { NodeStatus } from '../../../src/node/contract.ts'
import { findProblems } from '../../../src/node/status/diagnosis.ts'
import { nodeStatus, queue, settings, sinceMs, store, troubledFleet, withoutWorkers } from '../../statuses.ts'
import { fullDisk } from '../problems.ts'
import { type RunningApi, startApi } from '../running-api.ts'
import { openBrowser, skip } from './browser.ts'

const activity: ReturnType<ApiOptions['activity']> = {
  sampleEveryMs: 2_000,
  samples: [
    { commitsPerSecond: 10, commitLatencyMs: null, applicationLagMs: null },
    { commitsPerSecond: 30, commitLatencyMs: 2.04, applicationLagMs: 400 },
  ],
  events: [
    { at: '2026-11-23T05:00:00.123Z', what: 'n1 leads in term 2' },
    { at: '2026-11-23T05:00:07.123Z', what: 'n1 leads in term 3' },
  ],
}

let browser: Browser | null = null
let page: Page | null = null
after(() => browser?.close())

async function open(
  t: TestContext,
  overrides: Partial<ApiOptions> = {},
): Promise<RunningApi & { readonly page: Page }> {
  const running = await startApi(t, { activity: () => activity, ...overrides })
  browser ??= await openBrowser()
  // One page for all tests, because each page starts a process. Every test has another origin, so they share no data.
  page ??= await browser.newPage()
  const errors: string[] = []
  page.removeAllListeners('pageerror').on('pageerror', (error) => errors.push(error.message))
  t.after(() => assert.deepEqual(errors, [], 'the page has no script errors'))
  await page.goto(`http://127.0.0.1:${running.port}/`)
  return { ...running, page }
}

test('the page loads no other file, and its policy allows only its own script and style', async (t) => {
  const { send } = await startApi(t, { token: 'a-long-enough-token' })
  const { status, headers, text } = await send('GET', '/')
  assert.equal(status, 200)
  assert.equal(headers['content-type'], 'text/html; charset=utf-8')
  const resources = [...text.matchAll(/ (?:src|href)="([^"]*)"/g)].map(([, target]) => target)
  assert.deepEqual(resources, ['data:,', '/readyz?verbose', '/openapi.json'])
  const hash = (name: string) => {
    const inline = new RegExp(`<${name}>(.*?)</${name}>`, 's').exec(text)?.[1] ?? ''
    return createHash('sha256').update(inline).digest('base64')
  }
  const policy = String(headers['content-security-policy']).split('; ')
  assert.deepEqual(policy, [
    "default-src 'none'",
    `script-src 'sha256-${hash('script')}'`,
    `style-src 'sha256-${hash('style')}'`,
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ])
  // The policy blocks inline styles and handlers, but not markup that the script makes from data. The script must not
  // do that.
  assert.doesNotMatch(text, / style=| on[a-z]+=|innerHTML|outerHTML|insertAdjacent|document\.write|eval\(/)
})

test('the page says that all is well, and shows the members, the last minutes and the indexes', { skip }, async (t) => {
  const { page } = await open(t)
  await page.getByText('✔ The cluster accepts writes.').waitFor()
  await page.getByText('All is well: the only member leads.').waitFor()
  assert.equal(await page.title(), 'n1 of orders')
  assert.deepEqual(await page.locator('tbody tr').locator('th, td').allTextContents(), [
    '✔ n1this node, 127.0.0.1:4000',
    'leader for 1 h 0 min',
    'up to date',
    '12 GiB free, 1.2 ms per write',
    'none',
    '0.4.0',
  ])
  await page.getByText('Commits: 30 per second').waitFor()
  await page.getByText('Commit latency: 2 ms').waitFor()
  await page.getByText('Application delay: 0.4 s').waitFor()
  assert.match(String(await page.locator('.events li').first().textContent()), /n1 leads in term 3$/)
  assert.equal(await page.locator('dl div').count(), 17)
})

test('the page shows a new problem, and how long it has existed', { skip }, async (t) => {
  let isFull = false
  const sinceMs = Date.now() - 252_000
  const { node, page } = await open(t, { problems: () => (isFull ? [{ ...fullDisk, sinceMs }] : []) })
  await page.getByText('✔ The cluster accepts writes.').waitFor()
  isFull = true
  node.tell({ type: 'leader', leader: null, term: 4 })
  await page.getByText('✖ Writes through this node fail.').waitFor()
  await page.getByText('Critical for 4 min: The disk of n1 is full.').waitFor()
  await page.getByText('Free some space.').waitFor()
  assert.equal(await page.title(), '(!) n1 of orders')
})

test('the page marks a group that a failing job blocks before the queue counts as stuck', { skip }, async (t) => {
  const { node, page } = await open(t)
  const queues = [queue('orders', { waiting: 3, waitReason: 'group-failing' })]
  const status = { ...node.status(), store: { ...store, queues } }
  node.status = () => status
  await page.getByText('a failing job blocks its group').waitFor()
  assert.equal(await page.locator('#queues tbody th').textContent(), '▲ orders')
})

test('the page shows which queue is stuck and why, and only counts most of 1,000 queues', { skip }, async (t) => {
  const { node, page } = await open(t)
  const queues = [queue('mails', withoutWorkers), ...Array.from({ length: 999 }, (_, n) => queue(`q${n}`))]
  const status = { ...node.status(), store: { ...store, queues } }
  node.status = () => status
  await page.getByText('The cluster accepts writes, but the queue mails is stuck.').waitFor()
  const cells = await page.locator('#queues tbody tr').first().locator('th, td').allTextContents()
  assert.deepEqual(cells, ['▲ mails', 'stuck: no workers', '17', '4 min', '0', '0', '0', '0', '70', '0', '5.9 KiB'])
  await page.getByText('And 980 more').waitFor()
})

test('the page counts 50 members by zone, and lists all of them on request', { skip }, async (t) => {
  const status = nodeStatus({ members: troubledFleet })
  const problems = findProblems(status, settings).map((problem) => ({ ...problem, sinceMs }))
  const { node, page } = await open(t, { problems: () => problems })
  node.status = () => status
  await page.getByText('50 members, of which 5 vote (at most 5)').waitFor()
  const cells = await page.locator('#zones tbody tr').first().locator('th, td').allTextContents()
  assert.deepEqual(cells, ['▲ eu-1a', '2', '2', '0', '10', '3'])
  assert.equal(await page.locator('#members tbody tr').count(), 10)
  await page.getByLabel('Show every member').check()
  assert.match(String(await page.locator('#members tbody tr').nth(49).textContent()), /^▲ w50eu-1b.*lost for /)
})

test('the page shows data from other nodes as text', { skip }, async (t) => {
  const { node, page } = await open(t)
  const before = node.status()
  const [self] = before.members
  assert(self !== undefined)
  const other = { ...self, self: false, leader: false, matchIndex: null, lag: null }
  const markup = '<img src=x onerror=alert(1)>'
  const members: NodeStatus['members'] = [
    self,
    { ...other, id: 'n2', reachable: false, role: 'learner' },
    { ...other, id: markup, reachable: true, refusal: 'it forgot its votes' },
  ]
  node.status = () => ({ ...before, members })
  await page.getByText(markup).waitFor()
  const rows = page.locator('tbody tr')
  assert.match(String(await rows.nth(1).textContent()), /^✖ n2.*not reachable$/)
  assert.match(String(await rows.nth(2).textContent()), /^✖ <img.*refused$/)
})

test('the page asks for the API_TOKEN, and keeps it for later requests', { skip }, async (t) => {
  const { page } = await open(t, { token: 'a-long-enough-token' })
  await page.getByText('This sidecar requires its API_TOKEN.').waitFor()
  await page.getByLabel('API_TOKEN').fill('a-long-enough-token')
  await page.getByText('Show', { exact: true }).click()
  await page.getByText('✔ The cluster accepts writes.').waitFor()
  assert.equal(await page.getByLabel('API_TOKEN').isVisible(), false)
})

test('the page works on STATUS_LISTEN, which offers no events', { skip }, async (t) => {
  const { sendStatus } = await startApi(t, { statusListen: { host: '127.0.0.1', port: 0 } })
  assert.equal((await sendStatus('GET', '/')).status, 200)
  assert.equal((await sendStatus('GET', '/v1/status')).status, 200)
  assert.equal((await sendStatus('GET', '/v1/events')).status, 404)
})

test('the page says when the sidecar does not answer', { skip }, async (t) => {
  const { api, page } = await open(t)
  await page.getByText('✔ The cluster accepts writes.').waitFor()
  await api.close()
  await page.getByText('The sidecar does not answer.').waitFor()
})

// The dashboard in a real browser, in front of a node whose status the test dictates.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import type { ApiOptions } from '../../../../src/server/api/options.ts'
import type { NodeStatus } from '../../../../src/server/node/contract.ts'
import { findProblems } from '../../../../src/server/node/status/diagnosis.ts'
import { fullDisk } from '../../../tools/api/problems.ts'
import { startApi } from '../../../tools/api/running-api.ts'
import { skip } from '../../../tools/dashboard/browser.ts'
import { assertFlawless, rowsOf, sees, show, usePages } from '../../../tools/dashboard/pages.ts'
import {
  member,
  nodeStatus,
  queue,
  settings,
  sinceMs,
  store,
  troubledFleet,
  withoutWorkers,
} from '../../../tools/statuses.ts'

const openPage = usePages()

async function open(t: TestContext, change: Partial<NodeStatus>, options: Partial<ApiOptions> = {}) {
  const status = nodeStatus(change)
  const problems = (present = status) => findProblems(present, settings).map((problem) => ({ ...problem, sinceMs }))
  const { api, node, port } = await startApi(t, { problems, ...options })
  node.status = () => status
  return { api, node, page: await openPage(t, `http://127.0.0.1:${port}/`) }
}

test('the overview shows a new problem without a reload, and says when it has lost its node', { skip }, async (t) => {
  let isFull = false
  const problems = () => (isFull ? [{ ...fullDisk, sinceMs: Date.now() - 252_000 }] : [])
  const { api, page } = await open(t, {}, { problems })
  await sees(page, 'All is well')
  isFull = true
  for (const text of [
    'Writes through this node fail.',
    'The disk of n1 is full.',
    /Critical for 4m \d+s\. Free some space\./,
  ])
    await sees(page, text)
  await page.waitForFunction("document.title === '(!) n1 of orders'")
  await api.close()
  await page.getByRole('alert').getByText('The node does not answer.').waitFor()
  await sees(page, 'This page shows the state of')
})

test('the overview does not deny the queues when it opens after the node is lost', { skip }, async (t) => {
  const { api, page } = await open(t, { store: { ...store, queues: [queue('mails')] } })
  await show(page, 'locks')
  await page.reload()
  await page.getByRole('heading', { name: 'Locks', level: 1 }).waitFor()
  await api.close()
  await sees(page, 'The node does not answer.')
  await show(page, '')
  await sees(page, 'The list of queues appears when the node answers.')
})

test('without a majority, every view says that its data may be old', { skip }, async (t) => {
  const { page, node } = await open(t, {})
  const warning = page.getByRole('alert').getByText('The data on this page may be old.')
  await sees(page, 'All is well')
  assert.equal(await warning.count(), 0)
  const members = [member('n1'), member('n2', { reachable: false }), member('n3', { reachable: false })]
  const leader = { id: 'n1', term: 3, self: true, appUrl: null }
  for (const change of [{ leader: null }, { role: 'leader', leader, holdsQuorum: false }] as const) {
    node.status = () => nodeStatus({ members, ...change })
    await page.reload()
    for (const address of ['', 'queues/a', 'queues/a/jobs/b', 'search', 'schedules', 'locks', 'keys', 'cluster']) {
      await show(page, address)
      await until(async () => (await page.title()).includes(address.split('/').at(-1) ?? ''))
      await warning.waitFor()
    }
  }
  await show(page, 'locks')
  await page.getByRole('link', { name: 'See the cluster' }).waitFor()
  await assertFlawless(page)
  node.status = () => nodeStatus()
  await warning.waitFor({ state: 'detached' })
})

test('a cluster without an application has no view of it', { skip }, async (t) => {
  const { page } = await open(t, {})
  await sees(page, 'All is well')
  assert.equal(await page.getByRole('link', { name: 'Application' }).count(), 0)
  await show(page, 'application')
  await sees(page, 'No member reports an application.')
})

test('of 1,000 queues, the stuck one comes first, and a filter finds the others', { skip }, async (t) => {
  const queues = [queue('mails', withoutWorkers), ...Array.from({ length: 999 }, (_, n) => queue(`q${n}`))]
  const { page } = await open(t, { store: { ...store, queues } })
  await sees(page, 'And 950 more queues.')
  assert.match(String(await rowsOf(page, 'Queues').first().textContent()), /^mailsstuck: no workers/)
  await page.getByLabel('Filter queues').fill('q998')
  await page.keyboard.press('Enter')
  await page.getByRole('link', { name: 'q998' }).waitFor()
  assert.equal(await rowsOf(page, 'Queues').count(), 1)
})

test('50 members are counted by zone, and all are listed on request', { skip }, async (t) => {
  const { page } = await open(t, { members: troubledFleet })
  await sees(page, '50 members, of which 5 vote (at most 5)')
  assert.deepEqual(await rowsOf(page, 'Zones').first().locator('td').allTextContents(), [
    'eu-1a',
    '2',
    '2',
    '0',
    '10',
    '3',
  ])
  assert.equal(await rowsOf(page, 'Members').count(), 10)
  await page.getByText('Show every member').click()
  assert.match(String(await rowsOf(page, 'Members').nth(49).textContent()), /^w50.*lost for /)
})

test('the cluster shows indexes of 14 digits on one line on a phone, and names as text', { skip }, async (t) => {
  const index = 12_345_678_901_234
  const markup = '<img src=x onerror=alert(1)>'
  const members = [...nodeStatus().members, member(markup, { refusal: 'it forgot its votes' })]
  const samples = [{ commitsPerSecond: 30, commitLatencyMs: 2.04, applicationLagMs: 400 }]
  const activity = () => ({ sampleEveryMs: 2000, samples, events: [{ at: '2026-11-23T05:00:00Z', what: markup }] })
  const indexes = { commitIndex: index, storeIndex: index, firstIndex: index, lastIndex: index }
  const { page } = await open(t, { ...indexes, members }, { activity })
  await page.setViewportSize({ width: 320, height: 700 })
  await show(page, 'cluster')
  for (const text of ['Commits per secondnow 30', 'Commit latencynow 2ms', 'Application delaynow 400ms'])
    await sees(page, text)
  assert.match(String(await rowsOf(page, 'Members').last().textContent()), /^<img.*refused/)
  const lines = await page
    .getByText(String(index), { exact: true })
    .evaluateAll((all) => all.map((one) => one.getClientRects().length))
  assert.deepEqual(lines, [1, 1, 1, 1])
  assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
})

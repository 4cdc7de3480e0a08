// The jobs of a BullMQ application in a real browser: in bull-board, and in the sidecar's own dashboard.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, test } from 'node:test'
import { createBullBoard } from '@bull-board/api'
import { BullMQAdapter } from '@bull-board/api/bullMQAdapter'
import { ExpressAdapter } from '@bull-board/express'
import { type Job, Queue, Worker } from 'bullmq'
import express from 'express'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { hourMs, reaches } from '../../../tools/bullmq/scenarios/scene.ts'
import { openBrowser, skip } from '../../../tools/dashboard/browser.ts'
import { rowsOf, sees, usePages } from '../../../tools/dashboard/pages.ts'

const openPage = usePages()
let cluster: ClusterProcesses
let queue: Queue
let worker: Worker
let board: Server

before(async () => {
  if (skip) return
  cluster = await ClusterProcesses.start({ size: 1 })
  useSidecar({ url: (await cluster.leader()).apiUrl })
  queue = new Queue('invoices', { connection: {} })
  worker = new Worker('invoices', null, { connection: {}, lockDuration: hourMs })
  async function start(name: string, data: object): Promise<Job> {
    await queue.add(name, data, { jobId: `${name}-job` })
    return (await worker.getNextJob('token')) as Job
  }
  await (await start('send', { to: 'ada@example.com' })).moveToCompleted('delivered', 'token', false)
  const failing = await start('charge', { customer: 'Grace' })
  await failing.log('asked the bank')
  await failing.moveToFailed(new Error('The card has expired'), 'token', false)
  await (await start('render', {})).updateProgress(42)
  await queue.add('remind', {}, { jobId: 'remind-job', delay: hourMs })

  const serverAdapter = new ExpressAdapter()
  createBullBoard({ queues: [new BullMQAdapter(queue)], serverAdapter })
  board = express().use(serverAdapter.getRouter()).listen(0, '127.0.0.1')
  await once(board, 'listening')
})

after(async () => {
  board?.close()
  await worker?.close(true)
  await queue?.close()
  await cluster?.close()
})

test('the dashboard shows the names, progress and errors of BullMQ jobs', { skip }, async (t) => {
  const page = await openPage(t, cluster.get('n1').apiUrl)
  await page.getByRole('link', { name: 'invoices' }).first().click()
  await page.waitForURL(/#\/queues\/[^/]+$/)
  const jobs = `${page.url()}/jobs`
  for (const [state, texts] of Object.entries({
    done: ['send send-job', 'ada@example.com'],
    failed: ['charge charge-job', 'The card has expired'],
    running: ['render render-job'],
    delayed: ['remind remind-job'],
  })) {
    await page.goto(`${jobs}?state=${state}`)
    for (const text of texts) await rowsOf(page, 'Jobs').getByText(text).waitFor()
  }
  await page.goto(`${jobs}/render-job`)
  await sees(page, /^Progress\s*42$/)
  await page.goto(`${jobs}/charge-job`)
  await sees(page, /Error: The card has expired\s+at /)
})

test('bull-board shows jobs with their errors and logs, and retries and promotes them', { skip }, async (t) => {
  const base = `http://127.0.0.1:${(board.address() as AddressInfo).port}`
  const browser = await openBrowser()
  t.after(() => browser.close())
  const page = await browser.newPage({ locale: 'en-US' })
  page.setDefaultTimeout(60_000)
  // bull-board links to fonts on the internet. No request may leave this machine.
  await page.route(/^/, (route) => (route.request().url().startsWith(`${base}/`) ? route.continue() : route.abort()))
  const faults: string[] = []
  page.on('pageerror', (error) => faults.push(error.message))
  page.on('response', (response) => response.status() >= 400 && faults.push(response.url()))
  await page.goto(`${base}/`)
  await sees(page, 'invoices')
  await page.goto(`${base}/queue/invoices?status=active`)
  for (const text of ['render', '42%']) await sees(page, text)
  await page.goto(`${base}/queue/invoices/send-job`)
  await sees(page, 'ada@example.com')

  async function press(name: string): Promise<void> {
    await page.getByRole('button', { name, exact: true }).click()
    await page.getByRole('button', { name: 'Confirm' }).click()
  }
  await page.goto(`${base}/queue/invoices?status=failed`)
  await sees(page, 'The card has expired')
  await page.getByText('Logs', { exact: true }).click()
  await sees(page, 'asked the bank')
  await press('Retry all')
  await reaches(queue, { failed: 0, waiting: 1 })
  await page.goto(`${base}/queue/invoices?status=delayed`)
  await press('Promote all')
  await until(async () => (await queue.getJobState('remind-job')) === 'waiting')
  assert.deepEqual(faults, [])
})

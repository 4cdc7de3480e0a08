// Which requests leave a line in the record of who did what, and what the line says.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { pino } from 'pino'
import { until } from '../../../../../scripts/harness/until.ts'
import type { ActionResponse } from '../../../../../src/server/api/cluster/audit.ts'
import { linesType, startStoreApi } from '../../../../tools/api/store-api.ts'
import type { KitSetup } from '../../../../tools/node/node-kit.ts'

const schedule = { every: '1h', job: { queue: 'other' } }

async function start(t: TestContext, setup: KitSetup = {}) {
  const journal: string[] = []
  const write = (text: string) => JSON.parse(text).event === 'audit' && journal.push(JSON.parse(text).msg)
  const api = await startStoreApi(t, setup, { logger: pino({}, { write }) })
  return {
    ...api,
    journal,
    /** A change of members needs ticks of the node's clock. */
    async withTicks(request: Promise<unknown>) {
      let isSettled = false
      const settled = request.finally(() => {
        isSettled = true
      })
      await Promise.all([settled, until('the answer', () => api.pass(20).then(() => isSettled))])
    },
    async add(count: number, group = 'g') {
      const lines = `${JSON.stringify({ then: [{ addJob: 'q', data: 1, group }] })}\n`.repeat(count)
      await api.ok('POST /v1/transactions/batch', lines, linesType)
    },
    async lines() {
      const { actions }: { actions: ActionResponse[] } = await api.ok('GET /v1/audit')
      return actions.map(({ what, count, by, through, state }) => `${what}, ${count}, ${by}, ${through}, ${state}`)
    },
  }
}

test('each change of many leaves one line with its count, however many entries it takes', async (t) => {
  const { ok, add, lines, journal } = await start(t)
  await add(1100)
  await add(250, 'h')
  for (const key of ['c/1', 'c/2']) await ok(`PUT /v1/kv/${key}`, 1)
  await ok('POST /v1/jobs/q/cancel?group=h')
  await ok('DELETE /v1/jobs/q?state=waiting')
  await ok('POST /v1/jobs/q/retry')
  await ok('DELETE /v1/queues/q')
  await ok('DELETE /v1/kv?prefix=c/')
  assert.deepEqual(await lines(), [
    'Cancel jobs of the queue q (group=h), 250, anonymous, n1, done',
    'Cancel or delete jobs of the queue q (state=waiting), 1100, anonymous, n1, done',
    'Delete the queue q, 1350, anonymous, n1, done',
    'Delete the keys that begin with c/, 2, anonymous, n1, done',
  ])
  // The observer of the node prints these lines, so the API must not.
  assert.deepEqual(journal, [])
})

test('settings and schedules leave a line only when they change, and a lock only when it is revoked', async (t) => {
  const { ok, open, lines } = await start(t)
  const session = await open()
  await ok(`POST /v1/locks/nightly?session=${session.id}`)
  for (const _ of [1, 2]) {
    await ok('PUT /v1/queues/q', { attempts: 3 })
    await ok('PUT /v1/schedules/payroll', schedule)
  }
  await ok('PUT /v1/queues/q', { attempts: 3, paused: true })
  for (const _ of [1, 2]) await ok('DELETE /v1/schedules/payroll')
  await ok('DELETE /v1/locks/nightly')
  assert.deepEqual(await lines(), [
    'Change settings of the queue q (attempts=3), null, anonymous, n1, done',
    'Set the schedule payroll, null, anonymous, n1, done',
    'Change settings of the queue q (paused=true), null, anonymous, n1, done',
    'Delete the schedule payroll, 1, anonymous, n1, done',
    'Revoke the lock nightly, 1, anonymous, n1, done',
  ])
})

test('a repeated request gets its first answer, and leaves no second line', async (t) => {
  const { ok, lines } = await start(t)
  await ok('PUT /v1/kv/c/1', 1)
  for (const _ of [1, 2])
    assert.equal((await ok('DELETE /v1/kv?prefix=c/', undefined, { 'idempotency-key': 'once' })).deleted, 1)
  assert.equal((await lines()).length, 1)
})

test('an action of an operator leaves a line, unless it is a dry run or is refused', async (t) => {
  const { ok, refuses, lines, withTicks } = await start(t)
  await withTicks(ok('PUT /v1/voters?dryRun=true', { maxVoters: 3 }))
  await withTicks(refuses(/last-voter/, 'DELETE /v1/members/n1'))
  await withTicks(refuses(/unknown-member/, 'POST /v1/leader/transfer', { to: 'n9' }))
  await withTicks(refuses(/not-found/, 'POST /v1/commands/999/skip'))
  await withTicks(ok('PUT /v1/voters', { maxVoters: 3 }))
  assert.deepEqual(await lines(), ['Limit the voters to 3, null, anonymous, n1, done'])
})
